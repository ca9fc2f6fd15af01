//! Reads a `.vcf` file into valid cards of version 3 or 4, and names what it leaves out.
//!
//! Users join the files of several programs, so each card has its own version, encoding and line ends.

use std::{borrow::Cow, collections::HashMap, fmt};

use encoding_rs::Encoding;

use super::{
    InvalidCard, VCard, Version, names,
    read::{self, Declared},
};
use crate::contacts::{hex, tag_of};

const BOM: &[u8] = b"\xef\xbb\xbf";
const BEGIN: &[u8] = b"BEGIN:VCARD";
const END: &[u8] = b"END:VCARD";
/// Properties that say nothing about the contact, and may differ between two exports of it.
const VOLATILE: [&str; 4] = ["VERSION", "UID", "REV", "PRODID"];
/// For a card that has nothing to derive a name from.
const NO_NAME: &str = "No name";
const NO_END: InvalidCard = InvalidCard("it has no END:VCARD");

/// A card of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileCard {
    /// The line in which it begins.
    pub line: usize,
    /// A vCard 3 or 4 with a UID and a name. If the file has it so, it is unchanged.
    pub text: String,
}

/// A part of a file that is in none of its cards.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Omission {
    /// The line in which it begins.
    pub line: usize,
    /// What it is, and why it is left out.
    pub reason: String,
    /// Whether it is a whole card.
    pub is_card: bool,
}

impl fmt::Display for Omission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "line {}: {}", self.line, self.reason)
    }
}

/// The content of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CardFile {
    /// Its cards. Those with different content have different UIDs.
    pub cards: Vec<FileCard>,
    /// What is left out.
    pub omissions: Vec<Omission>,
    /// Whether a value was read in the fallback encoding.
    pub used_fallback: bool,
}

/// Reads cards of versions 2.1, 3 and 4. `fallback` is the encoding of values that are not UTF-8 and name no other.
///
/// A card without a UID gets one from its content, so a repeated import adds nothing.
#[must_use]
pub fn read_file(bytes: &[u8], fallback: &'static Encoding) -> CardFile {
    let bytes = with_line_feeds(bytes);
    let mut reader = Reader { fallback, file: CardFile::default(), contents: HashMap::new() };
    let mut splitter = Splitter::default();
    let mut offset = 0;
    for (number, line) in (1..).zip(bytes.split_inclusive(|byte| *byte == b'\n')) {
        // A file that does not end in a line break shares a line with the next one.
        let is_shared = line.split_at_checked(END.len()).is_some_and(|(end, rest)| is(end, END) && is(rest, BEGIN));
        let (first, second) = line.split_at(if is_shared { END.len() } else { line.len() });
        for piece in [first, second].into_iter().filter(|piece| !piece.is_empty()) {
            match splitter.next(piece, Start { number, offset }) {
                Some(Found::Card(start)) => reader.add(&bytes[start.offset..offset + piece.len()], start.number),
                Some(Found::Cut(start)) => reader.omit_card(start.number, NO_END),
                Some(Found::Text) => reader.omit_text(number),
                None => {}
            }
            offset += piece.len();
        }
    }
    if let Some(start) = splitter.open {
        reader.omit_card(start.number, NO_END);
    }
    reader.file
}

/// Replaces the line ends of old Macs, also where only a part of the file has them.
fn with_line_feeds(bytes: &[u8]) -> Cow<'_, [u8]> {
    let has_returns = |line: &[u8]| {
        let mut parts = line.trim_ascii_end().split(|byte| *byte == b'\r');
        parts.next_back();
        parts.any(|part| is(part, BEGIN))
    };
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    if !lines.clone().any(has_returns) {
        return bytes.into();
    }
    let mut converted = Vec::with_capacity(bytes.len());
    for line in lines {
        let inner = if has_returns(line) { line.strip_suffix(b"\r\n").unwrap_or(line).len() } else { 0 };
        converted.extend(line[..inner].iter().map(|byte| if *byte == b'\r' { b'\n' } else { *byte }));
        converted.extend_from_slice(&line[inner..]);
    }
    converted.into()
}

/// A line without the marks, white space and control characters that begin and end files.
fn trimmed(mut line: &[u8]) -> &[u8] {
    loop {
        line = match line {
            [0..=b' ', rest @ ..] | [rest @ .., 0..=b' '] => rest,
            _ => match line.strip_prefix(BOM) {
                Some(rest) => rest,
                None => return line,
            },
        };
    }
}

fn is(line: &[u8], delimiter: &[u8]) -> bool {
    trimmed(line).eq_ignore_ascii_case(delimiter)
}

#[derive(Clone, Copy)]
struct Start {
    number: usize,
    offset: usize,
}

enum Found {
    /// The card that ends in this line.
    Card(Start),
    /// A card that the next one interrupts.
    Cut(Start),
    /// The first of some lines outside of cards.
    Text,
}

/// Finds where cards begin and end.
#[derive(Default)]
struct Splitter {
    open: Option<Start>,
    /// Open cards in `AGENT` properties.
    agents: usize,
    follows_agent: bool,
    follows_text: bool,
}

impl Splitter {
    fn next(&mut self, line: &[u8], mut here: Start) -> Option<Found> {
        if trimmed(line).is_empty() || self.open.is_some() && matches!(line, [b' ' | b'\t', ..]) {
            return None;
        }
        let follows_agent = std::mem::replace(&mut self.follows_agent, is(line, b"AGENT:"));
        if self.open.is_some() && (follows_agent && is(line, BEGIN) || is(line, b"AGENT:BEGIN:VCARD")) {
            self.agents += 1;
        } else if is(line, BEGIN) {
            here.offset += line.iter().position(|byte| byte.eq_ignore_ascii_case(&b'B')).unwrap_or_default();
            return std::mem::replace(self, Self { open: Some(here), ..Self::default() }).open.map(Found::Cut);
        } else if self.open.is_none() {
            return (!std::mem::replace(&mut self.follows_text, true)).then_some(Found::Text);
        } else if is(line, END) {
            match self.agents.checked_sub(1) {
                Some(agents) => self.agents = agents,
                None => return self.open.take().map(Found::Card),
            }
        }
        None
    }
}

struct Reader {
    fallback: &'static Encoding,
    file: CardFile,
    /// For each UID, the one that the content of its first card would get.
    contents: HashMap<String, String>,
}

impl Reader {
    fn omit_card(&mut self, line: usize, InvalidCard(cause): InvalidCard) {
        self.file.omissions.push(Omission { line, reason: format!("the card is left out: {cause}"), is_card: true });
    }

    fn omit_text(&mut self, line: usize) {
        let reason = "the text up to the next BEGIN:VCARD is left out: it is in no card".to_owned();
        self.file.omissions.push(Omission { line, reason, is_card: false });
    }

    fn add(&mut self, bytes: &[u8], line: usize) {
        match self.text(bytes, line) {
            Ok(text) => self.file.cards.push(FileCard { line, text }),
            Err(error) => self.omit_card(line, error),
        }
    }

    fn text(&mut self, bytes: &[u8], line: usize) -> Result<String, InvalidCard> {
        let mut reading = read::card(bytes, line, self.fallback)?;
        if reading.declared == Declared::Unknown {
            return Err(InvalidCard("its version is not 2.1, 3.0 or 4.0"));
        }
        self.file.omissions.append(&mut reading.omissions);
        self.file.used_fallback |= reading.used_fallback;
        let mut card = VCard::of(reading);
        let version = card.version().unwrap_or(Version::Three);
        if card.uid().is_none() && card.lines.iter().all(|line| VOLATILE.contains(&line.name.as_str())) {
            return Err(InvalidCard("it is empty"));
        }
        let has_new_uid = self.identify(&mut card, line);
        if !has_new_uid && !card.is_repaired && names::has_formatted(&card.lines) {
            let text = String::from_utf8_lossy(bytes);
            if VCard::parse(&text).is_ok() {
                return Ok(text.into_owned());
            }
        }
        let name = names::shown(&card.lines).unwrap_or_else(|| NO_NAME.to_owned());
        names::add_formatted(&mut card.lines, &name);
        if version == Version::Three {
            names::add_structured(&mut card.lines);
        }
        let text = card.into_text(version);
        // Labels and escapes may have taken it past the limits.
        VCard::parse(&text).map(|_| text)
    }

    /// Gives a card a UID if it has none, or that of another card. Returns whether it did.
    fn identify(&mut self, card: &mut VCard, line: usize) -> bool {
        let mut content = String::new();
        card.lines
            .iter()
            .filter(|line| !VOLATILE.contains(&line.name.as_str()))
            .for_each(|line| line.write(&mut content));
        let derived = format!("import-{}", hex(&tag_of(&content, None).0));
        if let Some(uid) = card.uid() {
            if *self.contents.entry(uid.to_owned()).or_insert_with(|| derived.clone()) == derived {
                return false;
            }
            let reason = "the card gets a new UID: an earlier card with other content has the same".to_owned();
            self.file.omissions.push(Omission { line, reason, is_card: false });
        }
        card.set_uid(&derived);
        true
    }
}
