//! Finds the attachments in Outlook's `.msg` files (MS-OXMSG), and reads the properties that TNEF has too.
//!
//! Such a file is a compound file (MS-CFB): a small file system, which cannot be read as a stream. So it is held in
//! memory, within limits. Older office documents are compound files too, and are held as well; they have no storage
//! for an attachment, so the limits do not refuse them.

use std::sync::atomic::{AtomicUsize, Ordering};

use securanet_text::charset::Charset;

use super::{
    Found,
    file::{Content, Expectation, File},
    label::{Declared, Label},
};

/// The id of the property with an attachment's data.
pub(super) const DATA: u16 = 0x3701;
/// Types of properties.
pub(super) const OBJECT: u16 = 0x0d;
pub(super) const UNICODE: u16 = 0x1f;
pub(super) const NAME_BYTES_MAX: usize = 16 * 1024;

const FILE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// For the compound files of all messages that are being received.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;
static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);

const ENTRY_BYTES: usize = 128;
const MINI_SECTOR_BYTES: usize = 64;
/// Shorter streams are stored in mini sectors.
const MINI_STREAM_CUTOFF_BYTES: usize = 4096;
/// Numbers from here on mark the end of a chain, a free sector or no entry.
const FIRST_MARK: usize = 0xffff_fffb;
const ATTACHMENT_STORAGE: &str = "__attach_version1.0_";
const PROPERTY_STREAM: &str = "__substg1.0_";

/// A property that names an attachment.
#[derive(Clone, Copy)]
pub(super) enum NameProperty {
    Short,
    Long,
    Display,
}

impl NameProperty {
    pub(super) const fn of(id: u16) -> Option<Self> {
        match id {
            0x3703 | 0x3704 | 0x370c => Some(Self::Short),
            0x3707 => Some(Self::Long),
            0x3001 => Some(Self::Display),
            _ => None,
        }
    }
}

/// The properties of one attachment so far.
pub(super) struct Attachment {
    label: Label,
    display: Label,
    contents: Vec<Content>,
    is_embedded: bool,
}

impl Attachment {
    pub(super) fn new() -> Self {
        Self { label: Label::of_data(), display: Label::of_data(), contents: Vec::new(), is_embedded: false }
    }

    pub(super) fn add_name(&mut self, property: NameProperty, is_unicode: bool, bytes: &[u8], found: &mut Found) {
        if bytes.len() > NAME_BYTES_MAX {
            return found.not_checked("a file name is too long");
        }
        let name = if is_unicode { utf16(bytes) } else { Charset::from_label(b"windows-1252").decode(bytes) };
        let name = name.trim_end_matches('\0');
        match property {
            NameProperty::Short => self.label.add_short_name(name),
            NameProperty::Long => self.label.add_name(name),
            NameProperty::Display => self.display.add_name(name),
        }
    }

    pub(super) fn add_content(&mut self, content: Content) {
        if !self.contents.contains(&content) {
            self.contents.push(content);
        }
    }

    /// Notes that the attachment is a message or an object, whose names are its subject.
    pub(super) const fn mark_embedded(&mut self) {
        self.is_embedded = true;
    }

    pub(super) fn judge(mut self, found: &mut Found) {
        let is_no_file = |content: &Content| matches!(content, Content::Unknown | Content::Text { has_words: false });
        if self.is_embedded && self.contents.iter().all(is_no_file) {
            self.label.declare(Declared::Message);
            return self.label.judge(Content::Header, found);
        }
        if self.contents.is_empty() {
            self.contents.push(Content::Unknown);
        }
        let label = if self.label.takes_name_from_title() { &self.display } else { &self.label };
        self.contents.iter().for_each(|&content| label.judge(content, found));
    }
}

fn utf16(bytes: &[u8]) -> String {
    String::from_utf16_lossy(
        &bytes.chunks_exact(2).map(|pair| u16::from_le_bytes([pair[0], pair[1]])).collect::<Vec<_>>(),
    )
}

/// Whether the name in a directory entry begins with this text, in any case.
fn is_named(entry: &[u8], start: &str) -> bool {
    entry.chunks_exact(2).zip(start.bytes()).all(|(pair, byte)| pair[0].eq_ignore_ascii_case(&byte) && pair[1] == 0)
}

/// A compound file that is being received.
#[derive(Default)]
pub(super) struct Compound {
    /// Counted in [`HELD_BYTES`].
    bytes: Vec<u8>,
    /// Why it is no longer held.
    exceeded: Option<&'static str>,
    /// The incomplete block at the end; directory entries are aligned to their size.
    block: Vec<u8>,
    has_attachment: bool,
}

impl Compound {
    pub(super) const SIGNATURE: &[u8] = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.block.extend_from_slice(bytes);
        self.has_attachment |= self.block.chunks_exact(ENTRY_BYTES).any(|entry| is_named(entry, ATTACHMENT_STORAGE));
        self.block.drain(..self.block.len() / ENTRY_BYTES * ENTRY_BYTES);
        if self.exceeded.is_some() {
            return;
        }
        self.bytes.extend_from_slice(bytes);
        let held = HELD_BYTES.fetch_add(bytes.len(), Ordering::Relaxed) + bytes.len();
        if self.bytes.len() > FILE_BYTES_MAX {
            self.exceeded = Some("an Outlook message is too large");
            self.release();
        } else if held > HELD_BYTES_MAX {
            self.exceeded = Some("no memory is free for an Outlook message");
            self.release();
        }
    }

    pub(super) fn finish(self, found: &mut Found) {
        if let Some(reason) = self.exceeded.filter(|_| self.has_attachment) {
            found.not_checked(reason);
        } else if self.has_attachment && Volume::open(&self.bytes).and_then(|volume| volume.search(found)).is_none() {
            found.not_checked("an Outlook message is damaged");
        }
    }

    fn release(&mut self) {
        HELD_BYTES.fetch_sub(std::mem::take(&mut self.bytes).len(), Ordering::Relaxed);
    }
}

impl Drop for Compound {
    fn drop(&mut self) {
        self.release();
    }
}

fn number(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

/// Sectors with the table that chains them. In all its functions, `None` means that the file is damaged.
struct Sectors<'a> {
    sectors: Vec<&'a [u8]>,
    table: Vec<usize>,
    /// A sector belongs to one chain, so that no byte is read twice.
    is_used: Vec<bool>,
}

impl<'a> Sectors<'a> {
    fn new(sectors: Vec<&'a [u8]>) -> Self {
        Self { is_used: vec![false; sectors.len()], sectors, table: Vec::new() }
    }

    fn take(&mut self, index: usize) -> Option<&'a [u8]> {
        (!std::mem::replace(self.is_used.get_mut(index)?, true)).then(|| self.sectors[index])
    }

    fn extend_table(&mut self, sector: &[u8]) {
        self.table.extend((0..sector.len()).step_by(4).map_while(|at| number(sector, at)));
    }

    /// The sectors from `next` on, up to the end of their chain or to this size.
    fn chain(&mut self, mut next: usize, mut bytes_max: usize) -> Option<Vec<&'a [u8]>> {
        let mut chain = Vec::new();
        while next < FIRST_MARK && bytes_max > 0 {
            let sector = self.take(next)?;
            chain.push(&sector[..sector.len().min(bytes_max)]);
            bytes_max = bytes_max.saturating_sub(sector.len());
            next = *self.table.get(next)?;
        }
        Some(chain)
    }
}

/// The file system in a compound file. In all its functions, `None` means that the file is damaged.
struct Volume<'a> {
    large: Sectors<'a>,
    mini: Sectors<'a>,
    entries: Vec<&'a [u8]>,
    is_visited: Vec<bool>,
}

impl<'a> Volume<'a> {
    fn open(file: &'a [u8]) -> Option<Self> {
        let sector_bytes = match file.get(30)? {
            9 => 512,
            12 => 4096,
            _ => return None,
        };
        let mut large = Sectors::new(file.chunks(sector_bytes).skip(1).collect());
        // The list of the table's sectors begins in the header, and goes on in a chain of its own.
        let mut list = file.get(76..512)?.to_vec();
        let mut next = number(file, 68)?;
        for _ in 0..number(file, 72)? {
            let (more, link) = large.take(next)?.split_last_chunk::<4>()?;
            list.extend_from_slice(more);
            next = number(link, 0)?;
        }
        for index in 0..number(file, 44)? {
            let sector = large.take(number(&list, index * 4)?)?;
            large.extend_table(sector);
        }
        let directory = large.chain(number(file, 48)?, usize::MAX)?;
        let entries: Vec<_> = directory.into_iter().flat_map(|sector| sector.chunks_exact(ENTRY_BYTES)).collect();
        let root = entries.first()?;
        let mini_stream = large.chain(number(root, 116)?, number(root, 120)?)?;
        let mut mini =
            Sectors::new(mini_stream.into_iter().flat_map(|sector| sector.chunks(MINI_SECTOR_BYTES)).collect());
        large.chain(number(file, 60)?, usize::MAX)?.into_iter().for_each(|sector| mini.extend_table(sector));
        Some(Self { large, mini, is_visited: vec![false; entries.len()], entries })
    }

    /// Judges all attachments, including those of embedded messages.
    fn search(mut self, found: &mut Found) -> Option<()> {
        for storage in self.entries.clone().into_iter().filter(|entry| is_named(entry, ATTACHMENT_STORAGE)) {
            let mut attachment = Attachment::new();
            // The entries of a storage form a binary tree.
            let mut waiting = vec![number(storage, 76)?];
            while let Some(index) = waiting.pop() {
                if index >= FIRST_MARK {
                    continue;
                }
                if std::mem::replace(self.is_visited.get_mut(index)?, true) {
                    return None;
                }
                let entry = self.entries[index];
                waiting.extend([number(entry, 68)?, number(entry, 72)?]);
                if is_named(entry, PROPERTY_STREAM) {
                    self.read_property(entry, &mut attachment, found)?;
                }
            }
            attachment.judge(found);
        }
        Some(())
    }

    /// The name of the entry ends with the property's id and type, in hexadecimal.
    fn read_property(&mut self, entry: &[u8], attachment: &mut Attachment, found: &mut Found) -> Option<()> {
        let hexadecimal = |at: usize| u16::from_str_radix(&utf16(&entry[2 * at..2 * at + 8]), 16).ok();
        let id = hexadecimal(PROPERTY_STREAM.len())?;
        let kind = hexadecimal(PROPERTY_STREAM.len() + 4)?;
        if let Some(property) = NameProperty::of(id) {
            attachment.add_name(property, kind == UNICODE, &self.stream(entry)?.concat(), found);
        } else if id == DATA && kind == OBJECT {
            attachment.mark_embedded();
        } else if id == DATA {
            let stream = self.stream(entry)?;
            if let Some(mut file) = File::open(Expectation::Any, found) {
                stream.into_iter().for_each(|sector| file.push(sector, found));
                attachment.add_content(file.finish(found));
            }
        }
        Some(())
    }

    fn stream(&mut self, entry: &[u8]) -> Option<Vec<&'a [u8]>> {
        let size_bytes = number(entry, 120)?;
        let sectors = if size_bytes < MINI_STREAM_CUTOFF_BYTES { &mut self.mini } else { &mut self.large };
        sectors.chain(number(entry, 116)?, size_bytes)
    }
}
