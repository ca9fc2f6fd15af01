//! Parser for the message of PLAIN (RFC 4616).

use std::borrow::Cow;

use super::encoding::text;

/// `[authzid] NUL authcid NUL passwd`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PlainMessage<'a> {
    /// The user to act as; empty for the client itself.
    pub(crate) authzid: Cow<'a, str>,
    /// The authenticated user.
    pub(crate) authcid: Cow<'a, str>,
    /// Its password.
    pub(crate) password: &'a [u8],
}

impl<'a> PlainMessage<'a> {
    /// Parses a message.
    ///
    /// # Errors
    /// The problem, as text for the client.
    pub(crate) fn parse(message: &'a [u8]) -> Result<Self, &'static str> {
        let mut fields = message.split(|&byte| byte == 0);
        let (Some(authzid), Some(authcid), Some(password), None) =
            (fields.next(), fields.next(), fields.next(), fields.next())
        else {
            return Err("PLAIN message must contain two NUL bytes");
        };
        if authcid.is_empty() || password.is_empty() {
            return Err("PLAIN message must contain a user name and a password");
        }
        Ok(Self { authzid: text(authzid), authcid: text(authcid), password })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_4616_section_4_examples() {
        let message = PlainMessage::parse(b"\0tim\0tanstaaftanstaaf").ok().unwrap();
        assert_eq!((&*message.authzid, &*message.authcid, message.password), ("", "tim", &b"tanstaaftanstaaf"[..]));
        let message = PlainMessage::parse(b"Ursel\0Kurt\0xipj3plmq").ok().unwrap();
        assert_eq!((&*message.authzid, &*message.authcid, message.password), ("Ursel", "Kurt", &b"xipj3plmq"[..]));
    }

    #[test]
    fn invalid_plain_message_is_refused() {
        for bytes in [&b""[..], b"tim", b"tim\0pass", b"\0tim\0a\0b", b"\0\0pass", b"\0tim\0"] {
            assert!(PlainMessage::parse(bytes).is_err(), "{bytes:?}");
        }
    }
}
