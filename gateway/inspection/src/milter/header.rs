//! The header of a message while milters change it, one after the other. No I/O.
//!
//! A milter's positions refer to the header after all earlier changes. The store has the header as it was received, so
//! [`Header::changes`] gives the result in positions of that one.

use std::collections::HashMap;

use securanet_gateway::model::content::HeaderChange;
use securanet_text::mime::field::{self, Field};

/// A header.
pub(crate) struct Header {
    /// As it was received, with its empty line if it has one.
    received: Vec<u8>,
    entries: Vec<Entry>,
}

enum Entry {
    /// Our own Received field. As in Postfix, milters do not see it, but it counts for the position of an insertion.
    Trace,
    /// A received field, and what replaces it; an empty replacement deletes it.
    Received(std::ops::Range<usize>, Option<Vec<u8>>),
    Added(Vec<u8>),
}

impl Header {
    pub(crate) fn new(received: Vec<u8>) -> Self {
        let fields = field::fields(&received).map(|field| Entry::Received(field.range(), None));
        Self { entries: [Entry::Trace].into_iter().chain(fields).collect(), received }
    }

    /// The header as it was received, with an empty line, so that a body can follow.
    pub(crate) fn received(&self) -> Vec<u8> {
        let lacks_end = field::header_size(&self.received).is_none();
        [&self.received[..], if lacks_end { b"\r\n" } else { b"" }].concat()
    }

    /// Name and value of each field.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        // A line without a colon is no field, and the protocol has no form for it.
        self.entries.iter().filter_map(|entry| Field::new(self.text(entry)).split())
    }

    fn text<'a>(&'a self, entry: &'a Entry) -> &'a [u8] {
        match entry {
            Entry::Trace => &[],
            Entry::Received(range, None) => &self.received[range.clone()],
            Entry::Received(_, Some(text)) | Entry::Added(text) => text,
        }
    }

    /// Makes a change that a milter has requested.
    pub(crate) fn apply(&mut self, change: HeaderChange) {
        let entries = self.entries.iter().enumerate();
        let mut present = entries.filter(|(_, entry)| matches!(entry, Entry::Trace) || !self.text(entry).is_empty());
        match change {
            HeaderChange::Insert(position, text) => {
                let at = present.nth(position as usize).map_or(self.entries.len(), |(at, _)| at);
                self.entries.insert(at, Entry::Added(text));
            }
            HeaderChange::Replace(name, number, text) => {
                let found = present.filter(|(_, entry)| Field::new(self.text(entry)).is(&name)).nth(number as usize);
                match found.map(|(at, _)| at).map(|at| &mut self.entries[at]) {
                    Some(Entry::Received(_, replacement)) => *replacement = Some(text),
                    Some(Entry::Added(added)) => *added = text,
                    Some(Entry::Trace) | None => self.entries.push(Entry::Added(text)),
                }
            }
        }
    }

    /// The changes that make this header from the received one.
    pub(crate) fn changes(&self) -> Vec<HeaderChange> {
        let mut changes = Vec::new();
        let mut added = Vec::new();
        let mut position = 0;
        let mut seen: HashMap<Vec<u8>, u32> = HashMap::new();
        for entry in &self.entries {
            let Entry::Received(range, replacement) = entry else {
                added.extend_from_slice(self.text(entry));
                continue;
            };
            if !added.is_empty() {
                changes.push(HeaderChange::Insert(position, std::mem::take(&mut added)));
            }
            // Stores also count a line that consists of the name alone.
            let raw = &self.received[range.clone()];
            let name = raw[..memchr::memchr(b':', raw).unwrap_or(raw.len())].trim_ascii_end().to_ascii_lowercase();
            let number = seen.entry(name.clone()).or_default();
            if let Some(text) = replacement {
                changes.push(HeaderChange::Replace(String::from_utf8_lossy(&name).into_owned(), *number, text.clone()));
            }
            *number += 1;
            position += 1;
        }
        changes.extend((!added.is_empty()).then_some(HeaderChange::Insert(u32::MAX, added)));
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_refer_to_the_changed_header_and_the_result_to_the_received_one() {
        let insert = |at, text: &str| HeaderChange::Insert(at, text.into());
        let replace = |name: &str, at, text: &str| HeaderChange::Replace(name.to_owned(), at, text.into());
        let mut header = Header::new(b"X: a\r\nX\r\nX: b\r\nS: s\r\n\r\n".to_vec());
        for change in [
            insert(1, "Second: 2\r\n"),
            insert(0, "X: first\r\n"),
            replace("x", 1, ""),
            replace("x", 1, "X: was b\r\n"),
            replace("X", 0, "X: was first\r\n"),
            insert(5, "Before-S: 1\r\n"),
            replace("Missing", 0, ""),
            replace("Missing", 3, "Missing: m\r\n"),
            insert(u32::MAX, "Last: 1\r\n"),
        ] {
            header.apply(change);
        }
        let names: Vec<_> = header.fields().map(|(name, _)| String::from_utf8_lossy(name)).collect();
        assert_eq!(names, ["X", "Second", "X", "Before-S", "S", "Missing", "Last"]);
        let expected = [
            insert(0, "X: was first\r\nSecond: 2\r\n"),
            replace("x", 0, ""),
            replace("x", 2, "X: was b\r\n"),
            insert(3, "Before-S: 1\r\n"),
            insert(u32::MAX, "Missing: m\r\nLast: 1\r\n"),
        ];
        assert_eq!(header.changes(), expected);
    }
}
