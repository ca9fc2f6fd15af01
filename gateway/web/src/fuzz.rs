//! Fuzz targets for the parsers of this crate. Each must not panic.

/// The field `Authorization`, and the body of an Autodiscover request.
pub fn fuzz_request(data: &[u8]) {
    if let Some((user, _)) = crate::basic::credentials(data) {
        assert!(!user.contains(':'));
    }
    let text = String::from_utf8_lossy(data);
    if let Some(address) = crate::setup::autodiscover::element(&text, "EMailAddress") {
        assert!(!crate::escape(&address).contains('<'));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_requests_are_refused_or_read() {
        for input in ["Basic YUB4OnDk", "<Request><a:EMailAddress x=\"é\">o&apos;a@x</a:EMailAddress></Request>"] {
            for at in 0..input.len() {
                fuzz_request(&input.as_bytes()[..at]);
                for byte in *b"<>/: =&;\xff" {
                    fuzz_request(&[&input.as_bytes()[..at], &[byte], &input.as_bytes()[at + 1..]].concat());
                }
            }
        }
        let (user, password) = crate::basic::credentials(b"basic  YUB4OnDk").unwrap_or_default();
        assert_eq!((user.as_str(), password.as_str()), ("a@x", "pä"));
    }
}
