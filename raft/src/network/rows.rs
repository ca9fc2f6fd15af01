//! Separates compressed content from log rows that are sent between sites.
//!
//! Message content is compressed before it enters an entry, and compressing it again with the stream would only cost
//! time. So the zstd frames in a row are taken out of it and sent next to it. Content that the receiver itself
//! forwarded is not sent at all: a digest replaces it. Bytes that only look like a zstd frame are treated the same way;
//! the receiver restores them like all others.
//!
//! The format of a row without its content: a length, that many bytes of the row; then for each content one tag byte
//! and again a length and bytes of the row. Lengths are encoded seven bits a byte, low ones first. Tag 0 is the next
//! content sent next to the row, tag 1 is followed by a digest.

use bytes::Bytes;
use securanet_blob::frame;
use securanet_wire::{WireError, replication::MESSAGE_BYTES_MAX};

use super::forwarded::Digest;

const BESIDE: u8 = 0;
const NAMED: u8 = 1;

/// Splits a row. Its content is appended to `beside`, except for content for which `has` returns a digest.
pub(crate) fn split_row(row: &Bytes, beside: &mut Vec<Bytes>, has: impl Fn(&[u8]) -> Option<Digest>) -> Bytes {
    let mut form = Vec::with_capacity(512);
    let mut from = 0;
    while let Some(found) = frame::find(&row[from..]) {
        let content = row.slice(from + found.start..from + found.end);
        put(&mut form, &row[from..from + found.start]);
        from += found.end;
        if let Some(digest) = has(&content) {
            form.push(NAMED);
            form.extend_from_slice(&digest);
        } else {
            form.push(BESIDE);
            beside.push(content);
        }
    }
    put(&mut form, &row[from..]);
    form.into()
}

fn put(form: &mut Vec<u8>, bytes: &[u8]) {
    let mut length = bytes.len();
    while length >= 0x80 {
        form.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    form.push(length as u8);
    form.extend_from_slice(bytes);
}

/// Why a row cannot be restored.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum UnpackError {
    /// The row or the frame around it is damaged.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// A digest names content that is not stored here.
    #[error("entry refers to forwarded content that is no longer stored")]
    Forgotten,
    /// There is not enough memory.
    #[error("not enough memory to decompress the frame")]
    Memory,
}

/// Restores a row from its split form, the content sent `beside` it, and the content `kept` here under a digest.
///
/// # Errors
/// [`UnpackError`].
pub(crate) fn join_row(
    form: &[u8],
    beside: &mut impl Iterator<Item = Bytes>,
    kept: impl Fn(&Digest) -> Option<Bytes>,
) -> Result<Bytes, UnpackError> {
    let damaged = || UnpackError::Wire(WireError::Field("entries: invalid encoding of a row"));
    let mut rest = form;
    let mut row = Vec::with_capacity(4096);
    loop {
        row.extend_from_slice(take(&mut rest).ok_or_else(damaged)?);
        let Some((what, behind)) = rest.split_first() else { return Ok(row.into()) };
        rest = behind;
        let content = match *what {
            BESIDE => beside.next().ok_or_else(damaged)?,
            NAMED => {
                let (digest, behind) = rest.split_first_chunk().ok_or_else(damaged)?;
                rest = behind;
                kept(digest).ok_or(UnpackError::Forgotten)?
            }
            _ => return Err(damaged()),
        };
        row.extend_from_slice(&content);
        if row.len() > MESSAGE_BYTES_MAX {
            return Err(damaged());
        }
    }
}

fn take<'p>(pieces: &mut &'p [u8]) -> Option<&'p [u8]> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let (&byte, rest) = pieces.split_first()?;
        *pieces = rest;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            let (piece, rest) = pieces.split_at_checked(length)?;
            *pieces = rest;
            return Some(piece);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::{super::forwarded::digest, *};

    fn sealed(number: usize) -> Bytes {
        let text: String = (0..400).map(|word| format!("word{} ", (word * word + number) % 97)).collect();
        frame::compress(text.as_bytes()).unwrap().into()
    }

    fn sent(row: &Bytes) -> (Bytes, Vec<Bytes>) {
        let mut beside = Vec::new();
        (split_row(row, &mut beside, |_| None), beside)
    }

    fn join_row(form: &[u8], beside: &[Bytes]) -> Result<Bytes, UnpackError> {
        super::join_row(form, &mut beside.iter().cloned(), |_| None)
    }

    #[test]
    fn split_row_is_restored_with_its_content() {
        let [one, other] = [1, 2].map(sealed);
        let cut = one.slice(..one.len() - 1);
        let large = vec![b'x'; 5000];
        for (row, contents) in [
            ([&b"before"[..], &one, b"between", &other, b"behind"].concat(), 2),
            ([&one[..], &other].concat(), 2),
            (one.to_vec(), 1),
            (b"a row".to_vec(), 0),
            (large, 0),
            (Vec::new(), 0),
            ([&b"\x28\xb5\x2f\xfd"[..], &cut].concat(), 0),
        ] {
            let row = Bytes::from(row);
            let (form, beside) = sent(&row);
            assert_eq!(beside.len(), contents);
            assert!(form.len() + beside.iter().map(Bytes::len).sum::<usize>() <= row.len() + 2 + 2 * contents);
            assert_eq!(join_row(&form, &beside).as_ref(), Ok(&row));
            for end in 0..form.len().min(100) {
                assert_ne!(join_row(&form[..end], &beside).as_ref(), Ok(&row), "{end}");
            }
        }
    }

    #[test]
    fn digest_replaces_known_content_and_is_refused_when_unknown() {
        let [mine, theirs] = [1, 2].map(sealed);
        let row = Bytes::from([&b"before"[..], &mine, b"between", &theirs, b"behind"].concat());
        let known = digest(&mine);
        let mut beside = Vec::new();
        let form = split_row(&row, &mut beside, |content| Some(digest(content)).filter(|digest| *digest == known));
        assert_eq!((form.len(), &beside), (6 + 7 + 6 + 3 + 2 + 16, &vec![theirs]));
        let with = |kept: Option<Bytes>| {
            super::join_row(&form, &mut beside.iter().cloned(), |digest| kept.clone().filter(|_| *digest == known))
        };
        assert_eq!(with(Some(mine)), Ok(row));
        assert_eq!(with(None), Err(UnpackError::Forgotten));
    }

    #[test]
    fn damaged_row_is_refused() {
        let (form, beside) = sent(&Bytes::from([&b"before"[..], &sealed(1), b"behind"].concat()));
        let is_damaged = |form: &[u8], beside: &[Bytes]| {
            assert!(matches!(join_row(form, beside), Err(UnpackError::Wire(WireError::Field(_)))), "{form:?}");
        };
        is_damaged(&form, &[]);
        is_damaged(&[], &beside);
        is_damaged(&form[..form.len() - 1], &beside);
        // Neither tag.
        is_damaged(&[0, 2, 0], &beside);
        // Half a digest.
        is_damaged(&[0, 1, 9, 9, 9], &beside);
        let much = vec![Bytes::from(vec![0; MESSAGE_BYTES_MAX / 2]); 3];
        is_damaged(&[0, 0, 0, 0, 0, 0, 0], &much);
    }
}
