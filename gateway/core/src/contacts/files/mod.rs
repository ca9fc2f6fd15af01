//! The files with contacts that mail programs export: vCard, CSV and LDIF. The content shows which one it is.
//!
//! A row of a CSV file or an entry of an LDIF file becomes a whole card. Each row and each value that does not reach a
//! card gets a [`Remark`] with its line.

pub mod csv;
mod dates;
mod draft;
mod encoding;
mod flat;
pub mod identity;
mod import;
mod labels;
pub mod ldif;
mod line;
mod mailboxes;
mod postal;
#[cfg(test)]
mod tests;

use encoding_rs::Encoding;

use self::import::Builder;
pub use self::{
    encoding::TextEncoding,
    import::{Import, ImportedCard, Remark},
};
pub use super::photo::drop_media;
use super::vcard;

/// Why a file cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct FileError(pub String);

/// The content of a file, without line numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cards {
    /// As vCards of version 3 or 4; valid ones of a vCard file unchanged.
    pub cards: Vec<String>,
    /// What was left out or guessed.
    pub notes: Vec<String>,
}

/// Reads a file as [`import()`] does when no encoding is named.
///
/// # Errors
/// [`FileError`] names the line or the column.
pub fn read(bytes: &[u8]) -> Result<Cards, FileError> {
    let Import { cards, remarks } = import(bytes, None)?;
    Ok(Cards {
        cards: cards.into_iter().map(|card| card.text).collect(),
        notes: remarks.iter().map(ToString::to_string).collect(),
    })
}

/// Reads a file. Without a named encoding and a byte order mark, it is UTF-8, UTF-16 or Windows-1252.
///
/// # Errors
/// [`FileError`] names the line or the column.
pub fn import(bytes: &[u8], named: Option<TextEncoding>) -> Result<Import, FileError> {
    let mut builder = Builder::default();
    let source = encoding::Source::new(bytes, named, &mut builder)?;
    let start = source.start().to_ascii_lowercase();
    // A comment of LDIF continues in lines that begin with a space.
    let mut logical = vcard::lines(start.trim_start()).map(|(_, line)| line.trim());
    let first = logical.find(|line| !line.is_empty() && !line.starts_with('#')).unwrap_or_default();
    if first.starts_with("begin:") {
        read_vcards(source.bytes(), source.fallback(), &mut builder)?;
        if named.is_none() && builder.used_fallback {
            source.report_guess(&mut builder);
        }
        return Ok(builder.finish());
    }
    let text = source.text(&mut builder)?;
    if text.trim().is_empty() {
        return Err(FileError("the file is empty".to_owned()));
    } else if first.starts_with("dn:") || first.starts_with("version:") {
        ldif::read(&text, source.fallback(), &mut builder)?;
    } else {
        csv::read(&text, &mut builder)?;
    }
    Ok(builder.finish())
}

fn read_vcards(bytes: &[u8], fallback: &'static Encoding, builder: &mut Builder) -> Result<(), FileError> {
    let file = vcard::read_file(bytes, fallback);
    builder.used_fallback = file.used_fallback;
    for omission in file.omissions {
        builder.push(Remark { line: omission.line, text: omission.reason, is_lost_contact: omission.is_card });
    }
    file.cards.into_iter().try_for_each(|card| builder.add_vcard(card.line, card.text))
}

/// A text of the file in a remark: quoted, escaped and short.
fn quoted(text: &str) -> String {
    let end = text.floor_char_boundary(60);
    format!("{:?}{}", &text[..end], if end < text.len() { "..." } else { "" })
}
