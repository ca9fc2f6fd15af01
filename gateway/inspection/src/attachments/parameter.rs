//! The values that mail programs may read for one parameter of a field (RFC 2045 5.1, RFC 2231).
//!
//! Besides the store's reading, there are those of programs that know no backslashes or comments, that end an unquoted
//! value at white space, that need no semicolon, that remove the indentation of a folded line, that decode encoded words
//! first, or that join the sections of a value in another order.

use std::collections::{BTreeMap, BTreeSet};

use percent_encoding::percent_decode;
use securanet_text::{
    charset::Charset,
    encoded_word,
    mime::{
        allowance::{Allowance, TEXT_SIZE_BYTES_MAX},
        cursor::{Cursor, is_space},
        parameters::{self, PARAMETERS_MAX, Parameter},
    },
};

use super::Found;

/// The parameters of one field, once for each way to split it.
pub(super) struct Parameters {
    lists: Vec<Vec<Parameter>>,
}

/// A section of a value (RFC 2231 3).
#[derive(Clone, Copy)]
struct Section<'a> {
    number: u32,
    is_escaped: bool,
    text: &'a [u8],
}

impl Parameters {
    pub(super) fn read(value: &[u8], found: &mut Found) -> Self {
        // A NUL stays, because a name may end there.
        let unfolded: Vec<u8> = value.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
        let mut lists = vec![strict(value), literal(&unfolded, b";")];
        if lists[0].len() == PARAMETERS_MAX || value.len() > TEXT_SIZE_BYTES_MAX {
            found.not_checked("a header is too large");
        }
        // An encoded word may hide whole parameters. One that is a value has been found above.
        let decoded = encoded_word::decode(&unfolded).into_bytes();
        let mut hidden = strict(&decoded);
        let visible: BTreeSet<_> = lists[0].iter().map(|(name, _)| name).collect();
        hidden.retain(|(name, _)| !visible.contains(name));
        lists.push(hidden);
        let shortened = lists[1].iter().map(|(name, value)| (name.clone(), first_word(value).to_vec())).collect();
        let joined = lists[1].iter().map(|(name, value)| (name.clone(), without_comments(value))).collect();
        lists[1].iter_mut().for_each(|(_, value)| value.retain(|&byte| byte != b'"'));
        lists.extend([shortened, joined, separate_words(&unfolded)]);
        let lines: Vec<_> = value.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii).collect();
        lists.push(strict(&lines.concat()));
        Self { lists }
    }

    /// All readings of the parameter with this name in lower case. Encoded words are not decoded.
    pub(super) fn values(&self, key: &str) -> BTreeSet<Vec<u8>> {
        let mut values = BTreeSet::new();
        for list in &self.lists {
            let mut sections = Vec::new();
            let mut whole = None;
            for (name, text) in list {
                let Some(suffix) = name.strip_prefix(key.as_bytes()) else { continue };
                let is_escaped = suffix.ends_with(b"*");
                if matches!(suffix, b"" | b"*") {
                    let section = Section { number: 0, is_escaped, text };
                    values.extend(join(&[section]));
                    whole = Some(section);
                } else if let Some(number) = section_number(suffix) {
                    sections.push(Section { number, is_escaped, text });
                }
            }
            if !sections.is_empty() {
                values.extend(orders(&sections, whole).iter().flat_map(|order| join(order)));
            }
        }
        values
    }
}

/// As the store reads them.
fn strict(value: &[u8]) -> Vec<Parameter> {
    parameters::parameters(&mut Cursor::new(value), &mut Allowance::new())
}

/// Split at white space too, as in `charset=x name=y`.
fn separate_words(value: &[u8]) -> Vec<Parameter> {
    let words = literal(value, b"; \t").into_iter().map(|(name, value)| (name, first_word(&value).to_vec()));
    words.filter(|(_, value)| !value.is_empty()).collect()
}

/// Split at each separator outside quotes. The values keep their quotes, backslashes and comments.
fn literal(value: &[u8], separators: &[u8]) -> Vec<Parameter> {
    let mut is_quoted = false;
    let pieces = value.split(|&byte| {
        is_quoted ^= byte == b'"';
        separators.contains(&byte) && !is_quoted
    });
    let parameter = |piece: &[u8]| {
        let (name, value) = piece.split_at(memchr::memchr(b'=', piece)?);
        let name = name.trim_ascii().rsplit(|&byte| is_space(byte) || b",()".contains(&byte)).next()?;
        Some((name.to_ascii_lowercase(), value[1..].trim_ascii().to_vec()))
    };
    pieces.filter_map(parameter).collect()
}

/// A value up to its closing quote or, without quotes, up to white space, a comment or a comma.
fn first_word(value: &[u8]) -> &[u8] {
    let (text, ends): (&[u8], &[u8]) = match value {
        [b'"', text @ ..] => (text, b"\""),
        [b'\'', text @ .., b'\''] => (text, b""),
        _ => (value, b" \t(,"),
    };
    &text[..text.iter().position(|byte| ends.contains(byte)).unwrap_or(text.len())]
}

/// A value without its quotes, and without the comments and white space outside of them.
fn without_comments(value: &[u8]) -> Vec<u8> {
    let mut cursor = Cursor::new(value);
    let mut text = Vec::new();
    loop {
        cursor.skip_space_and_comments();
        if let Some(inside) = cursor.quoted() {
            text.extend_from_slice(inside);
            continue;
        }
        let Some(byte) = cursor.peek() else { return text };
        text.push(byte);
        cursor.advance();
    }
}

/// The number in `*1` or `*1*`; a number that is too large sorts last.
fn section_number(suffix: &[u8]) -> Option<u32> {
    let digits = suffix.strip_prefix(b"*")?;
    let digits = digits.strip_suffix(b"*").unwrap_or(digits);
    let add = |number: u32, digit: &u8| number.saturating_mul(10).saturating_add(u32::from(digit - b'0'));
    digits.iter().all(u8::is_ascii_digit).then(|| digits.iter().fold(0, add))
}

/// The sections as written, sorted, with the first or last of each number, up to a gap, and after a whole value.
fn orders<'a>(sections: &[Section<'a>], whole: Option<Section<'a>>) -> Vec<Vec<Section<'a>>> {
    let mut sorted = sections.to_vec();
    sorted.sort_by_key(|section| section.number);
    let mut orders = vec![sections.to_vec()];
    let numbered = |section: &Section<'a>| (section.number, *section);
    let last_wins: BTreeMap<_, _> = sections.iter().map(numbered).collect();
    let first_wins: BTreeMap<_, _> = sections.iter().rev().map(numbered).collect();
    for unique in [first_wins, last_wins] {
        orders.push((0..).map_while(|number| unique.get(&number).copied()).collect());
        orders.push(unique.into_values().collect());
    }
    if sorted[0].number > 0 {
        orders.push(whole.into_iter().chain(sorted.iter().copied()).collect());
    }
    orders.push(sorted);
    orders.retain(|order| !order.is_empty());
    orders
}

/// The joined sections: as bytes, and as UTF-8 if they name a charset (RFC 2231 4).
fn join(sections: &[Section<'_>]) -> Vec<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut charset = None;
    for (index, section) in sections.iter().enumerate() {
        let mut text = section.text;
        if !section.is_escaped {
            bytes.extend_from_slice(text);
            continue;
        }
        if let (0, [label, _language, rest]) = (index, &text.splitn(3, |&byte| byte == b'\'').collect::<Vec<_>>()[..]) {
            charset = Some(Charset::from_label(label));
            text = rest;
        }
        bytes.extend(percent_decode(text));
    }
    let decoded = charset.map(|charset| charset.decode(&bytes).into_bytes());
    decoded.into_iter().chain([bytes]).collect()
}
