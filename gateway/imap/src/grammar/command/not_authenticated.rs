//! Commands before login: STARTTLS, AUTHENTICATE, LOGIN (RFC 9051 6.2, RFC 4959 SASL-IR).

use std::fmt;

use crate::grammar::cursor::{Cursor, SyntaxError, is_atom_char};

/// Bytes that must not be logged.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// Wraps the bytes.
    #[must_use]
    pub const fn new(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// The bytes.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// A command of the not authenticated state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotAuthenticatedCommand {
    /// `STARTTLS`
    StartTls,
    /// `AUTHENTICATE mechanism [initial-response]`
    Authenticate {
        /// Name in upper case.
        mechanism: String,
        /// Base64 as sent; `=` is an empty response.
        initial: Option<Secret>,
    },
    /// `LOGIN user password`
    Login {
        /// User name.
        user: Vec<u8>,
        /// Password.
        password: Secret,
    },
}

pub(super) fn parse(name: &str, cursor: &mut Cursor<'_>) -> Result<Option<NotAuthenticatedCommand>, SyntaxError> {
    Ok(Some(match name {
        "STARTTLS" => NotAuthenticatedCommand::StartTls,
        "AUTHENTICATE" => {
            cursor.space()?;
            let mechanism = cursor.word("a mechanism")?;
            let initial = if cursor.has_argument() {
                cursor.space()?;
                let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
                Some(Secret(cursor.take_while(fits).to_vec()))
            } else {
                None
            };
            NotAuthenticatedCommand::Authenticate { mechanism, initial }
        }
        "LOGIN" => {
            cursor.space()?;
            let user = credential(cursor)?;
            cursor.space()?;
            NotAuthenticatedCommand::Login { user, password: Secret(credential(cursor)?) }
        }
        _ => return Ok(None),
    }))
}

/// An `astring`, or a name or password that a client has failed to quote or escape, such as `CORP\ann`.
fn credential(cursor: &mut Cursor<'_>) -> Result<Vec<u8>, SyntaxError> {
    if cursor.peek() == Some(b'{') {
        return Ok(cursor.string()?.into_owned());
    }
    if !cursor.eat(b'"') {
        let fits = |byte: u8| is_atom_char(byte) || !byte.is_ascii() || matches!(byte, b'\\' | b'%' | b'*' | b']');
        let value = cursor.take_while(fits);
        return if value.is_empty() { cursor.fail("a string or an atom") } else { Ok(value.to_vec()) };
    }
    let mut value = Vec::new();
    loop {
        value.extend_from_slice(cursor.take_while(|byte| !matches!(byte, b'"' | b'\\' | b'\r' | b'\n' | 0)));
        if !cursor.eat(b'\\') {
            return cursor.expect(b'"', "a closing quote").map(|()| value);
        }
        if cursor.eat(b'"') {
            value.push(b'"');
        } else {
            // A backslash before any other character stands for itself.
            cursor.eat(b'\\');
            value.push(b'\\');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_as_old_clients_send_them() {
        let read = |text: &[u8]| credential(&mut Cursor::new(text)).ok();
        for text in [&br"CORP\ann x"[..], br#""CORP\ann""#, br#""CORP\\ann""#, b"{8}\r\nCORP\\ann"] {
            assert_eq!(read(text).as_deref(), Some(&br"CORP\ann"[..]), "{text:?}");
        }
        assert_eq!(read(b"j\xf6rg%*] x").as_deref(), Some(&b"j\xf6rg%*]"[..]));
        assert_eq!(read(br#""a\"\\" x"#).as_deref(), Some(&br#"a"\"#[..]));
        for text in [&b""[..], b"(a)", b"\"a", b"\"a\\", b"\"a\\\"", b"\"a\\\r\n\""] {
            assert_eq!(read(text), None, "{text:?}");
        }
    }
}
