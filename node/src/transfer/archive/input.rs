//! Reads the members of a tar archive, which may be compressed with gzip.
//!
//! The `tar` crate takes the end of the input for the end of an archive, and reads extended headers of any size.
//! [`Guard`] makes both an error.

use std::{
    cell::Cell,
    fs::File,
    io::{self, BufRead, BufReader, Cursor, Read},
    path::Path,
    rc::Rc,
};

use anyhow::{anyhow, bail, ensure};
use flate2::bufread::GzDecoder;
use securanet_gateway::mail::visible::visible;
use tar::{Archive, Entry, EntryType, Header};

const BLOCK_BYTES: usize = 512;
/// All headers of one member, with its long names and extended attributes.
const HEADERS_BYTES_MAX: u64 = 1 << 20;
const GZIP: &[u8] = b"\x1f\x8b";
const MBOX: &[u8] = b"From ";
/// How other inputs begin, what they are, and what to do.
const OTHER_FORMATS: [(&[u8], &str); 7] = [
    (b"\x28\xb5\x2f\xfd", "is compressed with zstd: pipe it through `zstd -dc`"),
    (b"\xfd7zXZ", "is compressed with xz: pipe it through `xz -dc`"),
    (b"BZh", "is compressed with bzip2: pipe it through `bzip2 -dc`"),
    (b"PK\x03\x04", "is a zip file: unpack it, and import the folder or a tar archive of it"),
    (GZIP, "is compressed twice: pipe it through `gzip -dc`"),
    (MBOX, "is an mbox file: give the path of the uncompressed file"),
    (b"\xff\xfe", "was converted to UTF-16, as `>` of Windows PowerShell does: export it again in another shell"),
];

/// Whether a regular file is to be read as an archive, rather than as an mbox file.
pub(crate) fn is_archive(path: &Path) -> io::Result<bool> {
    let begin = first_block(&mut File::open(path)?)?;
    // `Input::open` says what to do with the formats that it does not read.
    Ok(is_header(&begin) || OTHER_FORMATS.iter().any(|(magic, _)| *magic != MBOX && begin.starts_with(magic)))
}

fn first_block(input: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut begin = Vec::new();
    input.take(BLOCK_BYTES as u64).read_to_end(&mut begin)?;
    Ok(begin)
}

fn is_header(block: &[u8]) -> bool {
    if block.len() != BLOCK_BYTES {
        return false;
    }
    let header = Header::from_byte_slice(block);
    let mut computed = header.clone();
    computed.set_cksum();
    header.cksum().is_ok_and(|sum| computed.cksum().ok() == Some(sum))
}

fn failure(error: io::Error) -> anyhow::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        anyhow!("the archive is cut off: repeat the command with the whole archive; no message is stored twice")
    } else {
        anyhow!("the archive is damaged: {}", visible(&error.to_string()))
    }
}

/// Decompresses all parts of a gzip stream, and skips the zeros with which bsdtar fills its last block in a pipe.
struct Gzip(GzDecoder<Box<dyn BufRead>>);

impl Read for Gzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.0.read(buffer)?;
            if read > 0 || buffer.is_empty() || !skip_zeros(self.0.get_mut())? {
                return Ok(read);
            }
            let empty: Box<dyn BufRead> = Box::new(io::empty());
            let rest = std::mem::replace(self.0.get_mut(), empty);
            self.0 = GzDecoder::new(rest);
        }
    }
}

/// Returns whether another byte follows the zeros.
fn skip_zeros(bytes: &mut impl BufRead) -> io::Result<bool> {
    loop {
        let next = bytes.fill_buf()?.first().copied();
        if next != Some(0) {
            return Ok(next.is_some());
        }
        bytes.consume(1);
    }
}

/// The bytes of an archive, which may not end, nor go beyond the limit.
struct Guard {
    bytes: Box<dyn Read>,
    position: u64,
    limit: Rc<Cell<u64>>,
}

impl Read for Guard {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position > self.limit.get() {
            return Err(io::Error::other("the headers of a member are larger than 1 MiB"));
        }
        match self.bytes.read(buffer)? {
            0 if !buffer.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
            read => {
                self.position += read as u64;
                Ok(read)
            }
        }
    }
}

/// An open archive.
pub(super) struct Input {
    archive: Archive<Guard>,
    limit: Rc<Cell<u64>>,
}

impl Input {
    /// Recognises the format.
    pub(super) fn open(mut bytes: Box<dyn Read>) -> anyhow::Result<Self> {
        let mut begin = first_block(&mut bytes)?;
        if begin.starts_with(GZIP) && !is_header(&begin) {
            let compressed: Box<dyn BufRead> = Box::new(BufReader::new(Cursor::new(begin).chain(bytes)));
            bytes = Box::new(Gzip(GzDecoder::new(compressed)));
            begin = first_block(&mut bytes).map_err(failure)?;
        }
        ensure!(!begin.is_empty(), "the input is empty; kubectl and docker pass it on only with -i");
        if !is_header(&begin) && begin.iter().any(|byte| *byte != 0) {
            match OTHER_FORMATS.iter().find(|(magic, _)| begin.starts_with(magic)) {
                Some((_, cause)) => bail!("the input {cause}"),
                None => bail!("the input is not a tar archive, or is cut off in its first header"),
            }
        }
        let limit = Rc::new(Cell::new(HEADERS_BYTES_MAX));
        let bytes = Box::new(BufReader::with_capacity(1 << 16, Cursor::new(begin).chain(bytes)));
        Ok(Self { archive: Archive::new(Guard { bytes, position: 0, limit: Rc::clone(&limit) }), limit })
    }

    /// The members in their order. After the last one, [`Self::finish`] must be called.
    pub(super) fn members(&mut self) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Member<'_>>>> {
        let limit = Rc::clone(&self.limit);
        Ok(self.archive.entries()?.filter_map(move |entry| {
            let member = entry.and_then(|entry| {
                limit.set(entry.raw_file_position().saturating_add(entry.size()).saturating_add(HEADERS_BYTES_MAX));
                if entry.header().entry_type().is_pax_global_extensions() {
                    Ok(None)
                } else {
                    Member::of(entry).map(Some)
                }
            });
            member.map_err(failure).transpose()
        }))
    }

    /// Checks the end: a second block of zeros, nothing after it but zeros, and the checksum of gzip.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        let mut bytes = self.archive.into_inner().bytes;
        let mut block = vec![0; BLOCK_BYTES];
        bytes.read_exact(&mut block).map_err(failure)?;
        while !block.is_empty() {
            ensure!(
                block.iter().all(|byte| *byte == 0),
                "more data follows the end of the archive, and was not imported: import one archive at a time"
            );
            block = first_block(&mut bytes).map_err(failure)?;
        }
        Ok(())
    }
}

/// What a member is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Directory,
    File,
    /// Has the content of the earlier member with this path.
    HardLink(Vec<u8>),
    /// A file with holes in the pax format, whose member has only the rest.
    Sparse,
    /// A symbolic link, a device or the like.
    Special,
}

/// A member of an archive.
pub(super) struct Member<'a> {
    pub(super) path: Vec<u8>,
    pub(super) kind: Kind,
    pub(super) modified_unix_millis: u64,
    entry: Entry<'a, Guard>,
}

impl<'a> Member<'a> {
    fn of(mut entry: Entry<'a, Guard>) -> io::Result<Self> {
        let mut path = entry.path_bytes().into_owned();
        let mut kind = match entry.header().entry_type() {
            EntryType::Directory => Kind::Directory,
            // The oldest format has no type for directories.
            EntryType::Regular if path.ends_with(b"/") => Kind::Directory,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => Kind::File,
            EntryType::Link => Kind::HardLink(entry.link_name_bytes().unwrap_or_default().into_owned()),
            // A directory in an incremental archive of GNU tar.
            other if other.as_byte() == b'D' => Kind::Directory,
            _ => Kind::Special,
        };
        // GNU tar writes a time before 1970 as a negative number. The import of a folder takes 1970 for it too.
        let seconds = i64::try_from(entry.header().mtime()?).map_or(0, i64::unsigned_abs);
        let mut modified_unix_millis = seconds.saturating_mul(1000);
        // Of an extended header that has no member, `pax_extensions` would read the content.
        let extensions = if kind == Kind::Special { None } else { entry.pax_extensions()? };
        // The crate cannot read attributes with binary values; they say nothing about the time.
        for extension in extensions.into_iter().flatten().flatten() {
            if extension.key_bytes() == b"mtime" {
                let time = extension.value().ok().and_then(unix_millis);
                modified_unix_millis = time.ok_or_else(|| io::Error::other("a member has an invalid time"))?;
            }
            if extension.key_bytes().starts_with(b"GNU.sparse.") {
                kind = Kind::Sparse;
            }
            // The header of such a file has an invented path.
            if extension.key_bytes() == b"GNU.sparse.name" {
                path = extension.value_bytes().to_vec();
            }
        }
        Ok(Self { path, kind, modified_unix_millis, entry })
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.entry.size()
    }

    /// Reads the content; the caller has checked its size.
    pub(super) fn read(&mut self) -> anyhow::Result<Vec<u8>> {
        let mut content = Vec::new();
        self.entry.read_to_end(&mut content).map_err(failure)?;
        Ok(content)
    }
}

/// A time of an extended header: seconds, perhaps with a sign and a fraction.
fn unix_millis(text: &str) -> Option<u64> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let seconds: i64 = seconds.parse().ok()?;
    let millis: u64 = format!("{fraction:0<3.3}").parse().ok()?;
    Some(if text.starts_with('-') { 0 } else { seconds.unsigned_abs().saturating_mul(1000).saturating_add(millis) })
}
