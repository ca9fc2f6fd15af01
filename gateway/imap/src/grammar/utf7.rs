//! Modified UTF-7 (RFC 3501 5.1.3): mailbox names for clients that have not enabled UTF-8.
//!
//! The decoder refuses invalid input (eight-bit bytes, incomplete characters, invalid base64). It accepts input that is
//! only not canonical (ASCII in base64), which decodes to the same Unicode text.

/// Reason why a name is not valid modified UTF-7.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Utf7Error {
    /// A byte above 127 or a control character outside base64.
    #[error("byte {0} is not printable ASCII")]
    Byte(usize),
    /// `&` without its `-`, or the text between them is not base64 of complete UTF-16 characters.
    #[error("invalid base64 at byte {0}")]
    Base64(usize),
}

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+,";

fn digit(byte: u8) -> Option<u32> {
    Some(match byte {
        b'A'..=b'Z' => u32::from(byte - b'A'),
        b'a'..=b'z' => u32::from(byte - b'a') + 26,
        b'0'..=b'9' => u32::from(byte - b'0') + 52,
        b'+' => 62,
        b',' => 63,
        _ => return None,
    })
}

/// Decodes a name to Unicode text.
///
/// # Errors
/// [`Utf7Error`] with the position of the invalid byte.
pub fn decode(name: &[u8]) -> Result<String, Utf7Error> {
    let mut text = String::with_capacity(name.len());
    let mut at = 0;
    while let Some(&byte) = name.get(at) {
        match byte {
            b'&' => {
                let inside = &name[at + 1..];
                let length = memchr::memchr(b'-', inside).ok_or(Utf7Error::Base64(at))?;
                if length == 0 {
                    text.push('&');
                } else {
                    decode_run(&inside[..length], &mut text).ok_or(Utf7Error::Base64(at))?;
                }
                at += length + 2;
            }
            b' '..=b'~' => {
                text.push(char::from(byte));
                at += 1;
            }
            _ => return Err(Utf7Error::Byte(at)),
        }
    }
    Ok(text)
}

fn decode_run(run: &[u8], text: &mut String) -> Option<()> {
    let mut units = Vec::with_capacity(run.len() * 6 / 16 + 1);
    let mut bits = 0_u32;
    let mut count = 0_u32;
    for &byte in run {
        bits = (bits << 6 | digit(byte)?) & 0x3f_ffff;
        count += 6;
        if count >= 16 {
            count -= 16;
            units.push(u16::try_from(bits >> count & 0xffff).ok()?);
        }
    }
    // The rest is padding: less than one base64 digit, all zero.
    if count >= 6 || bits & ((1 << count) - 1) != 0 {
        return None;
    }
    for unit in char::decode_utf16(units) {
        text.push(unit.ok()?);
    }
    Some(())
}

/// Encodes a name as modified UTF-7.
#[must_use]
pub fn encode(text: &str) -> String {
    let mut name = String::with_capacity(text.len());
    let mut run: Vec<u16> = Vec::new();
    for character in text.chars() {
        if matches!(character, ' '..='~') {
            encode_run(&mut run, &mut name);
            name.push(character);
            if character == '&' {
                name.push('-');
            }
        } else {
            run.extend_from_slice(character.encode_utf16(&mut [0; 2]));
        }
    }
    encode_run(&mut run, &mut name);
    name
}

fn encode_run(run: &mut Vec<u16>, name: &mut String) {
    if run.is_empty() {
        return;
    }
    name.push('&');
    let mut bits = 0_u32;
    let mut count = 0_u32;
    let mut push = |index: u32| name.push(char::from(ALPHABET[(index & 0x3f) as usize]));
    for unit in run.drain(..) {
        bits = bits << 16 | u32::from(unit);
        count += 16;
        while count >= 6 {
            count -= 6;
            push(bits >> count);
        }
        bits &= (1 << count) - 1;
    }
    if count > 0 {
        push(bits << (6 - count));
    }
    name.push('-');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_3501_5_1_3_examples() {
        for (name, text) in [
            ("~peter/mail/&U,BTFw-/&ZeVnLIqe-", "~peter/mail/台北/日本語"),
            ("Entw&APw-rfe", "Entwürfe"),
            ("R&-D", "R&D"),
            ("&2D3cTg-", "\u{1f44e}"),
            ("INBOX", "INBOX"),
        ] {
            assert_eq!(decode(name.as_bytes()).as_deref(), Ok(text));
            assert_eq!(encode(text), name);
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        for name in ["R&D", "&", "&APw", "&A-", "&2D0-", "&AP!-", "&AAAAAAA-", "&APx-"] {
            assert!(decode(name.as_bytes()).is_err(), "{name}");
        }
        assert_eq!(decode("ü".as_bytes()), Err(Utf7Error::Byte(0)));
    }
}
