//! The bytes of an object: a header, and chunks that are compressed and encrypted one by one.
//!
//! ```text
//! object: "SNB" | version u8 | key id 8 | salt 32 | frame...
//! frame:  length u32 | AES-256-GCM of (kind u8 | codec u8 | size u32 | data) | tag 16
//! ```
//! Numbers are big-endian. The key is derived from the backup key and the salt, the nonce is the frame's offset, and the
//! associated data is the object's name. So a frame is valid only at its own place.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use bytes::Bytes;

use super::names::hex;
use crate::{
    BackupError, BackupKey,
    key::{ID_BYTES, random},
};

const MAGIC: [u8; 3] = *b"SNB";
const VERSION: u8 = 1;
/// How [`BackupError::Newer`] begins to describe another version in a header, which is not authenticated.
pub(crate) const OTHER_FORMAT: &str = "format";
const SALT_BYTES: usize = 32;
/// Bytes before the first frame.
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + 1 + ID_BYTES + SALT_BYTES;
const LENGTH_BYTES: usize = 4;
const PREFIX_BYTES: usize = 1 + 1 + 4;
const TAG_BYTES: usize = 16;
/// The content of a chunk: twice the largest log entry.
pub(crate) const CHUNK_BYTES_MAX: usize = 64 << 20;
/// No writer makes a larger object: a full pack and one more chunk.
pub(crate) const OBJECT_BYTES_MAX: u64 = 96 << 20;

/// What a chunk contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A manifest.
    Manifest = 1,
    /// A node of a tree, or the blobs of log entries.
    Rows = 2,
    /// Log entries.
    Log = 3,
    /// A part of a blob.
    Blob = 4,
}

/// The content of a chunk as it is stored.
#[derive(Clone, Copy)]
pub(crate) struct Content<'a> {
    pub(crate) kind: Kind,
    /// Whether `data` is a zstd frame.
    pub(crate) is_compressed: bool,
    /// The size without compression.
    pub(crate) size_bytes: usize,
    pub(crate) data: &'a [u8],
}

/// The key and the name of one object.
pub(crate) struct Cipher {
    name: String,
    key: LessSafeKey,
}

/// An object under construction.
pub(crate) struct Builder {
    cipher: Cipher,
    bytes: Vec<u8>,
}

impl Builder {
    /// Begins an object with a new salt.
    pub(crate) fn new(key: &BackupKey, name: String) -> Result<Self, BackupError> {
        let salt: [u8; SALT_BYTES] = random()?;
        let bytes = [&MAGIC[..], &[VERSION], &key.id_bytes(), &salt].concat();
        Ok(Self { cipher: Cipher::new(key, name, &salt)?, bytes })
    }

    /// Appends a chunk; returns the offset and the length of its frame.
    pub(crate) fn add(&mut self, content: Content<'_>) -> Result<(u32, u32), BackupError> {
        let offset = self.bytes.len();
        let length = PREFIX_BYTES + content.data.len() + TAG_BYTES;
        if content.size_bytes > CHUNK_BYTES_MAX || (offset + LENGTH_BYTES + length) as u64 > OBJECT_BYTES_MAX {
            return Err(BackupError::Local(format!("a chunk of {} bytes is too large", content.size_bytes)));
        }
        // All three fit after that check.
        let [offset_field, length_field, size_field] = [offset, length, content.size_bytes].map(|number| number as u32);
        self.bytes.reserve(LENGTH_BYTES + length);
        self.bytes.extend(length_field.to_be_bytes());
        self.bytes.extend([content.kind as u8, content.is_compressed.into()]);
        self.bytes.extend(size_field.to_be_bytes());
        self.bytes.extend_from_slice(content.data);
        let Cipher { name, key } = &self.cipher;
        let plain = &mut self.bytes[offset + LENGTH_BYTES..];
        let tag = key.seal_in_place_separate_tag(nonce(offset as u64), Aad::from(name), plain);
        self.bytes.extend_from_slice(tag.map_err(|_| BackupError::Local("encryption failed".to_owned()))?.as_ref());
        Ok((offset_field, length_field + LENGTH_BYTES as u32))
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Its name and its bytes.
    pub(crate) fn finish(self) -> (String, Bytes) {
        (self.cipher.name, self.bytes.into())
    }
}

fn nonce(offset: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&offset.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

impl Cipher {
    fn new(key: &BackupKey, name: String, salt: &[u8]) -> Result<Self, BackupError> {
        let key = UnboundKey::new(&AES_256_GCM, &*key.of_object(salt));
        Ok(Self { name, key: LessSafeKey::new(key.map_err(|_| BackupError::Local("AES is not available".into()))?) })
    }

    /// For the object that begins with these bytes.
    pub(crate) fn of(key: &BackupKey, name: &str, start: &[u8]) -> Result<Self, BackupError> {
        let header = start.get(..HEADER_BYTES).and_then(|header| header.strip_prefix(&MAGIC));
        let Some((&version, rest)) = header.and_then(<[u8]>::split_first) else {
            return Err(BackupError::damaged(name, "it is not an object of a backup"));
        };
        let (id, salt) = rest.split_at(ID_BYTES);
        if version != VERSION {
            return Err(BackupError::Newer { object: name.to_owned(), what: format!("{OTHER_FORMAT} {version}") });
        }
        if id != key.id_bytes() {
            return Err(BackupError::WrongKey { object: name.to_owned(), found: hex(id), own: key.id() });
        }
        Self::new(key, name.to_owned(), salt)
    }

    /// Authenticates the frame at this offset, and returns its plain bytes.
    fn decrypt(&self, offset: u64, frame: &[u8]) -> Result<Vec<u8>, BackupError> {
        let changed = || BackupError::damaged(&self.name, format!("the chunk at byte {offset} fails authentication"));
        let (length, sealed) = frame.split_first_chunk::<LENGTH_BYTES>().ok_or_else(changed)?;
        if u32::from_be_bytes(*length) as usize != sealed.len() {
            return Err(changed());
        }
        let mut plain = sealed.to_vec();
        let size =
            self.key.open_in_place(nonce(offset), Aad::from(&self.name), &mut plain).map_err(|_| changed())?.len();
        plain.truncate(size);
        Ok(plain)
    }

    /// The content of the frame at this offset.
    pub(crate) fn open(&self, kind: Kind, offset: u64, frame: &[u8]) -> Result<Vec<u8>, BackupError> {
        let invalid = |what| BackupError::damaged(&self.name, format!("the chunk at byte {offset} {what}"));
        expand(kind, &self.decrypt(offset, frame)?).map_err(invalid)
    }

    /// Authenticates all frames of the whole object.
    pub(crate) fn check(&self, object: &[u8]) -> Result<(), BackupError> {
        let mut offset = HEADER_BYTES;
        while let Some(rest) = object.get(offset..).filter(|rest| !rest.is_empty()) {
            let length = rest.first_chunk().map_or(0, |length| u32::from_be_bytes(*length) as usize);
            let frame = rest.get(..LENGTH_BYTES.saturating_add(length)).unwrap_or(rest);
            self.decrypt(offset as u64, frame)?;
            offset += frame.len();
        }
        Ok(())
    }
}

/// The content of a decrypted chunk; never allocates more than its stated size, which is bounded.
pub(crate) fn expand(kind: Kind, plain: &[u8]) -> Result<Vec<u8>, String> {
    let (&[found, codec, size @ ..], data) = plain.split_first_chunk::<PREFIX_BYTES>().ok_or("is too short")?;
    let size_bytes = u32::from_be_bytes(size) as usize;
    if found != kind as u8 {
        return Err(format!("is of kind {found} instead of {}", kind as u8));
    }
    if size_bytes > CHUNK_BYTES_MAX {
        return Err(format!("has {size_bytes} bytes, and at most {CHUNK_BYTES_MAX} are allowed"));
    }
    let content = match codec {
        0 => data.to_vec(),
        1 => zstd::bulk::decompress(data, size_bytes).map_err(|error| format!("cannot be decompressed: {error}"))?,
        _ => return Err(format!("has the unknown codec {codec}")),
    };
    if content.len() != size_bytes {
        return Err(format!("has {} bytes instead of {size_bytes}", content.len()));
    }
    Ok(content)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An object with the chunks "first" and "second", and the place of the second.
    pub(crate) fn sample(key: &BackupKey) -> (Bytes, usize) {
        let mut builder = Builder::new(key, "a/b".to_owned()).unwrap();
        let plain = Content { kind: Kind::Log, is_compressed: false, size_bytes: 5, data: b"first" };
        builder.add(plain).unwrap();
        let packed = zstd::bulk::compress(b"second", 1).unwrap();
        let (offset, _) = builder.add(Content { is_compressed: true, size_bytes: 6, data: &packed, ..plain }).unwrap();
        (builder.finish().1, offset as usize)
    }

    #[test]
    fn chunk_opens_only_at_its_place_under_its_name_and_key() {
        let key = BackupKey::generate().unwrap();
        let (object, at) = sample(&key);
        let open = |name, kind, offset| Cipher::of(&key, name, &object)?.open(kind, offset as u64, &object[at..]);
        assert_eq!(open("a/b", Kind::Log, at).unwrap(), b"second");
        for (name, kind, offset) in [("a/c", Kind::Log, at), ("a/b", Kind::Log, at + 1), ("a/b", Kind::Rows, at)] {
            assert!(matches!(open(name, kind, offset), Err(BackupError::Damaged { .. })));
        }
        let other = BackupKey::generate().unwrap();
        assert!(matches!(Cipher::of(&other, "a/b", &object), Err(BackupError::WrongKey { .. })));
    }

    #[test]
    fn every_changed_bit_is_detected() {
        let key = BackupKey::generate().unwrap();
        let (object, _) = sample(&key);
        let check = |object: &[u8]| Cipher::of(&key, "a/b", object)?.check(object);
        assert_eq!(check(&object), Ok(()));
        for bit in 0..8 * object.len() {
            let mut changed = object.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(check(&changed).unwrap_err().is_in_object(), "bit {bit}");
        }
    }

    #[test]
    fn chunk_that_expands_beyond_its_size_or_the_limit_is_refused() {
        let packed = zstd::bulk::compress(&[0; 100_000], 1).unwrap();
        let chunk = |size: u32| [&[Kind::Blob as u8, 1][..], &size.to_be_bytes(), &packed].concat();
        assert_eq!(expand(Kind::Blob, &chunk(100_000)).unwrap().len(), 100_000);
        assert!(expand(Kind::Blob, &chunk(1000)).unwrap_err().contains("cannot be decompressed"));
        assert!(expand(Kind::Blob, &chunk(u32::MAX)).unwrap_err().contains("at most"));
    }
}
