//! The format of a body according to its header: media type and transfer encoding (RFC 2045 5, 6).

use super::{
    allowance::Allowance,
    cursor::Cursor,
    parameters::{self, Parameter},
};

/// A Content-Type field, or its default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MediaType {
    /// The type, in lower case.
    pub main: Vec<u8>,
    /// The subtype, in lower case.
    pub sub: Vec<u8>,
    /// The parameters as written.
    pub parameters: Vec<Parameter>,
}

impl MediaType {
    /// Reads the value of the field. Without the field, a part of a digest is a message (RFC 2046 5.1.5); any other
    /// part without a valid type is text (RFC 2045 5.2).
    pub fn read(value: Option<&[u8]>, is_in_digest: bool, allowance: &mut Allowance) -> Self {
        let mut cursor = Cursor::new(value.unwrap_or_default());
        let written = parameters::media_type(&mut cursor, allowance);
        let parameters = parameters::parameters(&mut cursor, allowance);
        match written {
            Some((main, sub)) => Self { main, sub, parameters },
            None if is_in_digest && value.is_none() => {
                Self { main: b"message".into(), sub: b"rfc822".into(), parameters }
            }
            None => Self::plain_text(parameters),
        }
    }

    /// text/plain, in US-ASCII unless the parameters say otherwise.
    pub fn plain_text(mut parameters: Vec<Parameter>) -> Self {
        if !parameters.iter().any(|(name, _)| name == b"charset") {
            parameters.push((b"charset".to_vec(), b"us-ascii".to_vec()));
        }
        Self { main: b"text".into(), sub: b"plain".into(), parameters }
    }
}

/// Whether a body of this type is a message.
pub fn is_message(main: &[u8], sub: &[u8]) -> bool {
    main == b"message" && matches!(sub, b"rfc822" | b"global")
}

/// The transfer encoding in upper case, from the value of its field (RFC 2045 6.1).
pub fn transfer_encoding(value: Option<&[u8]>) -> Vec<u8> {
    let token = parameters::token(&mut Cursor::new(value.unwrap_or_default()));
    if token.is_empty() { b"7BIT".to_vec() } else { token[..token.len().min(64)].to_ascii_uppercase() }
}

/// Whether a [`transfer_encoding`] changes the bytes of the body.
pub fn is_encoded(encoding: &[u8]) -> bool {
    !matches!(encoding, b"7BIT" | b"8BIT" | b"BINARY")
}
