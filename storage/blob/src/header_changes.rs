//! Applies the changes of filters to the header of a message in memory.

use std::collections::{BTreeMap, HashMap};

use securanet_model::content::HeaderChange;
use securanet_text::mime::field::Fields;

/// Changes the header that begins at `start`. All positions refer to the header as it was received, since all filters
/// have seen that. So the header is read once, whatever the number of changes.
pub(crate) fn apply(message: &mut Vec<u8>, start: usize, changes: &[HeaderChange]) {
    let mut inserted: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
    let mut replaced: BTreeMap<(Vec<u8>, u32), &[u8]> = BTreeMap::new();
    for change in changes {
        match change {
            HeaderChange::Insert(u32::MAX, field) => inserted.entry(u32::MAX).or_default().extend(field),
            // A later insertion at a position precedes an earlier one.
            HeaderChange::Insert(at, field) => {
                drop(inserted.entry(*at).or_default().splice(..0, field.iter().copied()))
            }
            HeaderChange::Replace(name, at, field) => {
                replaced.insert((name.to_ascii_lowercase().into(), *at), field);
            }
        }
    }
    let mut seen: HashMap<Vec<u8>, u32> = replaced.keys().map(|(name, _)| (name.clone(), 0)).collect();
    let mut edits = Vec::new();
    let mut fields = Fields::at(message, start);
    for (position, field) in (0..).zip(fields.by_ref()) {
        let range = field.range();
        edits.extend(inserted.remove(&position).map(|new| (range.start..range.start, new)));
        let Some(name) = field.name().map(<[u8]>::to_ascii_lowercase) else { continue };
        if let Some(count) = seen.get_mut(&name) {
            edits.extend(replaced.remove(&(name, *count)).map(|new| (range, new.to_vec())));
            *count += 1;
        }
    }
    let at = fields.offset();
    let rest = inserted.values().map(Vec::as_slice).chain(replaced.into_values());
    edits.push((at..at, rest.collect::<Vec<_>>().concat()));
    let mut header = Vec::new();
    let mut copied = start;
    for (range, new) in edits {
        header.extend_from_slice(&message[copied..range.start]);
        header.extend(new);
        copied = range.end;
    }
    message.reserve_exact(header.len().saturating_sub(at - start));
    message.splice(start..at, header);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_refer_to_the_received_header() {
        let insert = |at, field: &str| HeaderChange::Insert(at, format!("{field}\r\n").into());
        let replace = |name: &str, at, field: &str| HeaderChange::Replace(name.to_owned(), at, field.into());
        let changes = [
            insert(0, "X: new"),
            insert(0, "First: 1"),
            replace("x", 1, "X: changed\r\n"),
            replace("X", 0, ""),
            replace("Missing", 0, "Missing: m\r\n"),
            replace("Other", 0, ""),
            insert(u32::MAX, "Y: 1"),
            insert(u32::MAX, "Y: 2"),
        ];
        let mut message = b"T: t\r\nX: a\r\n b\r\nS: s\r\nx : c\r\n\r\nX: body\r\n".to_vec();
        apply(&mut message, 6, &changes);
        let expected =
            "T: t\r\nFirst: 1\r\nX: new\r\nS: s\r\nX: changed\r\nY: 1\r\nY: 2\r\nMissing: m\r\n\r\nX: body\r\n";
        assert_eq!(String::from_utf8_lossy(&message), expected);
        let mut empty = Vec::new();
        apply(&mut empty, 0, &changes[..1]);
        assert_eq!(empty, b"X: new\r\n");
    }
}
