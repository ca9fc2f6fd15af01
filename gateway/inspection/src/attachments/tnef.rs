//! Finds the attachments in TNEF (`winmail.dat`, MS-OXTNEF), as a stream.
//!
//! TNEF is a list of attributes. An attachment has attributes for its short name and its data, and one with a list of
//! MAPI properties: its long name, and its data if it is a message or an object. Checksums are ignored, as mail programs
//! do.

use super::{
    Found,
    file::{Expectation, File},
    outlook::{Attachment, DATA, NAME_BYTES_MAX, NameProperty, OBJECT, UNICODE},
};

/// The signature and a key.
const PREFACE_BYTES: usize = 6;
/// Level, id, type and length.
const ATTRIBUTE_HEAD_BYTES: usize = 9;
const CHECKSUM_BYTES: usize = 2;
const GUID_BYTES: usize = 16;
/// Ids of attributes.
const ATTACH_DATA: u16 = 0x800f;
const ATTACH_TITLE: u16 = 0x8010;
const ATTACH_TRANSPORT_FILENAME: u16 = 0x9001;
const ATTACH_RENDERING: u16 = 0x9002;
const ATTACH_PROPERTIES: u16 = 0x9005;
/// In the type of a property.
const MULTIPLE: u16 = 0x1000;
const FIRST_NAMED_PROPERTY: u16 = 0x8000;
const DAMAGED: &str = "a TNEF part is damaged";

/// A TNEF stream that is being read.
pub(super) struct Tnef {
    head: Head,
    /// The attribute whose data is being read.
    attribute: Option<Value>,
    /// Whether that attribute has the level of a message or an attachment; otherwise it is padding after the stream.
    is_valid: bool,
    attachment: Attachment,
}

/// Skips bytes, then collects a few.
#[derive(Default)]
struct Head {
    skipped: usize,
    bytes: Vec<u8>,
}

/// Data of a known length.
struct Value {
    left: usize,
    sink: Sink,
}

enum Sink {
    Nothing,
    Name { property: NameProperty, is_unicode: bool, bytes: Vec<u8> },
    File(File),
    Properties(Box<Properties>),
}

/// The item that a list of properties continues with.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Item {
    #[default]
    PropertyCount,
    Tag,
    NameKind,
    NameLength,
    ValueCount,
    ValueLength,
    End,
}

/// A list of MAPI properties that is being read.
#[derive(Default)]
struct Properties {
    head: Head,
    next: Item,
    properties_left: u32,
    values_left: u32,
    id: u16,
    kind: u16,
    value: Option<Value>,
    padding: usize,
}

impl Head {
    /// Takes from `input`, and returns the bytes when they are complete.
    fn take<const N: usize>(&mut self, input: &mut &[u8]) -> Option<[u8; N]> {
        self.skipped -= take(input, self.skipped).len();
        self.bytes.extend_from_slice(take(input, N - self.bytes.len()));
        let complete = <[u8; N]>::try_from(self.bytes.as_slice()).ok()?;
        self.bytes.clear();
        Some(complete)
    }

    const fn skip(&mut self, bytes: usize) {
        self.skipped = self.skipped.saturating_add(bytes);
    }
}

fn take<'a>(input: &mut &'a [u8], bytes_max: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(bytes_max.min(input.len()));
    *input = rest;
    taken
}

impl Tnef {
    pub(super) const SIGNATURE: &[u8] = b"\x78\x9f\x3e\x22";

    pub(super) fn new() -> Self {
        let head = Head { skipped: PREFACE_BYTES, bytes: Vec::new() };
        Self { head, attribute: None, is_valid: true, attachment: Attachment::new() }
    }

    pub(super) fn push(&mut self, mut input: &[u8], found: &mut Found) {
        while !input.is_empty() {
            if self.attribute.is_none() {
                let Some(head) = self.head.take::<ATTRIBUTE_HEAD_BYTES>(&mut input) else { return };
                self.begin_attribute(head, found);
            }
            if Value::read(&mut self.attribute, &mut input, &mut self.attachment, found) {
                self.head.skip(CHECKSUM_BYTES);
            }
        }
    }

    pub(super) fn finish(mut self, found: &mut Found) {
        if let Some(attribute) = self.attribute {
            if self.is_valid {
                found.not_checked(DAMAGED);
            }
            attribute.finish(&mut self.attachment, found);
        }
        self.attachment.judge(found);
    }

    fn begin_attribute(&mut self, head: [u8; ATTRIBUTE_HEAD_BYTES], found: &mut Found) {
        let [level, id_low, id_high, _, _, length @ ..] = head;
        self.is_valid = matches!(level, 1 | 2);
        let sink = match u16::from_le_bytes([id_low, id_high]) {
            ATTACH_RENDERING => {
                std::mem::replace(&mut self.attachment, Attachment::new()).judge(found);
                Sink::Nothing
            }
            ATTACH_TITLE | ATTACH_TRANSPORT_FILENAME => {
                Sink::Name { property: NameProperty::Short, is_unicode: false, bytes: Vec::new() }
            }
            ATTACH_DATA => Sink::file(found),
            ATTACH_PROPERTIES => Sink::Properties(Box::default()),
            _ => Sink::Nothing,
        };
        self.attribute = Some(Value { left: u32::from_le_bytes(length) as usize, sink });
    }
}

impl Sink {
    fn file(found: &mut Found) -> Self {
        File::open(Expectation::Any, found).map_or(Self::Nothing, Self::File)
    }
}

impl Value {
    /// Reads from `input` into the open value; returns whether that has ended it.
    fn read(open: &mut Option<Self>, input: &mut &[u8], attachment: &mut Attachment, found: &mut Found) -> bool {
        let Some(value) = open else { return false };
        let data = take(input, value.left);
        value.left -= data.len();
        match &mut value.sink {
            Sink::Nothing => {}
            Sink::Name { bytes, .. } => bytes.extend(data.iter().take(NAME_BYTES_MAX + 1 - bytes.len())),
            Sink::File(file) => file.push(data, found),
            Sink::Properties(properties) => properties.push(data, attachment, found),
        }
        let Some(complete) = open.take_if(|value| value.left == 0) else { return false };
        complete.finish(attachment, found);
        true
    }

    fn finish(self, attachment: &mut Attachment, found: &mut Found) {
        match self.sink {
            Sink::Nothing => {}
            Sink::Name { property, is_unicode, bytes } => attachment.add_name(property, is_unicode, &bytes, found),
            Sink::File(file) => attachment.add_content(file.finish(found)),
            Sink::Properties(properties) => {
                if properties.next != Item::End || properties.value.is_some() {
                    found.not_checked(DAMAGED);
                }
                properties.value.into_iter().for_each(|value| value.finish(attachment, found));
            }
        }
    }
}

impl Properties {
    fn push(&mut self, mut input: &[u8], attachment: &mut Attachment, found: &mut Found) {
        while !input.is_empty() {
            if self.value.is_none() {
                let Some(word) = self.head.take::<4>(&mut input) else { return };
                self.next = self.read(u32::from_le_bytes(word), attachment, found);
            }
            if self.value.is_some() {
                self.head.skipped -= take(&mut input, self.head.skipped).len();
            }
            if Value::read(&mut self.value, &mut input, attachment, found) {
                self.head.skip(self.padding);
            }
        }
    }

    /// Reads one item, and returns the next.
    fn read(&mut self, word: u32, attachment: &mut Attachment, found: &mut Found) -> Item {
        match self.next {
            Item::PropertyCount => {
                self.properties_left = word;
                self.next_property()
            }
            Item::Tag => {
                self.id = (word >> 16) as u16;
                self.kind = word as u16;
                if self.id < FIRST_NAMED_PROPERTY {
                    return self.begin_values(found);
                }
                self.head.skip(GUID_BYTES);
                Item::NameKind
            }
            Item::NameKind if word == 0 => {
                self.head.skip(4);
                self.begin_values(found)
            }
            Item::NameKind => Item::NameLength,
            Item::NameLength => {
                self.head.skip((word as usize).next_multiple_of(4));
                self.begin_values(found)
            }
            Item::ValueCount => self.count_values(word, found),
            Item::ValueLength => {
                self.begin_value(word as usize, attachment, found);
                self.next_value()
            }
            Item::End => Item::End,
        }
    }

    fn begin_values(&mut self, found: &mut Found) -> Item {
        if self.kind & MULTIPLE != 0 || self.has_lengths() { Item::ValueCount } else { self.count_values(1, found) }
    }

    /// Whether the type is a string, bytes or an object.
    const fn has_lengths(&self) -> bool {
        matches!(self.kind & !MULTIPLE, 0x1e | UNICODE | 0x102 | OBJECT)
    }

    fn count_values(&mut self, count: u32, found: &mut Found) -> Item {
        if self.has_lengths() {
            self.values_left = count;
            return self.next_value();
        }
        let value_bytes: usize = match self.kind & !MULTIPLE {
            0x01..=0x04 | 0x0a | 0x0b => 4,
            0x05..=0x07 | 0x14 | 0x40 => 8,
            0x48 => GUID_BYTES,
            _ => {
                found.not_checked(DAMAGED);
                return Item::End;
            }
        };
        self.head.skip(value_bytes.saturating_mul(count as usize));
        self.next_property()
    }

    fn begin_value(&mut self, length: usize, attachment: &mut Attachment, found: &mut Found) {
        self.padding = length.next_multiple_of(4) - length;
        // An object begins with the id of its interface.
        let skipped = if self.kind == OBJECT { length.min(GUID_BYTES) } else { 0 };
        self.head.skip(skipped);
        if self.id == DATA && self.kind == OBJECT {
            attachment.mark_embedded();
        }
        let sink = match NameProperty::of(self.id) {
            Some(property) => Sink::Name { property, is_unicode: self.kind & !MULTIPLE == UNICODE, bytes: Vec::new() },
            None if self.id == DATA => Sink::file(found),
            None => Sink::Nothing,
        };
        self.value = Some(Value { left: length - skipped, sink });
    }

    const fn next_value(&mut self) -> Item {
        if self.values_left == 0 {
            return self.next_property();
        }
        self.values_left -= 1;
        Item::ValueLength
    }

    const fn next_property(&mut self) -> Item {
        if self.properties_left == 0 {
            return Item::End;
        }
        self.properties_left -= 1;
        Item::Tag
    }
}
