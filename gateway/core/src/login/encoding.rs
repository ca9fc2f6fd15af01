//! Base64 encoding of SASL messages in SMTP, IMAP and POP3, and the character set of names and passwords.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};

use super::LoginError;

/// A login name or a password as text. Bytes that are not UTF-8 are Windows-1252, as Outlook, printers and other old
/// clients send it. There is only one reading, so that an attempt sends one password to a source.
#[must_use]
pub fn text(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => encoding_rs::WINDOWS_1252.decode_without_bom_handling(bytes).0,
    }
}

/// The initial response of an AUTH command; `=` is an empty one (RFC 4954 4, RFC 5034 4, RFC 4959 3).
///
/// # Errors
/// [`LoginError::Malformed`] if it is not valid base64.
pub fn decode_initial_response(text: &[u8]) -> Result<Vec<u8>, LoginError> {
    if text == b"=" { Ok(Vec::new()) } else { decode(text) }
}

/// The response to a challenge; `*` cancels the exchange.
///
/// # Errors
/// [`LoginError::Cancelled`]; [`LoginError::Malformed`] if it is not valid base64.
pub fn decode_response(line: &[u8]) -> Result<Vec<u8>, LoginError> {
    if line == b"*" { Err(LoginError::Cancelled) } else { decode(line) }
}

/// A challenge in base64.
#[must_use]
pub fn encode_challenge(challenge: &[u8]) -> String {
    BASE64_STANDARD.encode(challenge)
}

fn decode(text: &[u8]) -> Result<Vec<u8>, LoginError> {
    BASE64_STANDARD.decode(text).map_err(|_| LoginError::Malformed("Invalid base64 data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_utf_8_are_windows_1252() {
        assert_eq!(text("Grüße €".as_bytes()), "Grüße €");
        assert_eq!(text(b"Gr\xfc\xdfe \x80"), "Grüße €");
        assert_eq!(text(b"\xff\xfea"), "ÿþa", "no byte order mark");
    }

    #[test]
    fn rfc_4954_section_4_responses() {
        assert_eq!(decode_initial_response(b"="), Ok(Vec::new()));
        assert_eq!(decode_initial_response(b"dGVzdAB0ZXN0ADEyMzQ="), Ok(b"test\0test\x001234".to_vec()));
        assert_eq!(decode_response(b"*"), Err(LoginError::Cancelled));
        assert_eq!(decode_response(b""), Ok(Vec::new()));
        assert_eq!(decode_response(b"="), Err(LoginError::Malformed("Invalid base64 data")));
        assert_eq!(decode_response(b"dGVzdA"), Err(LoginError::Malformed("Invalid base64 data")));
        assert_eq!(decode_response(b"dGVz\tdA=="), Err(LoginError::Malformed("Invalid base64 data")));
    }
}
