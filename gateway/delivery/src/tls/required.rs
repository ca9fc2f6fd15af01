//! The header field `TLS-Required: No` (RFC 8689 3): delivery matters more to the sender than TLS.

use securanet_text::mime::field::fields;

/// Whether a message with this header may be sent without the TLS that its destination requires. A repeated field is
/// invalid and has no effect.
pub(crate) fn is_tls_optional(header: &[u8]) -> bool {
    let mut values = fields(header).filter(|field| field.is("TLS-Required")).map(|field| field.value().trim_ascii());
    matches!((values.next(), values.next()), (Some(value), None) if value.eq_ignore_ascii_case(b"No"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_8689_3_only_one_field_with_no_counts() {
        let cases = [
            ("TLS-Required: No\r\n", true),
            ("tls-required:no\r\n", true),
            ("TLS-Required:\r\n No\r\n", true),
            ("Received: x\r\nSubject: y\r\n z\r\nTLS-Required: No \r\nTo: w\r\n", true),
            ("", false),
            ("TLS-Required:\r\n", false),
            ("TLS-Required: Yes\r\n", false),
            ("TLS-Required: No, really\r\n", false),
            ("TLS-Required: No\r\nTLS-Required: No\r\n", false),
            ("TLS-Required: Yes\r\nTLS-Required: No\r\n", false),
            ("X-TLS-Required: No\r\n", false),
            ("Subject: x\r\n TLS-Required: No\r\n", false),
            ("Subject: x\r\n\r\nTLS-Required: No\r\n", false),
        ];
        for (header, expected) in cases {
            assert_eq!(is_tls_optional(header.as_bytes()), expected, "{header:?}");
            if expected {
                let odd = [header.as_bytes(), b"Subject: \xff\r\n"].concat();
                assert!(is_tls_optional(&odd), "bytes that are not UTF-8 in another field");
            }
        }
    }
}
