//! Fuzz targets for the parsers of this crate. Each must not panic, and checks what it accepts.

use crate::{basic::credentials, escape, setup::pox_request::element};

/// The field `Authorization`, and the body of an Autodiscover request: its address does not grow by expansion, is the same
/// after it is written as XML, and does not depend on the encoding.
pub fn fuzz_request(data: &[u8]) {
    if let Some((user, _)) = credentials(data) {
        assert!(!user.contains(':'));
    }
    let address_in = |body: &[u8]| element(body, "EMailAddress");
    if let Some(address) = address_in(data) {
        assert!(address.chars().count() <= data.len());
        let escaped = escape(&address);
        assert!(!escaped.contains('<'));
        let is_writable = !address.contains(|c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'));
        assert!(
            !is_writable || address_in(format!("<EMailAddress>{escaped}</EMailAddress>").as_bytes()) == Some(address)
        );
    }
    let text = format!("\u{feff}{}", String::from_utf8_lossy(data));
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(address_in(&utf_16), address_in(text.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    const INPUTS: [&[u8]; 5] = [
        b"Basic YUB4OnDk",
        "<Request><a:EMailAddress x=\"é\">o&apos;a@x</a:EMailAddress></Request>".as_bytes(),
        b"<?xml version='1.0'?><!DOCTYPE a [<!ENTITY e 'b'>]><EMailAddress>&e;&#x41;&c@x</EMailAddress>",
        b"\xef\xbb\xbf<!-- c --><EMailAddress> <![CDATA[a<]]><!-- d -->@x </EMailAddress>",
        b"\xff\xfe<\0E\0M\0a\0i\0l\0A\0d\0d\0r\0e\0s\0s\0>\0\x42\xd8\xb7\xdf@\0x\0<\0",
    ];

    #[test]
    fn changed_requests_are_refused_or_read() {
        for input in INPUTS {
            for at in 0..input.len() {
                fuzz_request(&input[..at]);
                for byte in *b"<>/: =&;\xff\0!?'\"-[]#" {
                    fuzz_request(&[&input[..at], &[byte], &input[at + 1..]].concat());
                }
            }
        }
        let (user, password) = credentials(b"basic  YUB4OnDk").unwrap_or_default();
        assert_eq!((user.as_str(), password.as_str()), ("a@x", "pä"));
    }

    #[test]
    fn random_sequences_of_markup_are_refused_or_read() {
        let pieces = "<EMailAddress>|</EMailAddress>|<|>|/|<?|?>|<!|<!--|-->|<![CDATA[|]]>|<!DOCTYPE|[|&|&amp;|&#|9|;|'|é| |\u{feff}";
        let pieces: Vec<&str> = pieces.split('|').collect();
        let mut state = 1_usize;
        let mut piece = || {
            state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            pieces[(state >> 16) % pieces.len()]
        };
        for round in 0..20_000 {
            fuzz_request((0..round % 16).map(|_| piece()).collect::<String>().as_bytes());
        }
    }
}
