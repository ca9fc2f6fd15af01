//! Cuts a stream into lines, and long lines into pieces, at positions that do not depend on how the bytes arrive.

/// Longest piece of a line.
pub(super) const PIECE_BYTES_MAX: usize = 64 * 1024;

/// A line with its line break, or a piece of a long one.
pub(super) struct Piece<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) starts_line: bool,
}

/// The incomplete piece at the end of the input so far.
#[derive(Default)]
pub(super) struct Lines {
    held: Vec<u8>,
    is_inside_line: bool,
}

impl Lines {
    pub(super) fn push(&mut self, mut bytes: &[u8], mut read: impl FnMut(Piece<'_>)) {
        while !bytes.is_empty() {
            let fitting = &bytes[..bytes.len().min(PIECE_BYTES_MAX - self.held.len())];
            let line_end = memchr::memchr(b'\n', fitting);
            let (taken, rest) = bytes.split_at(line_end.map_or(fitting.len(), |at| at + 1));
            self.held.extend_from_slice(taken);
            if line_end.is_some() || self.held.len() == PIECE_BYTES_MAX {
                self.flush(&mut read);
            }
            bytes = rest;
        }
    }

    /// Passes on the bytes that are held.
    pub(super) fn flush(&mut self, mut read: impl FnMut(Piece<'_>)) {
        if !self.held.is_empty() {
            read(Piece { bytes: &self.held, starts_line: !self.is_inside_line });
            self.is_inside_line = !self.held.ends_with(b"\n");
            self.held.clear();
        }
    }
}
