//! Gives mail-auth the fields that our reader has found, so that it never splits a header by rules of its own.

use std::collections::BTreeMap;

use mail_auth::{AuthenticatedMessage, Error, arc, common::headers::Header, dkim};
use securanet_text::mime::field::fields;

use super::tags;
use crate::message::Message;

/// The fields and the signatures of a header, without hashes of the body and without an author.
pub(crate) fn parse(header: &[u8]) -> AuthenticatedMessage<'_> {
    let mut parsed = AuthenticatedMessage::default();
    for (name, value) in fields(header).filter_map(|field| field.split()) {
        let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        if is("dkim-signature") {
            parsed.has_dkim_errors |= !add(&mut parsed.dkim_headers, name, value, dkim::Signature::parse);
        } else if is("arc-message-signature") {
            parsed.has_arc_errors |= !add(&mut parsed.ams_headers, name, value, arc::Signature::parse);
        } else if is("arc-seal") {
            parsed.has_arc_errors |= !add(&mut parsed.as_headers, name, value, arc::Seal::parse);
        } else if is("arc-authentication-results") {
            parsed.has_arc_errors |= !add(&mut parsed.aar_headers, name, value, arc::Results::parse);
        }
        parsed.headers.push((name, value));
    }
    parsed.ams_headers.sort_by_key(|field| field.header.i);
    parsed.as_headers.sort_by_key(|field| field.header.i);
    parsed.aar_headers.sort_by_key(|field| field.header.i);
    parsed
}

/// Whether the field is valid.
fn add<'a, T>(
    list: &mut Vec<Header<'a, T>>,
    name: &'a [u8],
    value: &'a [u8],
    parse: fn(&[u8]) -> Result<T, Error>,
) -> bool {
    parse(&tags::of_signature(value)).map(|header| list.push(Header { name, value, header })).is_ok()
}

/// What the repair of bare CRs has changed in the structure of a header. A signature holds for the received bytes, so
/// it must not count if the user sees fields or a body that the signer did not see.
#[derive(Default)]
pub(super) struct Repairs {
    has_moved_body: bool,
    /// Names of fields in lower case, and how many more of them the stored header has.
    gained: BTreeMap<Vec<u8>, isize>,
}

impl Repairs {
    pub(super) fn of(message: &Message) -> Self {
        let mut gained = BTreeMap::new();
        if message.is_repaired() {
            for (header, step) in [(&*message.header, 1), (message.received_header(), -1)] {
                for name in fields(header).filter_map(|field| field.name()) {
                    *gained.entry(name.to_ascii_lowercase()).or_default() += step;
                }
            }
            gained.retain(|_, count| *count != 0);
        }
        Self { has_moved_body: message.has_moved_body, gained }
    }

    /// Whether they affect a signature of these fields.
    pub(super) fn affect(&self, signed: &[String]) -> bool {
        self.has_moved_body
            || !self.gained.is_empty()
                && signed.iter().any(|name| self.gained.contains_key(name.to_ascii_lowercase().as_bytes()))
    }
}

/// A field in relaxed form (RFC 6376 3.4.2). A bare CR is text; mail-auth would drop it.
pub(super) struct RelaxedField {
    pub(super) name: Vec<u8>,
    pub(super) value: Vec<u8>,
}

impl RelaxedField {
    pub(super) fn new(name: &[u8], value: &[u8]) -> Self {
        let lines = value.split_inclusive(|byte| *byte == b'\n');
        let unfolded = lines.map(|line| line.strip_suffix(b"\r\n").unwrap_or(line)).collect::<Vec<_>>().concat();
        let words = unfolded.split(|byte| matches!(byte, b' ' | b'\t')).filter(|word| !word.is_empty());
        let mut value = words.collect::<Vec<_>>().join(&b' ');
        value.extend_from_slice(b"\r\n");
        Self { name: name.to_ascii_lowercase(), value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_tag_of_a_signature_does_not_hide_the_next_one() {
        for bad in ["junk", "t=1.5", "x=never", "a-b=c", ""] {
            let header = format!("DKIM-Signature: v=1; {bad}; d=a.example; s=s; h=from; bh=AAAA; b=AAAA\r\n\r\n");
            let signers: Vec<_> = parse(header.as_bytes()).dkim_headers.into_iter().map(|one| one.header.d).collect();
            assert_eq!(signers, ["a.example"], "{bad}");
        }
    }
}
