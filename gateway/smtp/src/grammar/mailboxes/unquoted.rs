//! Address lists whose display names have special characters outside quotes: `Demo, Ann <ann@example.org>`.
//!
//! RFC 5322 gives such a name another meaning, or none, and mail programs read it differently. The addresses in angle
//! brackets are clear. [`quoted`] writes the same list with quotes, so that every program finds the same authors.

use securanet_gateway::model::Address;

use super::{MAILBOXES_MAX, MailboxError, Token, address, mailbox, text, tokens};

/// Characters that an encoded word must not contain within a phrase (RFC 2047 5).
const SPECIALS: &[u8] = b"()<>[]:;@\\,\"";

/// `name "<" address ">"`
pub(super) struct Mailbox<'a> {
    name: &'a [u8],
    pub(super) address: Address,
}

impl Mailbox<'_> {
    /// Whether a program could take the name for another address.
    pub(super) fn is_misleading(&self) -> bool {
        let is_same = || tokens(self.name).and_then(|name| address(&name)).is_ok_and(|name| name == self.address);
        self.name.contains(&b'@') && !is_same()
    }
}

/// Finds the addresses in angle brackets; what is before each is its name. Commas or semicolons separate the mailboxes.
pub(super) fn parse(value: &[u8]) -> Result<Vec<Mailbox<'_>>, MailboxError> {
    let mut found: Vec<Mailbox<'_>> = Vec::new();
    let mut start = 0;
    let mut open = None;
    for at in memchr::memchr2_iter(b'<', b'>', value) {
        if value[at] == b'<' {
            open = Some(at);
            continue;
        }
        let Some(begin) = open.take() else { continue };
        // Brackets around other text are part of the name.
        let Ok(address) = tokens(&value[begin..=at]).and_then(|angle| mailbox(&angle)) else { continue };
        let before = value[start..begin].trim_ascii();
        let name = match before {
            name if found.is_empty() => name,
            [b',' | b';', name @ ..] => name.trim_ascii_start(),
            _ => return Err(MailboxError::Address),
        };
        check_text(name)?;
        found.push(Mailbox { name, address });
        if found.len() > MAILBOXES_MAX {
            return Err(MailboxError::TooMany);
        }
        start = at + 1;
    }
    let is_end = |token: &Token| matches!(token, Token::Special(b',' | b';'));
    if found.is_empty() || !tokens(&value[start..])?.iter().all(is_end) {
        return Err(MailboxError::Address);
    }
    Ok(found)
}

/// White space between the words of a folded name.
const fn is_gap(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// A name may be folded, but has no other control characters.
fn check_text(name: &[u8]) -> Result<(), MailboxError> {
    name.split(is_gap).try_for_each(|word| text(word).map(drop))
}

/// The list with all names in quotes, one mailbox per line.
pub(super) fn quoted(mailboxes: &[Mailbox<'_>]) -> Vec<u8> {
    let mut out = Vec::new();
    for mailbox in mailboxes {
        if !out.is_empty() {
            out.extend_from_slice(b",\r\n\t");
        }
        if !mailbox.name.is_empty() {
            quote(mailbox.name, &mut out);
            out.push(b' ');
        }
        out.extend_from_slice(format!("<{}>", mailbox.address).as_bytes());
    }
    out
}

/// Writes a name as quoted strings, and encoded words (RFC 2047) between them: these have no meaning within quotes.
fn quote(name: &[u8], out: &mut Vec<u8>) {
    let mut in_quotes = false;
    let mut rest = name;
    while !rest.is_empty() {
        let (gap, after) = rest.split_at(rest.iter().take_while(|byte| is_gap(byte)).count());
        let (word, after) = after.split_at(after.iter().take_while(|byte| !is_gap(byte)).count());
        let is_encoded = word.len() > "=??=".len() && word.starts_with(b"=?") && word.ends_with(b"?=");
        if in_quotes && is_encoded {
            out.push(b'"');
        }
        out.extend_from_slice(gap);
        if !in_quotes && !is_encoded {
            out.push(b'"');
        }
        if is_encoded {
            write_encoded(word, out)
        } else {
            write_escaped(word, out)
        }
        (rest, in_quotes) = (after, !is_encoded);
    }
    if in_quotes {
        out.push(b'"');
    }
}

/// An encoded word, whose special characters are encoded too (RFC 2047 4.2).
fn write_encoded(word: &[u8], out: &mut Vec<u8>) {
    for &byte in word {
        if SPECIALS.contains(&byte) {
            out.extend_from_slice(format!("={byte:02X}").as_bytes());
        } else {
            out.push(byte);
        }
    }
}

/// The inside of a quoted string. Quotes of the original are left out, unless they were escaped.
fn write_escaped(mut word: &[u8], out: &mut Vec<u8>) {
    while let [byte, after @ ..] = word {
        word = after;
        match (byte, after) {
            (b'"', _) => {}
            (b'\\', [next @ (b'"' | b'\\'), after @ ..]) => {
                out.extend_from_slice(&[b'\\', *next]);
                word = after;
            }
            (b'\\', _) => out.extend_from_slice(br"\\"),
            _ => out.push(*byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{parse, quote_names};

    #[track_caller]
    fn check(value: &str, addresses: &[&str], quoted: &str) {
        let found = parse(value.as_bytes()).map(|found| found.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(found, Ok(addresses.iter().map(ToString::to_string).collect()), "{value}");
        let written = quote_names(value.as_bytes(), false).unwrap();
        assert_eq!(String::from_utf8(written).unwrap(), quoted, "{value}");
    }

    #[test]
    fn name_with_special_characters_is_quoted() {
        for (name, quoted) in [
            ("Demo, Ann", "Demo, Ann"),
            ("[Help] Desk", "[Help] Desk"),
            ("Backup: nightly", "Backup: nightly"),
            ("Desk (2nd floor", "Desk (2nd floor"),
            ("Desk 2) <3 >", "Desk 2) <3 >"),
            ("Ann @ Work", "Ann @ Work"),
            ("ann@example.org", "ann@example.org"),
            (r"Ann\Bob", r"Ann\\Bob"),
            ("Monitor 24\" Desk", "Monitor 24 Desk"),
            ("\"Ann\" [Help]", "Ann [Help]"),
            ("a;\r\n b", "a;\r\n b"),
        ] {
            check(
                &format!("{name} <ann@example.org>"),
                &["ann@example.org"],
                &format!("\"{quoted}\" <ann@example.org>"),
            );
        }
        check(
            "[Help] =?utf-8?q?J=C3=B6rg,_x?= (2 <a@b.example>",
            &["a@b.example"],
            "\"[Help]\" =?utf-8?q?J=C3=B6rg=2C_x?= \"(2\" <a@b.example>",
        );
    }

    #[test]
    fn each_address_in_angle_brackets_is_an_author() {
        check(
            "Demo, Ann <ann@a.example>, Lee, Bob <bob@b.example>,",
            &["ann@a.example", "bob@b.example"],
            "\"Demo, Ann\" <ann@a.example>,\r\n\t\"Lee, Bob\" <bob@b.example>",
        );
        for ambiguous in ["[x] <a@b.example> <c@d.example>", "[x] <a@b.example> c@d.example", "Demo, Ann", "[x] <ann>"]
        {
            assert!(parse(ambiguous.as_bytes()).is_err(), "{ambiguous}");
        }
    }

    #[test]
    fn name_of_original_author_is_changed_only_if_misleading() {
        let quoted = |value: &str| quote_names(value.as_bytes(), true).is_some();
        assert!(!quoted("Demo, Ann <ann@example.org>"));
        assert!(!quoted("ann@example.org <ann@example.org>"));
        assert!(quoted("ceo@bank.example <ann@example.org>"));
        assert_eq!(quote_names(b"\"Demo, Ann\" <ann@example.org>", false), None);
    }

    #[test]
    fn long_value_is_read_once() {
        let begun = std::time::Instant::now();
        for pattern in [">", "<", "<>", "<a", "[,"] {
            assert!(parse(pattern.repeat(500_000).as_bytes()).is_err());
        }
        assert!(begun.elapsed().as_secs() < 10, "{:?}", begun.elapsed());
    }
}
