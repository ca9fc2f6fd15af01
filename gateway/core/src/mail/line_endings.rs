//! Converts messages to the form in which they are stored and sent: each line ends with CRLF, and there is no NUL
//! (RFC 5322 2.3, RFC 9051 4.3.1).
//!
//! Old mail contains lines that end with CR or LF alone, and NUL bytes. Other programs disagree about their meaning, so
//! they are converted on receipt: a single CR or LF becomes CRLF, and a NUL becomes `?`.

use bytes::Bytes;

/// Converts a message that arrives in pieces.
#[derive(Clone, Debug, Default)]
pub struct LineEndings {
    /// The last byte was a CR. Its LF was added, unless it is the first byte of the next piece.
    after_cr: bool,
}

impl LineEndings {
    /// Converts the next piece. It is not copied if it stays as it is.
    #[must_use]
    pub fn convert(&mut self, piece: Bytes) -> Bytes {
        let Some(&last) = piece.last() else { return piece };
        let mut out = Vec::new();
        let mut copied = 0;
        for at in memchr::memchr3_iter(b'\r', b'\n', 0, &piece) {
            let replacement: &[u8] = match piece[at] {
                b'\r' if piece.get(at + 1) == Some(&b'\n') => continue,
                b'\n' if at > 0 && piece[at - 1] == b'\r' => continue,
                b'\n' if at == 0 && self.after_cr => b"",
                b'\r' | b'\n' => b"\r\n",
                _ => b"?",
            };
            out.extend_from_slice(&piece[copied..at]);
            out.extend_from_slice(replacement);
            copied = at + 1;
        }
        self.after_cr = last == b'\r';
        if copied == 0 {
            return piece;
        }
        out.extend_from_slice(&piece[copied..]);
        out.into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn converted(message: &[u8], piece_bytes: usize) -> Vec<u8> {
        let mut endings = LineEndings::default();
        message.chunks(piece_bytes).flat_map(|piece| endings.convert(Bytes::copy_from_slice(piece)).to_vec()).collect()
    }

    #[test]
    fn every_line_ends_with_crlf_and_nul_is_replaced() {
        for (message, expected) in [
            (&b"a\r\n\r\nb\r\n"[..], &b"a\r\n\r\nb\r\n"[..]),
            (b"a\nb\n", b"a\r\nb\r\n"),
            (b"a\rb\r", b"a\r\nb\r\n"),
            (b"a\r\r\nb", b"a\r\n\r\nb"),
            (b"a\n\r\n\rb", b"a\r\n\r\n\r\nb"),
            (b"\0a\0", b"?a?"),
            (b"", b""),
        ] {
            for piece_bytes in 1..=message.len().max(1) {
                assert_eq!(converted(message, piece_bytes), expected, "{message:?} in pieces of {piece_bytes}");
            }
        }
    }

    #[test]
    fn valid_piece_is_not_copied() {
        let piece = Bytes::from_static(b"Subject: x\r\n\r\nbody\r\n");
        assert_eq!(LineEndings::default().convert(piece.clone()).as_ptr(), piece.as_ptr());
    }

    proptest! {
        #[test]
        fn result_does_not_depend_on_pieces_and_is_stable(
            message in proptest::collection::vec(proptest::sample::select(&b"ab.\r\n\0"[..]), 0..40),
            piece_bytes in 1_usize..9,
        ) {
            let whole = converted(&message, 100);
            prop_assert_eq!(&converted(&message, piece_bytes), &whole);
            prop_assert_eq!(&converted(&whole, piece_bytes), &whole);
            prop_assert!(!whole.contains(&0));
        }
    }
}
