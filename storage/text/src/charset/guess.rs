//! Finds out whether a text is UTF-8, whatever its label says.
//!
//! ASCII is passed on at once. From the first other byte, up to [`WINDOW_BYTES`] are held until the charset is decided,
//! so the decision does not depend on how the text is split into pieces.

use encoding_rs::{Encoding, WINDOWS_1252};

use super::{
    State,
    unicode::{Unicode, is_cut_off},
};

/// Enough words to tell charsets apart.
const WINDOW_BYTES: usize = 1024;

/// A text of which only ASCII was seen so far.
pub(super) struct Undecided {
    encoding: &'static Encoding,
    labelled: bool,
    /// Nothing was passed on yet, so the text may begin with a byte order mark.
    at_start: bool,
    held: Vec<u8>,
}

impl Undecided {
    /// A text without label: UTF-8, or windows-1252 if more bytes are invalid than valid.
    pub(super) const fn unlabelled() -> Self {
        Self { encoding: WINDOWS_1252, labelled: false, at_start: true, held: Vec::new() }
    }

    /// A text with a label, which is wrong if everything is valid UTF-8.
    pub(super) const fn labelled(encoding: &'static Encoding) -> Self {
        Self { encoding, labelled: true, at_start: true, held: Vec::new() }
    }

    /// Passes on ASCII. Returns the decoder for the rest and the bytes to begin with once the charset is decided.
    pub(super) fn push(&mut self, bytes: &[u8], last: bool, out: &mut String) -> Option<(State, Vec<u8>)> {
        let mut rest = bytes;
        if self.held.is_empty() {
            let ascii = Encoding::ascii_valid_up_to(rest);
            out.push_str(str::from_utf8(&rest[..ascii]).unwrap_or_default());
            self.at_start &= ascii == 0;
            rest = &rest[ascii..];
        }
        if rest.is_empty() && !last {
            return None;
        }
        let window = rest.len().min(WINDOW_BYTES - self.held.len());
        self.held.extend_from_slice(&rest[..window]);
        if self.held.len() < WINDOW_BYTES && !last {
            return None;
        }
        let state = self.decide();
        let mut held = std::mem::take(&mut self.held);
        held.extend_from_slice(&rest[window..]);
        Some((state, held))
    }

    fn decide(&self) -> State {
        let mut valid = 0;
        let mut invalid = 0;
        for chunk in self.held.utf8_chunks() {
            valid += chunk.valid().chars().filter(|c| !c.is_ascii()).count();
            invalid += usize::from(!chunk.invalid().is_empty());
        }
        // The window ends there.
        invalid -= usize::from(is_cut_off(&self.held));
        let is_unicode = if self.labelled { invalid == 0 && valid >= self.proof() } else { valid > invalid };
        if is_unicode {
            State::Unicode(Unicode::default())
        } else if self.at_start {
            State::Standard(self.encoding.new_decoder())
        } else {
            State::Standard(self.encoding.new_decoder_without_bom_handling())
        }
    }

    /// Characters of UTF-8 that prove a label wrong. In windows-1252, one of them would already be a strange pair like
    /// `Ã¼`; in other charsets, it may be a short word.
    fn proof(&self) -> usize {
        if self.encoding == WINDOWS_1252 { 1 } else { 4 }
    }
}
