//! Removes `Authentication-Results` fields with one of our names from a stream (RFC 8601 5).

use std::sync::Arc;

use securanet_gateway::model::DomainName;
use securanet_text::mime::field::{Field, Line};

const NAME: &str = "authentication-results";
/// A field is held back up to this size. If its authserv-id has not ended by then, it is removed.
const HELD_BYTES_MAX: usize = 4096;

/// What happens to the current field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Hold,
    Keep,
    Remove,
}

/// The filter for one message with CRLF line endings.
pub(crate) struct ForgedResults {
    names: Arc<[DomainName]>,
    action: Action,
    held: Vec<u8>,
    is_line_start: bool,
    is_in_body: bool,
    removed: usize,
}

impl ForgedResults {
    pub(crate) const fn new(names: Arc<[DomainName]>) -> Self {
        Self { names, action: Action::Keep, held: Vec::new(), is_line_start: true, is_in_body: false, removed: 0 }
    }

    /// Whether the header has ended, so that nothing is removed or held back any more.
    pub(crate) const fn is_in_body(&self) -> bool {
        self.is_in_body
    }

    /// The number of removed fields.
    pub(crate) const fn removed(&self) -> usize {
        self.removed
    }

    /// The next bytes of the message, without those that are removed or held back.
    pub(crate) fn filter(&mut self, mut input: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(input.len());
        while let Some(&first) = input.first().filter(|_| !self.is_in_body) {
            // A CR is always followed by an LF, which may be in the next piece.
            let line = Line::of(&[first, b'\n']);
            if self.is_line_start && line != Line::Continuation {
                self.decide(&mut output);
                self.is_in_body = line == Line::Empty;
                self.action = if self.is_in_body { Action::Keep } else { Action::Hold };
            }
            let line_end = memchr::memchr(b'\n', input).map_or(input.len(), |end| end + 1);
            let room = if self.action == Action::Hold { HELD_BYTES_MAX - self.held.len() } else { usize::MAX };
            let (piece, rest) = input.split_at(line_end.min(room));
            match self.action {
                Action::Hold => self.held.extend_from_slice(piece),
                Action::Keep => output.extend_from_slice(piece),
                Action::Remove => {}
            }
            if self.held.len() == HELD_BYTES_MAX {
                self.decide(&mut output);
            }
            self.is_line_start = piece.ends_with(b"\n");
            input = rest;
        }
        output.extend_from_slice(input);
        output
    }

    /// The bytes that were held back at the end of the message.
    pub(crate) fn finish(&mut self) -> Vec<u8> {
        let mut output = Vec::new();
        self.decide(&mut output);
        output
    }

    fn decide(&mut self, output: &mut Vec<u8>) {
        if self.action != Action::Hold {
            return;
        }
        self.action = if self.is_forged() { Action::Remove } else { Action::Keep };
        match self.action {
            Action::Remove => self.removed += 1,
            _ => output.extend_from_slice(&self.held),
        }
        self.held.clear();
    }

    fn is_forged(&self) -> bool {
        let id = match Field::new(&self.held).split() {
            Some((name, value)) if name.eq_ignore_ascii_case(NAME.as_bytes()) => authserv_id(value),
            Some(_) => return false,
            // Some programs find the colon in a later line, or beyond what is held.
            None => match self.held.split_at_checked(NAME.len()).map(|(name, rest)| (name, rest.trim_ascii_start())) {
                Some((name, [] | [b':', ..])) if name.eq_ignore_ascii_case(NAME.as_bytes()) => None,
                _ => return false,
            },
        };
        // Some programs decode encoded words in every field.
        id.is_none_or(|id| id.contains("=?") || self.is_ours(&id))
    }

    /// Some servers append `/` and a queue ID to their name.
    fn is_ours(&self, id: &str) -> bool {
        let name = id.split('/').next().unwrap_or_default().trim().trim_end_matches('.');
        DomainName::parse(name).is_ok_and(|name| self.names.contains(&name))
    }
}

/// The first word of a value, without comments and quoting; `None` if it does not end.
fn authserv_id(value: &[u8]) -> Option<String> {
    let mut id = Vec::new();
    let mut bytes = value.iter();
    let mut depth = 0_usize;
    let mut is_quoted = false;
    loop {
        match *bytes.next()? {
            b'\\' => id.extend(bytes.next().filter(|_| depth == 0)),
            b'"' if depth == 0 && is_quoted => break,
            b'"' if depth == 0 && id.is_empty() => is_quoted = true,
            byte if is_quoted => id.push(byte),
            b'(' if id.is_empty() => depth += 1,
            b')' if depth > 0 => depth -= 1,
            _ if depth > 0 => {}
            ..=b' ' if id.is_empty() => {}
            ..=b' ' | b';' | b'(' | b'"' | b',' => break,
            byte => id.push(byte),
        }
    }
    Some(String::from_utf8_lossy(&id).into_owned())
}

/// A whole message, filtered in pieces of this size for the names `mx.example` and `bücher.example`.
pub(crate) fn filtered(message: &[u8], piece_bytes: usize) -> Vec<u8> {
    let names = ["mx.example", "bücher.example"].into_iter().filter_map(|name| DomainName::parse(name).ok());
    let mut filter = ForgedResults::new(names.collect());
    let mut output: Vec<u8> = message.chunks(piece_bytes).flat_map(|piece| filter.filter(piece)).collect();
    output.extend(filter.finish());
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_removed(value: &str) -> bool {
        let body = "To: a\r\n\r\nAuthentication-Results: mx.example; none\r\n";
        let message = format!("A: b\r\n c\r\nauthentication-RESULTS{value};\r\n\tdmarc=pass\r\n{body}");
        let output = filtered(message.as_bytes(), message.len());
        assert!([1, 7].into_iter().all(|piece_bytes| filtered(message.as_bytes(), piece_bytes) == output));
        assert!(output == message.as_bytes() || output == format!("A: b\r\n c\r\n{body}").as_bytes());
        output != message.as_bytes()
    }

    #[test]
    fn rfc_8601_5_our_name_is_removed_in_every_spelling() {
        for value in [
            ":mx.example",
            "\r\n : mx.example",
            " :\r\n\t MX.Example. 1",
            ": (a (b\\)) c) mx.example(d)",
            ": \"m\\x.example\"",
            ": mx.example/4711",
            ": BÜCHER.example",
            ": xn--bcher-kva.example",
            ": =?utf-8?q?mx.example?=",
            &format!(": ({}) mx.example", "c".repeat(HELD_BYTES_MAX)),
            &format!("{}: mx.example", " ".repeat(HELD_BYTES_MAX)),
        ] {
            assert!(is_removed(value), "{value}");
        }
    }

    #[test]
    fn results_of_other_servers_stay() {
        let long = format!(": relay.example; ({})", "c".repeat(HELD_BYTES_MAX));
        for value in [": mx.example.net", ": (mx.example) relay.example", ": spf=pass", "-Original: mx.example", &long]
        {
            assert!(!is_removed(value), "{value}");
        }
    }
}
