//! Makes text from users and remote servers safe to display: names, subjects, replies.
//!
//! On a terminal such text could move the cursor, change the text direction or begin a new line; and two different
//! names can look the same. So every invisible character is displayed as its code point, `\u{200b}`, and so are
//! combining accents if a precomposed character exists. [`read`] reverses this, so that names from a listing can be
//! passed to a command. Machine-readable output (JSON) keeps the original text.

use std::{
    borrow::Cow,
    fmt::{self, Write},
};

use icu_normalizer::ComposingNormalizerBorrowed;
use icu_properties::{
    CodePointMapData,
    props::{GeneralCategory, GeneralCategoryGroup, HangulSyllableType},
};

use crate::mail::name::is_invisible;

/// The text with visible escapes. Idempotent.
#[must_use]
pub fn visible(text: &str) -> Cow<'_, str> {
    if is_plain(text) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let following = &rest[first.len_utf8()..];
        let length = following.find(|character| !joins(character)).unwrap_or(following.len());
        let (cluster, next) = rest.split_at(first.len_utf8() + length);
        let composed = ComposingNormalizerBorrowed::new_nfc().is_normalized(cluster);
        for (at, character) in cluster.chars().enumerate() {
            let hides = !composed && (at > 0 || length == 0);
            push(&mut shown, character, hides);
        }
        rest = next;
    }
    Cow::Owned(shown)
}

/// A line of JSON with the same characters as `\u200b`; its value does not change.
#[must_use]
pub fn visible_json(line: &str) -> Cow<'_, str> {
    if is_plain(line) {
        return Cow::Borrowed(line);
    }
    let mut shown = String::with_capacity(line.len() + 16);
    for character in line.chars() {
        if is_hidden(character) {
            let mut units = [0; 2];
            // A String takes all that is written to it.
            let _ = character.encode_utf16(&mut units).iter().try_for_each(|unit| write!(shown, "\\u{unit:04x}"));
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

/// Replaces the escapes of [`visible`] by their characters. Anything else is kept.
#[must_use]
pub fn read(shown: &str) -> Cow<'_, str> {
    const BEGIN: &str = "\\u{";
    if !shown.contains(BEGIN) {
        return Cow::Borrowed(shown);
    }
    let mut pieces = shown.split(BEGIN);
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let number =
            piece.split_once('}').and_then(|(number, rest)| Some((u32::from_str_radix(number, 16).ok()?, rest)));
        match number.and_then(|(number, rest)| Some((char::from_u32(number)?, rest))) {
            Some((character, rest)) => {
                text.push(character);
                text.push_str(rest);
            }
            None => {
                text.push_str(BEGIN);
                text.push_str(piece);
            }
        }
    }
    Cow::Owned(text)
}

fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

fn push(shown: &mut String, character: char, hides: bool) {
    match character {
        '\n' => shown.push_str("\\n"),
        '\r' => shown.push_str("\\r"),
        '\t' => shown.push_str("\\t"),
        _ if hides || is_hidden(character) => {
            let _: fmt::Result = write!(shown, "\\u{{{:x}}}", u32::from(character));
        }
        _ => shown.push(character),
    }
}

/// Control, directional, joining and line separator characters, which are invisible.
fn is_hidden(character: char) -> bool {
    let category = CodePointMapData::<GeneralCategory>::new().get(character);
    GeneralCategoryGroup::Control
        .union(GeneralCategoryGroup::Format)
        .union(GeneralCategoryGroup::LineSeparator)
        .union(GeneralCategoryGroup::ParagraphSeparator)
        .contains(category)
        || is_invisible(character)
}

/// Whether it is displayed as part of the preceding character.
fn joins(character: char) -> bool {
    let category = CodePointMapData::<GeneralCategory>::new().get(character);
    let syllable = CodePointMapData::<HangulSyllableType>::new().get(character);
    GeneralCategoryGroup::Mark.contains(category)
        || matches!(syllable, HangulSyllableType::VowelJamo | HangulSyllableType::TrailingJamo)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A text, and its displayed form.
    const SHOWN: [(&str, &str); 12] = [
        ("ann@example.org", "ann@example.org"),
        ("josé иван 田中 한글 דוד", "josé иван 田中 한글 דוד"),
        ("jose\u{301}@example.org", "jose\\u{301}@example.org"),
        ("\u{1112}\u{1161}\u{11ab}", "\u{1112}\\u{1161}\\u{11ab}"),
        ("\u{212b}ngstr\u{f6}m", "\\u{212b}ngström"),
        ("हिन्दी", "हिन्दी"),
        ("an\u{200b}n", "an\\u{200b}n"),
        ("\u{202e}gro.elpmaxe@nna", "\\u{202e}gro.elpmaxe@nna"),
        ("550 no\r\n250 ok\tyes", "550 no\\r\\n250 ok\\tyes"),
        ("\u{1b}[2J\u{9b}1m\u{7f}", "\\u{1b}[2J\\u{9b}1m\\u{7f}"),
        ("a\u{2028}b\u{2029}c\u{85}", "a\\u{2028}b\\u{2029}c\\u{85}"),
        ("\u{301}x\u{e0041}", "\u{301}x\\u{e0041}"),
    ];

    #[test]
    fn hidden_character_is_displayed_as_code_point() {
        for (text, shown) in SHOWN {
            assert_eq!(visible(text), shown, "{text:?}");
            assert_eq!(visible(shown), shown, "shown twice");
        }
    }

    #[test]
    fn displayed_name_is_read_back() {
        let lines = |text: &str| text.contains(['\n', '\r', '\t']);
        for (text, shown) in SHOWN.into_iter().filter(|(text, _)| !lines(text)) {
            assert_eq!(read(shown), text);
        }
        for text in ["\\u{", "\\u{}", "\\u{110000}", "\\u{d800}x", "\\u{zz}", "\\u301", "a\\b"] {
            assert_eq!(read(text), text, "no number");
        }
    }

    #[test]
    fn hidden_character_in_json_is_escaped() {
        let line = "{\"from\":\"a\u{202e}b\u{e0041}c\u{7f}ö\"}";
        assert_eq!(visible_json(line), "{\"from\":\"a\\u202eb\\udb40\\udc41c\\u007fö\"}");
    }
}
