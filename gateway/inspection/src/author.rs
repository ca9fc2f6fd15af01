//! The author of a message as its recipient will see it: read by the code that builds IMAP's ENVELOPE. No I/O.

use securanet_gateway::{
    mail::inspection::{Heading, one_line},
    model::DomainName,
};
use securanet_text::{
    encoded_word,
    mime::{
        address::{EnvelopeAddress, addresses},
        cursor::{Cursor, unfold},
        envelope,
        field::{Field, fields},
        message_id::message_ids,
    },
};

use crate::message::Message;

/// The store reads a limited number of fields, with those that we add, and of bytes. ENVELOPE shows all of a From that
/// has at most so many fields before it, not counting `Received`, and at most this size.
const FIELDS_BEFORE_MAX: usize = 200;
const FROM_BYTES_MAX: usize = 8 * 1024;
/// Room for the fields that we and the filters add; the store reads 256.
const ADDED_FIELDS_MAX: usize = 256 - FIELDS_BEFORE_MAX;

/// The domain in From. `None` if there is none, or if a mail program may show another one.
pub(crate) fn domain(message: &Message) -> Option<DomainName> {
    let mut candidates =
        fields(&message.header).filter(|field| !field.is("received")).enumerate().filter(|(_, one)| may_be_from(one));
    let (before, from) = candidates.next()?;
    let has_second = candidates.next().is_some()
        || message.is_repaired() && fields(message.received_header()).filter(may_be_from).count() > 1;
    if has_second || !from.is("from") || from.value().len() > FROM_BYTES_MAX {
        return None;
    }
    if before > FIELDS_BEFORE_MAX && !is_in_envelope(&message.header) {
        return None;
    }
    only_domain(from.value())
}

/// Whether the store still reaches From after the fields that it counts, also if we add some.
fn is_in_envelope(header: &[u8]) -> bool {
    let added = b"To:\r\n".repeat(ADDED_FIELDS_MAX);
    !envelope::of_message(&[added.as_slice(), header].concat()).from.is_empty()
}

/// Whether some program takes this field for From, although other bytes or a line break surround the name.
fn may_be_from(field: &Field<'_>) -> bool {
    let raw = field.raw();
    let start = raw.iter().position(u8::is_ascii_alphanumeric).unwrap_or(raw.len());
    raw[start..].split_at_checked(4).is_some_and(|(name, rest)| {
        name.eq_ignore_ascii_case(b"from")
            && rest.iter().find(|byte| byte.is_ascii_alphanumeric() || **byte == b':') == Some(&b':')
    })
}

fn only_domain(value: &[u8]) -> Option<DomainName> {
    let mut only = None;
    let mut count = 0;
    for address in addresses(value) {
        let has_sign = |text: &Vec<u8>| encoded_word::decode(text).contains('@');
        match address.host.as_deref() {
            // The beginning or the end of a group.
            None => {}
            // The first half of `Doe, John <j@a.example>`, unless it looks like an address.
            Some([]) if !address.mailbox.iter().chain(&address.name).any(has_sign) => {}
            Some(host) => {
                let domain = DomainName::parse(str::from_utf8(host).ok()?).ok()?;
                if *only.get_or_insert_with(|| domain.clone()) != domain {
                    return None;
                }
                count += 1;
            }
        }
    }
    if has_joined_addresses(value) {
        return None;
    }
    // Of `<a@a.example> <b@b.example>`, ENVELOPE has the last one, and other programs show the first.
    only.filter(|only| {
        let bracketed = bracketed(value);
        let is_same = |inside: &&[u8]| {
            let host = addresses(inside).pop().and_then(|address| String::from_utf8(address.host?).ok());
            host.is_some_and(|host| DomainName::parse(&host).is_ok_and(|host| host == *only))
        };
        bracketed.len() <= count || bracketed.iter().all(is_same)
    })
}

/// Whether one address has two `@` outside of quotes, as in `a@a.example b@b.example`: programs differ on which counts.
/// A display name before angle brackets, and a route within them, are no part of the address.
fn has_joined_addresses(value: &[u8]) -> bool {
    let mut cursor = Cursor::new(value);
    let mut signs = 0_usize;
    while let Some(byte) = cursor.peek() {
        if byte == b'"' && cursor.quoted().is_some() || byte == b'(' && cursor.comment().is_some() {
            continue;
        }
        cursor.advance();
        match byte {
            b'@' => signs += 1,
            b',' | b';' if signs > 1 => return true,
            b',' | b';' | b'<' => {
                signs = 0;
                // The first character of a route.
                cursor.eat(b'@');
            }
            _ => {}
        }
    }
    signs > 1
}

/// The texts with an `@` in angle brackets, outside of quotes and comments.
fn bracketed(value: &[u8]) -> Vec<&[u8]> {
    let mut cursor = Cursor::new(value);
    let mut found = Vec::new();
    while let Some(byte) = cursor.peek() {
        if byte == b'"' && cursor.quoted().is_some() || byte == b'(' && cursor.comment().is_some() {
            continue;
        }
        cursor.advance();
        if byte == b'<' {
            let inside = cursor.take_while(|byte| byte != b'<' && byte != b'>');
            found.extend(inside.contains(&b'@').then_some(inside));
        }
    }
    found
}

/// The decoded fields that name a message.
pub(crate) fn heading(header: &[u8]) -> Heading {
    let first = |name| fields(header).find(|field| field.is(name)).map(|field| field.value());
    let authors = first("from").map(addresses).unwrap_or_default();
    let has_domain = |address: &&EnvelopeAddress| address.host.as_ref().is_some_and(|host| !host.is_empty());
    let author = authors.iter().find(has_domain).or(authors.first()).map(describe);
    let subject = first("subject").map(|value| encoded_word::decode(&unfold(value)));
    let message_id = first("message-id").and_then(|value| message_ids(value).next());
    Heading {
        message_id: message_id.map(|id| one_line(String::from_utf8_lossy(&id).trim_matches(['<', '>']))),
        author: one_line(&author.unwrap_or_default()),
        subject: one_line(&subject.unwrap_or_default()),
    }
}

fn describe(address: &EnvelopeAddress) -> String {
    let [mailbox, host] =
        [&address.mailbox, &address.host].map(|text| String::from_utf8_lossy(text.as_deref().unwrap_or_default()));
    let text = if host.is_empty() { mailbox.into_owned() } else { format!("{mailbox}@{host}") };
    match address.name.as_deref().map(encoded_word::decode) {
        Some(name) if text.is_empty() => name,
        Some(name) => format!("{text} ({name})"),
        None => text,
    }
}

/// Fuzz check: the domain that is checked is that of all addresses in ENVELOPE, and no second From was sent.
pub(crate) fn assert_is_shown(message: &Message) {
    let Some(checked) = domain(message) else { return };
    let stored = [&b"Return-Path: <>\r\nDelivered-To: a@b\r\nReceived: x\r\n"[..], &message.header].concat();
    let hosts = envelope::of_message(&stored).from.into_iter().filter_map(|address| address.host);
    let shown: Vec<_> = hosts.filter(|host| !host.is_empty()).collect();
    let is_checked = |host: &Vec<u8>| DomainName::parse(&String::from_utf8_lossy(host)).is_ok_and(|one| one == checked);
    assert!(!shown.is_empty() && shown.iter().all(is_checked), "{}", stored.escape_ascii());
    for header in [&message.header, message.received_header()] {
        let is_from = |line: &&[u8]| line.get(..5).is_some_and(|name| name.eq_ignore_ascii_case(b"from:"));
        assert!(header.split(|byte| *byte == b'\n').filter(is_from).count() <= 1, "{}", header.escape_ascii());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::collected;

    fn author(header: &str) -> String {
        domain(&collected(format!("{header}\r\n\r\nFrom: a@body.example\r\n").as_bytes(), 5))
            .map(|domain| domain.to_string())
            .unwrap_or_default()
    }

    #[test]
    fn odd_spellings_have_the_domain_that_is_shown() {
        for from in [
            "desk@bank.example>",
            "desk@bank.example <desk@bank.example>",
            "Bank <desk@bank.example >",
            "\"Bank <news@other.example>\"@bank.example",
            "Bank <desk@BANK.example.>",
            "Bank <desk@bank . example",
            "Doe, John <desk@(other.example)bank.example>",
            "<@other.example:desk@bank.example>",
            "<@one.example,@other.example:desk@bank.example>",
            "a@other.example: News <desk@bank.example>",
            "<desk@bank.example> <desk@bank.example>",
            "team: a@bank.example, b@bank.example.;",
            "desk@\u{ff42}ank\u{3002}example",
        ] {
            assert_eq!(author(&format!("From a@b Tue 10:00\r\nFrom: {from}")), "bank.example", "{from}");
        }
    }

    #[test]
    fn header_that_may_show_another_author_has_none() {
        for header in [
            "From: <desk@bank.example> <a@other.example>",
            "From: \"desk@bank.example\", a@other.example",
            "From: =?utf-8?q?desk=40bank.example?=, a@other.example",
            "From: desk@bank.example a@other.example",
            "From: <desk@bank.example@other.example>",
            "From: desk@bank.example:a@other.example",
            "From: desk@bank.example <>, a@other.example",
            "From: desk@bank.example..",
            "From: desk@bank.example\0.other.example",
            "From\r\n : desk@bank.example",
            "junk\r\n From: desk@bank.example",
            &format!("{}From: a@other.example", "To: a\r\n".repeat(FIELDS_BEFORE_MAX + 1)),
        ] {
            assert_eq!(author(header), "", "{header}");
        }
        for second in ["From :", "From\r\n :", " From:", "\u{feff}From:", "From\0:", "X: y\rFrom:", "x\r\nFROM:"] {
            let header = format!("{second} desk@bank.example\r\nFrom: a@other.example");
            assert_eq!(author(&header), "", "{header}");
        }
        assert_eq!(author("From: a@other.example\r\nX: \r\r\nFrom: desk@bank.example"), "");
    }

    #[test]
    fn checked_author_is_the_one_in_the_envelope_for_any_header() {
        let many = "To: a\r\n".repeat(85);
        let mut pieces =
            vec!["From: a@a.example\r\n", "From:", "\r\nFrom: ", "fROM :", "b@b.example", "a.example", &many];
        pieces.extend(["\r\n", "\r\n ", "\r", "\0", "X: y\r\n", "junk", "--", "\x0c", "\u{e4}", "=?utf-8?q?=40?="]);
        pieces.extend(" <>()\",;:@.\\[]".split_inclusive(|_| true));
        let mut state = 33_u64;
        let mut authors = 0;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(state >> 33).unwrap() % below
        };
        for _ in 0..20_000 {
            let header: String = (0..=random(12)).map(|_| pieces[random(pieces.len())]).collect();
            let header = format!("{}{header}\r\n\r\n", ["", "From: ", "From: b@b.example"][random(3)]);
            let message = collected(header.as_bytes(), 1 + random(40));
            assert_is_shown(&message);
            authors += usize::from(domain(&message).is_some());
        }
        assert!(authors > 2000, "{authors}");
    }

    #[test]
    fn heading_is_decoded_and_has_the_author_of_the_envelope() {
        let header =
            b"junk\r\nFrom : =?utf-8?q?J=C3=B6rg?= <a@b.example>\r\nSubject: a\r\n b\r\nMessage-ID: <1@c>\r\n\r\n";
        let Heading { message_id, author, subject } = heading(header);
        assert_eq!([message_id.unwrap(), author, subject], ["1@c", "a@b.example (J\u{f6}rg)", "a b"]);
    }
}
