//! Addresses in header fields as local programs write them: finds each one, so that bare local names can be completed.
//!
//! The node checks addresses strictly; this only finds where they are (RFC 5322 3.4 with its comments, quoted strings
//! and groups).

use std::ops::Range;

/// Where the addresses are in a field's value.
pub(super) fn find(value: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    let mut mailbox = Mailbox::default();
    let mut quoted = false;
    let mut comments = 0_u32;
    let mut characters = value.char_indices();
    while let Some((at, character)) = characters.next() {
        let next = at + character.len_utf8();
        match character {
            '\\' if quoted || comments > 0 => {
                characters.next();
            }
            '"' if comments == 0 => {
                quoted = !quoted;
                mailbox.text(at..next);
            }
            _ if quoted => mailbox.text(at..next),
            '(' => comments += 1,
            ')' => comments = comments.saturating_sub(1),
            _ if comments > 0 => {}
            '<' => mailbox.angle = Some(next..next),
            '>' => mailbox.closed = true,
            ',' | ';' => found.extend(std::mem::take(&mut mailbox).address(value)),
            // A group's name, or the end of a source route.
            ':' => mailbox = Mailbox { angle: mailbox.angle.map(|_| next..next), ..Mailbox::default() },
            _ if character.is_ascii_whitespace() => {}
            _ => mailbox.text(at..next),
        }
    }
    found.extend(mailbox.address(value));
    found
}

#[derive(Default)]
struct Mailbox {
    /// From the first character that is no space and no comment to the last one.
    bare: Option<Range<usize>>,
    /// The same behind `<`.
    angle: Option<Range<usize>>,
    /// `>` was there.
    closed: bool,
}

impl Mailbox {
    fn text(&mut self, at: Range<usize>) {
        match &mut self.angle {
            _ if self.closed => {}
            Some(angle) if angle.start == angle.end => *angle = at,
            Some(angle) => angle.end = at.end,
            None => match &mut self.bare {
                Some(bare) => bare.end = at.end,
                None => self.bare = Some(at),
            },
        }
    }

    fn address(self, value: &str) -> Option<Range<usize>> {
        let address = self.angle.or(self.bare)?;
        let text = &value[address.clone()];
        // Several words without an angle address are a name, not an address.
        let is_address = !text.is_empty() && (text.starts_with('"') || !text.contains([' ', '\t', '\r', '\n']));
        is_address.then_some(address)
    }
}

/// The addresses in a field's value or in an argument.
pub(super) fn texts(value: &str) -> Vec<String> {
    find(value).into_iter().map(|address| value[address].to_owned()).collect()
}

/// The value with a domain behind each bare local name.
pub(super) fn complete(value: &str, domain: &str) -> String {
    let mut complete = String::with_capacity(value.len() + 32);
    let mut copied = 0;
    for address in find(value).into_iter().filter(|address| is_bare(&value[address.clone()])) {
        complete.push_str(&value[copied..address.end]);
        complete.push('@');
        complete.push_str(domain);
        copied = address.end;
    }
    complete.push_str(&value[copied..]);
    complete
}

/// Whether an address has no domain.
pub(super) fn is_bare(address: &str) -> bool {
    let behind_quotes = address.rfind('"').unwrap_or(0);
    !address[behind_quotes..].contains('@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_found_among_names_comments_and_groups() {
        for (value, expect) in [
            (" root", &["root"][..]),
            (" root (Cron Daemon)", &["root"]),
            (" (the admin) root", &["root"]),
            (" Ann <ann@a.example>, bob@b.example ,carl\r\n", &["ann@a.example", "bob@b.example", "carl"]),
            (" \"Doe, John\" <john@a.example>", &["john@a.example"]),
            (" \"a b\"@a.example", &["\"a b\"@a.example"]),
            (" team: ann, bob;", &["ann", "bob"]),
            (" undisclosed-recipients:;", &[]),
            (" <@relay.example:ann@a.example>", &["ann@a.example"]),
            (" My Site", &[]),
            (" <>", &[]),
            (" Grüße <ann>", &["ann"]),
            (" \"un\\\"closed", &["\"un\\\"closed"]),
        ] {
            assert_eq!(texts(value), expect, "{value:?}");
        }
    }

    #[test]
    fn bare_names_get_the_domain() {
        for (value, expect) in [
            (" root (Cron Daemon)", " root@b.example (Cron Daemon)"),
            (" Ann <ann>, bob@c.example, carl", " Ann <ann@b.example>, bob@c.example, carl@b.example"),
            (" \"a@b\"", " \"a@b\"@b.example"),
            (" My Site", " My Site"),
        ] {
            assert_eq!(complete(value, "b.example"), expect, "{value:?}");
        }
    }
}
