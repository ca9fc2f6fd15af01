//! Buffers for lines and header fields that arrive in pieces, and a streaming check for UTF-8.

use std::ops::Range;

/// Bytes of a field to buffer.
const FIELD_KEPT_MAX: usize = 16 * 1024;

/// The current line.
#[derive(Debug, Default)]
pub(super) struct Line {
    pub(super) start: u64,
    pub(super) bytes: u64,
    pub(super) high_bytes: u64,
    pub(super) kept: Vec<u8>,
    /// The last byte was a CR.
    pub(super) cr: bool,
    /// It has a CR that is not part of its ending.
    pub(super) bare_cr: bool,
}

/// A header field, assembled from its lines.
#[derive(Debug, Default)]
pub(super) struct Field {
    pub(super) range: Range<u64>,
    /// The field from its name on, without line endings.
    pub(super) kept: Vec<u8>,
    /// It is longer than the buffered part.
    pub(super) cut: bool,
    /// It has bytes above 127.
    pub(super) high: bool,
}

impl Line {
    /// Adds bytes without LF, and buffers the first `kept_max` bytes of the line.
    pub(super) fn push(&mut self, bytes: &[u8], kept_max: usize) {
        let Some(&last) = bytes.last() else { return };
        self.bare_cr |= self.cr || memchr::memchr(b'\r', &bytes[..bytes.len() - 1]).is_some();
        self.cr = last == b'\r';
        self.bytes += bytes.len() as u64;
        if !bytes.is_ascii() {
            self.high_bytes += bytes.iter().filter(|byte| !byte.is_ascii()).count() as u64;
        }
        let room = kept_max - self.kept.len();
        self.kept.extend_from_slice(&bytes[..bytes.len().min(room)]);
    }

    pub(super) fn clear(&mut self, start: u64) {
        self.kept.clear();
        let kept = std::mem::take(&mut self.kept);
        *self = Self { start, kept, ..Self::default() };
    }
}

impl Field {
    pub(super) fn keep(&mut self, line: &Line) {
        let room = FIELD_KEPT_MAX.saturating_sub(self.kept.len()).min(line.kept.len());
        self.kept.extend_from_slice(&line.kept[..room]);
        self.cut |= (room as u64) < line.bytes;
        self.high |= line.high_bytes > 0;
    }
}

/// Checks whether data that arrives in pieces is UTF-8.
#[derive(Debug, Default)]
pub(super) struct Utf8 {
    /// The beginning of a character.
    held: Vec<u8>,
    broken: bool,
}

impl Utf8 {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        if self.broken || self.held.is_empty() && bytes.is_ascii() {
            return;
        }
        let mut text = std::mem::take(&mut self.held);
        text.extend_from_slice(bytes);
        if let Err(error) = std::str::from_utf8(&text) {
            self.broken = error.error_len().is_some();
            self.held = text.split_off(error.valid_up_to());
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        !self.broken && self.held.is_empty()
    }
}
