//! Contents of messages as the store accepts them, and their digests.

/// Number of changes to a message: the store accepts only CRLF line ends and no NUL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Substitutions {
    /// Bare CRs replaced by CRLF.
    pub(crate) bare_cr: u64,
    /// NULs replaced by `?`.
    pub(crate) nul: u64,
}

/// Converts line ends to CRLF, and replaces and counts bare CRs and NULs.
#[must_use]
pub(crate) fn to_crlf(message: &[u8]) -> (Vec<u8>, Substitutions) {
    let mut out = Vec::with_capacity(message.len() + message.len() / 32);
    let mut counted = Substitutions::default();
    let mut bytes = message.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\n' => out.extend(b"\r\n"),
            b'\r' => {
                if bytes.next_if_eq(&b'\n').is_none() {
                    counted.bare_cr += 1;
                }
                out.extend(b"\r\n");
            }
            0 => {
                counted.nul += 1;
                out.push(b'?');
            }
            other => out.push(other),
        }
    }
    (out, counted)
}

/// Whether a message has a bare LF and nothing else that the store refuses. IMAP clients can store such messages.
#[must_use]
pub(crate) fn has_only_bare_lf(message: &[u8]) -> bool {
    let mut bare_lf = false;
    let mut previous = 0;
    for &byte in message {
        match (previous, byte) {
            (b'\r', b'\n') => {}
            (b'\r', _) | (_, 0) => return false,
            (_, b'\n') => bare_lf = true,
            _ => {}
        }
        previous = byte;
    }
    bare_lf && previous != b'\r'
}

/// How the files begin that Dovecot compresses (gzip, zstd, xz, LZ4) or encrypts.
const PACKED: [&[u8]; 5] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"Dovecot-LZ4\r*", b"CRYPTED\x03\x07"];

/// Whether a file of a Maildir is compressed or encrypted.
#[must_use]
pub(super) fn is_packed(file: &[u8]) -> bool {
    // A header field may begin with the first three bytes of bzip2.
    let is_bzip2 = file.starts_with(b"BZh") && file.get(4..).is_some_and(|rest| rest.starts_with(b"1AY&SY"));
    is_bzip2 || PACKED.iter().any(|magic| file.starts_with(magic))
}

/// Identifies a content.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Digest([u8; 16]);

impl Digest {
    /// The digest of a stored message.
    #[must_use]
    pub(crate) fn of(content: &[u8]) -> Self {
        let mut short = [0; 16];
        short.copy_from_slice(&blake3::hash(content).as_bytes()[..16]);
        Self(short)
    }

    /// The digest's bytes.
    #[must_use]
    pub(crate) const fn bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_are_converted_and_substitutions_counted() {
        let (out, counted) = to_crlf(b"a\nb\r\nc\rd\0e\r");
        assert_eq!(out, b"a\r\nb\r\nc\r\nd?e\r\n");
        assert_eq!(counted, Substitutions { bare_cr: 2, nul: 1 });
    }

    #[test]
    fn compressed_and_encrypted_files_are_recognised() {
        for file in [&b"\x1f\x8b\x08"[..], b"BZh91AY&SY", b"Dovecot-LZ4\x0d\x2a\x9b\xc5", b"CRYPTED\x03\x07\x02"] {
            assert!(is_packed(file), "{file:?}");
        }
        for file in [&b""[..], b"Subject: a", b"BZh9: a", b"CRYPTED: no"] {
            assert!(!is_packed(file), "{file:?}");
        }
    }

    #[test]
    fn bare_lf_is_recognised_where_nothing_else_is_wrong() {
        for (message, expected) in [
            (&b"a\nb\r\n"[..], true),
            (b"a\r\nb\r\n", false),
            (b"", false),
            (b"a\n\0", false),
            (b"a\nb\rc", false),
            (b"a\nb\r", false),
        ] {
            assert_eq!(has_only_bare_lf(message), expected, "{message:?}");
        }
    }
}
