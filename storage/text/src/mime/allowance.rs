//! Limits how many bytes a summary copies from its message.
//!
//! A summary is part of a Raft entry, is stored by each replica, and is sent to gateways a hundred at a time, which
//! must fit into one response between nodes. So its size must not depend on the sender. Texts are copied in the order
//! in which they are read until the allowance is used up; the rest is cut. Real messages stay far below the limit: a
//! message to 1,000 recipients copies about 60 KiB.

use super::cursor::unfold;

/// Bytes for the envelope and the parts of one summary, before [`Allowance::reserve_for_parts`].
pub const TEXT_TOTAL_BYTES_MAX: usize = 192 * 1024;
/// Bytes reserved for the parts, however large the envelope is.
pub const PARTS_BYTES_MIN: usize = 64 * 1024;
/// Bytes of one text.
pub const TEXT_SIZE_BYTES_MAX: usize = 16 * 1024;
/// Charged for each text in addition to its bytes, so that a million empty texts are limited too.
const TEXT_COST_BYTES: usize = 8;

/// The remaining bytes.
pub struct Allowance {
    left: usize,
}

impl Default for Allowance {
    fn default() -> Self {
        Self::new()
    }
}

impl Allowance {
    /// A full allowance.
    pub const fn new() -> Self {
        Self { left: TEXT_TOTAL_BYTES_MAX }
    }

    /// Whether nothing more can be copied.
    pub const fn is_used_up(&self) -> bool {
        self.left == 0
    }

    /// Charges bytes that are copied in any case.
    pub const fn charge(&mut self, size_bytes: usize) {
        self.left = self.left.saturating_sub(size_bytes);
    }

    /// Raises the allowance to its minimum for parts, so that a message to thousands of recipients still shows its
    /// attachments.
    pub fn reserve_for_parts(&mut self) {
        self.left = self.left.max(PARTS_BYTES_MIN);
    }

    /// The text, trimmed and unfolded, cut to the allowance.
    pub fn text(&mut self, raw: &[u8]) -> Vec<u8> {
        self.grant(unfold(&raw[..raw.len().min(2 * TEXT_SIZE_BYTES_MAX)]))
    }

    /// The unchanged text, cut to the allowance.
    pub fn grant(&mut self, mut text: Vec<u8>) -> Vec<u8> {
        text.truncate(TEXT_SIZE_BYTES_MAX.min(self.left));
        self.charge(text.len() + TEXT_COST_BYTES);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_cut_at_the_end_of_the_allowance() {
        let mut allowance = Allowance::new();
        assert_eq!(allowance.text(&vec![b'x'; 1 << 20]).len(), TEXT_SIZE_BYTES_MAX);
        let total: usize = (0..100).map(|_| allowance.grant(vec![b'x'; 1 << 14]).len()).sum();
        assert!(total < TEXT_TOTAL_BYTES_MAX && allowance.is_used_up(), "{total}");
        allowance.reserve_for_parts();
        assert_eq!(allowance.left, PARTS_BYTES_MIN);
    }
}
