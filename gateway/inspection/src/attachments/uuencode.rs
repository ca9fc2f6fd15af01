//! Finds files in text: after `begin MODE NAME` (uuencode) or `begin-base64 MODE NAME`, and the names of yEnc files.
//!
//! A `begin` line counts only if encoded data follows, so that a text about uuencode has no attachment.

use securanet_text::transfer::Decoder;

use super::{
    Found,
    file::File,
    header::Encoding,
    label::Label,
    lines::{Lines, Piece},
};

/// A text that is being searched.
#[derive(Default)]
pub(super) struct Uuencode {
    lines: Lines,
    block: Option<Block>,
}

/// The lines after a `begin` line.
struct Block {
    label: Label,
    /// `None` for uuencode.
    base64: Option<Decoder>,
    is_first_line: bool,
    /// `None` before the first line of data.
    file: Option<File>,
}

impl Uuencode {
    pub(super) fn push(&mut self, bytes: &[u8], found: &mut Found) {
        self.lines.push(bytes, |piece| read(&mut self.block, &piece, found));
    }

    pub(super) fn finish(mut self, found: &mut Found) {
        self.lines.flush(|piece| read(&mut self.block, &piece, found));
        end(&mut self.block, found);
    }
}

fn read(block: &mut Option<Block>, piece: &Piece<'_>, found: &mut Found) {
    let line = piece.bytes;
    if let Some(new) = Block::begin(line).filter(|_| piece.starts_line) {
        end(block, found);
        *block = Some(new);
    } else if let Some(rest) = line.strip_prefix(b"=ybegin ")
        && let Some((_, name)) = String::from_utf8_lossy(rest).split_once("name=")
    {
        let mut label = Label::of_data();
        label.add_name(name.trim());
        label.judge_without_content(found);
    } else if matches!(line.trim_ascii_end(), b"end" | b"====")
        && block.as_ref().is_some_and(|open| open.file.is_some())
    {
        end(block, found);
    } else if let Some(block) = block {
        block.read(line, found);
    }
}

fn end(block: &mut Option<Block>, found: &mut Found) {
    if let Some(Block { label, file: Some(file), .. }) = block.take() {
        let content = file.finish(found);
        label.judge(content, found);
    }
}

impl Block {
    fn begin(line: &[u8]) -> Option<Self> {
        let (word, rest) = line.split_at(line.iter().take(13).position(|byte| b" \t".contains(byte))?);
        let is_base64 = word == b"begin-base64";
        if !is_base64 && word != b"begin" {
            return None;
        }
        // Outlook needs no mode, but then a second space.
        let text = String::from_utf8_lossy(rest);
        let name = text.trim_start().trim_start_matches(|c: char| c.is_ascii_digit());
        if !name.starts_with([' ', '\t']) && !text.starts_with("  ") {
            return None;
        }
        let mut label = Label::of_data();
        label.add_name(name.trim());
        Some(Self { label, base64: is_base64.then(|| Encoding::Base64.decoder()), is_first_line: true, file: None })
    }

    fn read(&mut self, line: &[u8], found: &mut Found) {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let Some((&count, data)) = line.split_first() else { return };
        // A rule, such as a line of dashes, is no data.
        if self.file.is_none() && self.base64.is_none() && data.trim_ascii_end().iter().all(|&byte| byte == count) {
            return;
        }
        let may_be_short = std::mem::take(&mut self.is_first_line) || self.file.is_some();
        let mut decoded = Vec::new();
        match &mut self.base64 {
            Some(decoder) => decoder.push(line, &mut decoded),
            None => decode(count, data, may_be_short, &mut decoded),
        }
        if self.file.is_none() && !decoded.is_empty() {
            self.file = File::open(self.label.expectation(), found);
        }
        self.file.iter_mut().for_each(|file| file.push(&decoded, found));
    }
}

/// Decodes a line, if it is data. It may be short because spaces at its end were removed in transport.
fn decode(count: u8, data: &[u8], may_be_short: bool, out: &mut Vec<u8>) {
    let value = |byte: u8| byte.wrapping_sub(b' ') & 63;
    let size = usize::from(value(count));
    let characters = (size * 4).div_ceil(3);
    let is_encoded = data.iter().take(characters).chain([&count]).all(|byte| (b' '..=b'`').contains(byte));
    if !is_encoded || data.len() < characters && !may_be_short {
        return;
    }
    let digit = |at: usize| u16::from(data.get(at).map_or(0, |&byte| value(byte)));
    out.extend((0..size).map(|at| {
        let first = at * 4 / 3;
        ((digit(first) << 6 | digit(first + 1)) >> (4 - at % 3 * 2)) as u8
    }));
}
