//! Selects fields from a header (RFC 9051 6.4.5.1 HEADER.FIELDS and HEADER.FIELDS.NOT).
//!
//! The header is parsed once for all items that select from it; the cost of a selection depends on its names and its
//! result. Fields are returned unchanged, including folding, in their order and followed by the empty line. A line that
//! is not a field belongs to the field before it, as in other lenient parsers.

use std::{cmp::Ordering, ops::Range};

use securanet_text::mime::field;

/// A parsed header.
pub(super) struct Fields {
    header: Vec<u8>,
    fields: Vec<Field>,
    /// Indexes of the fields, sorted by name and then by position.
    by_name: Vec<u32>,
}

/// Position of a field in its header, which has less than 4 GiB.
struct Field {
    begin: u32,
    name_end: u32,
    end: u32,
}

impl Fields {
    pub(super) fn parse(header: Vec<u8>) -> Self {
        let mut fields: Vec<Field> = Vec::new();
        for field in field::fields(&header) {
            let Range { start, end } = field.range();
            match (field.name(), fields.last_mut()) {
                (Some(name), _) => {
                    fields.push(Field { begin: short(start), name_end: short(start + name.len()), end: short(end) });
                }
                (None, Some(before)) => before.end = short(end),
                (None, None) => {}
            }
        }
        let mut parsed = Self { header, fields, by_name: Vec::new() };
        let mut by_name: Vec<u32> = (0..short(parsed.fields.len())).collect();
        by_name.sort_by(|&one, &other| compare(parsed.name(one), parsed.name(other)));
        parsed.by_name = by_name;
        parsed
    }

    /// The fields with these names, or all others if `not` is set.
    pub(super) fn pick(&self, names: &[Vec<u8>], not: bool) -> Vec<u8> {
        let mut named: Vec<u32> = names.iter().flat_map(|name| &self.by_name[self.range(name)]).copied().collect();
        named.sort_unstable();
        named.dedup();
        let mut picked = Vec::new();
        if not {
            let mut named = named.into_iter().peekable();
            let others = (0..short(self.fields.len())).filter(|at| named.next_if_eq(at).is_none());
            others.for_each(|at| picked.extend_from_slice(self.text(at)));
        } else {
            named.into_iter().for_each(|at| picked.extend_from_slice(self.text(at)));
        }
        picked.extend_from_slice(b"\r\n");
        picked
    }

    /// The range in [`Self::by_name`] of the fields with this name.
    fn range(&self, name: &[u8]) -> Range<usize> {
        let begin = self.by_name.partition_point(|&at| compare(self.name(at), name) == Ordering::Less);
        let end = self.by_name.partition_point(|&at| compare(self.name(at), name) != Ordering::Greater);
        begin..end
    }

    fn name(&self, at: u32) -> &[u8] {
        let field = &self.fields[at as usize];
        &self.header[field.begin as usize..field.name_end as usize]
    }

    fn text(&self, at: u32) -> &[u8] {
        let field = &self.fields[at as usize];
        &self.header[field.begin as usize..field.end as usize]
    }
}

fn compare(one: &[u8], other: &[u8]) -> Ordering {
    one.iter().map(u8::to_ascii_lowercase).cmp(other.iter().map(u8::to_ascii_lowercase))
}

fn short(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "From: a\r\nSubject: one\r\n two\r\nTo : b\r\nno field\r\nX: y\r\nto: c\r\n\r\n";

    fn pick(names: &[&str], not: bool) -> String {
        let names: Vec<Vec<u8>> = names.iter().map(|name| name.as_bytes().to_vec()).collect();
        String::from_utf8(Fields::parse(HEADER.into()).pick(&names, not)).unwrap()
    }

    #[test]
    fn rfc_9051_6_4_5_1_fields_keep_order_and_folding() {
        assert_eq!(pick(&["subject", "FROM", "From"], false), "From: a\r\nSubject: one\r\n two\r\n\r\n");
        assert_eq!(pick(&["subject", "from"], true), "To : b\r\nno field\r\nX: y\r\nto: c\r\n\r\n");
        assert_eq!(pick(&["to"], false), "To : b\r\nno field\r\nto: c\r\n\r\n");
        assert_eq!(pick(&["none"], false), "\r\n");
        assert_eq!(Fields::parse(b"no field\r\n more\r\n".to_vec()).pick(&[], true), b"\r\n");
    }
}
