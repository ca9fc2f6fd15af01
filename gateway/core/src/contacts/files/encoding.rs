//! Finds the encoding of a file, and says so where it is a guess.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::{Builder, FileError, quoted};

/// The format of a file shows within these bytes, also after comments.
const START_BYTES: usize = 64 * 1024;

/// An encoding that the user names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TextEncoding(&'static Encoding);

impl TextEncoding {
    /// UTF-8.
    pub const UTF_8: Self = Self(UTF_8);

    /// The encoding with this name in the WHATWG Encoding Standard.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Encoding::for_label_no_replacement(name.as_bytes()).map(Self)
    }
}

/// The bytes of a file in an encoding that includes ASCII.
pub(super) struct Source<'a> {
    bytes: Cow<'a, [u8]>,
    /// `None` if neither the user nor a byte order mark names it.
    encoding: Option<&'static Encoding>,
}

impl<'a> Source<'a> {
    pub(super) fn new(bytes: &'a [u8], named: Option<TextEncoding>, builder: &mut Builder) -> Result<Self, FileError> {
        let source = match (bytes, Encoding::for_bom(bytes), named) {
            ([0xff, 0xfe, 0, 0, rest @ ..], ..) => Self::of_text(utf32(rest, u32::from_le_bytes)?),
            ([0, 0, 0xfe, 0xff, rest @ ..], ..) => Self::of_text(utf32(rest, u32::from_be_bytes)?),
            // Rows in another encoding may have been appended, so this mark is no promise.
            (_, Some((encoding, size)), None) if encoding == UTF_8 => {
                Self { bytes: bytes[size..].into(), encoding: None }
            }
            (_, Some((encoding, size)), _) => Self::in_encoding(&bytes[size..], encoding)?,
            (_, None, Some(TextEncoding(encoding))) => Self::in_encoding(bytes, encoding)?,
            ([1..=255, 0, ..] | [0, 1..=255, ..], None, None) => {
                let encoding = if bytes[0] == 0 { UTF_16BE } else { UTF_16LE };
                builder.note(1, format!("the encoding is guessed to be {}", encoding.name()));
                Self::in_encoding(bytes, encoding)?
            }
            (_, None, None) => Self { bytes: bytes.into(), encoding: None },
        };
        if source.bytes.contains(&0) {
            return Err(FileError("the file is not text: export the contacts as vCard, CSV or LDIF".to_owned()));
        }
        Ok(source)
    }

    fn of_text(text: String) -> Self {
        Self { bytes: text.into_bytes().into(), encoding: Some(UTF_8) }
    }

    fn in_encoding(bytes: &'a [u8], encoding: &'static Encoding) -> Result<Self, FileError> {
        if encoding.is_ascii_compatible() {
            return Ok(Self { bytes: bytes.into(), encoding: Some(encoding) });
        }
        Ok(Self::of_text(decode(bytes, encoding)?))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The encoding of bytes that are not UTF-8.
    pub(super) fn fallback(&self) -> &'static Encoding {
        self.encoding.unwrap_or(WINDOWS_1252)
    }

    /// The first lines, for their ASCII.
    pub(super) fn start(&self) -> String {
        String::from_utf8_lossy(&self.bytes[..self.bytes.len().min(START_BYTES)])
            .replace("\r\n", "\n")
            .replace('\r', "\n")
    }

    /// The text, with line feeds as line ends.
    pub(super) fn text(&self, builder: &mut Builder) -> Result<String, FileError> {
        let text = match self.encoding {
            Some(encoding) => decode(&self.bytes, encoding)?,
            None => {
                self.report_guess(builder);
                let lines = self.bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'));
                lines.map(|line| utf8_or(line, WINDOWS_1252)).collect()
            }
        };
        // DOS ends a file with Ctrl-Z; joined files have further byte order marks.
        Ok(text.trim_end_matches('\u{1a}').replace("\r\n", "\n").replace('\r', "\n").replace('\u{feff}', ""))
    }

    /// Shows the first word that is not UTF-8, so that the user sees whether the guess is right.
    pub(super) fn report_guess(&self, builder: &mut Builder) {
        let Err(error) = std::str::from_utf8(&self.bytes) else { return };
        let (before, after) = self.bytes.split_at(error.valid_up_to());
        let is_boundary = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric();
        let start = before.iter().rposition(is_boundary).map_or(0, |at| at + 1);
        let end = before.len() + after.iter().position(is_boundary).unwrap_or(after.len());
        builder.note(line_after(before), guess(&utf8_or(&self.bytes[start..end], WINDOWS_1252), WINDOWS_1252));
    }
}

/// The remark on a text that was not UTF-8.
pub(super) fn guess(example: &str, encoding: &'static Encoding) -> String {
    format!(
        "this is not UTF-8, so it is read as {}: {}; if that is wrong, name the encoding with --encoding",
        encoding.name(),
        quoted(example)
    )
}

fn utf8_or<'b>(bytes: &'b [u8], fallback: &'static Encoding) -> Cow<'b, str> {
    std::str::from_utf8(bytes).map_or_else(|_| fallback.decode_without_bom_handling(bytes).0, Cow::Borrowed)
}

fn line_after(before: &[u8]) -> usize {
    1 + memchr::memchr_iter(b'\n', before).count().max(memchr::memchr_iter(b'\r', before).count())
}

fn decode(bytes: &[u8], encoding: &'static Encoding) -> Result<String, FileError> {
    let (text, is_malformed) = encoding.decode_without_bom_handling(bytes);
    if is_malformed {
        let line = line_after(text.split('\u{fffd}').next().unwrap_or_default().as_bytes());
        return Err(FileError(format!("line {line} is not {}: name the encoding with --encoding", encoding.name())));
    }
    Ok(text.into_owned())
}

fn utf32(bytes: &[u8], number: fn([u8; 4]) -> u32) -> Result<String, FileError> {
    let characters = bytes.chunks(4).map(|unit| char::from_u32(number(unit.try_into().ok()?)));
    characters.collect::<Option<_>>().ok_or_else(|| FileError("the file is damaged UTF-32".to_owned()))
}
