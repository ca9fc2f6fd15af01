//! Finds the content of an S/MIME part that is signed but not encrypted (RFC 8551 3.5.2), as a stream.
//!
//! The content is the first run of octet strings in the BER encoding of SignedData (RFC 5652 5.1).

use super::{
    Found,
    file::{Expectation, File},
};

/// The encoded object identifier of SignedData.
const SIGNED_DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
const SEQUENCE: u8 = 0x30;
const OCTET_STRING: u8 = 0x04;
const END_OF_CONTENTS: u8 = 0;
/// In a tag: the value consists of further values.
const CONSTRUCTED: u8 = 0x20;

/// SignedData that is being read.
#[derive(Default)]
pub(super) struct Signed {
    /// Tag and length of the next value, as far as they have arrived.
    head: Vec<u8>,
    /// The rest of a primitive value.
    left: usize,
    is_in_content: bool,
    content: Option<File>,
    has_ended: bool,
}

impl Signed {
    pub(super) fn begins(start: &[u8]) -> bool {
        start.first() == Some(&SEQUENCE) && memchr::memmem::find(start, SIGNED_DATA).is_some()
    }

    pub(super) fn push(&mut self, mut input: &[u8], found: &mut Found) {
        while let Some((&byte, rest)) = input.split_first().filter(|_| !self.has_ended) {
            if self.left == 0 {
                self.read_head(byte, found);
                input = rest;
                continue;
            }
            let (value, rest) = input.split_at(self.left.min(input.len()));
            self.content.iter_mut().filter(|_| self.is_in_content).for_each(|file| file.push(value, found));
            self.left -= value.len();
            input = rest;
        }
    }

    pub(super) fn finish(self, found: &mut Found) {
        if let Some(file) = self.content {
            file.finish(found);
        }
    }

    fn read_head(&mut self, byte: u8, found: &mut Found) {
        self.head.push(byte);
        let (tag, length) = match self.head[..] {
            [tag, short @ 0..=0x7f] => (tag, usize::from(short)),
            [tag, count @ 0x80..=0xff, ref digits @ ..] if digits.len() == usize::from(count & 0x7f) => {
                (tag, digits.iter().fold(0_usize, |length, &digit| length.saturating_mul(256) | usize::from(digit)))
            }
            _ => return,
        };
        self.head.clear();
        self.left = if tag & CONSTRUCTED == 0 { length } else { 0 };
        self.is_in_content = tag == OCTET_STRING;
        if self.content.is_some() {
            self.has_ended = !matches!(tag & !CONSTRUCTED, OCTET_STRING | END_OF_CONTENTS);
        } else if self.is_in_content {
            self.content = File::open(Expectation::Message, found);
        }
    }
}
