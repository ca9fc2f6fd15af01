//! Reads the messages of an mbox file one after the other, as many mail programs write it.
//!
//! The end of a message is given by a valid Content-Length or by the next separator. Lines that begin with `>From ` lose one
//! `>`, except in a message that has unquoted `From ` lines too: its program does not quote.
//!
//! One message is in memory at a time.

mod separator;
pub(crate) mod status;
#[cfg(test)]
mod tests;

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::unix::fs::FileExt,
    path::Path,
};

use self::{separator::Line, status::Status};

/// A larger message is skipped. No store accepts more.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// Longer lines are read in pieces.
const LINE_BYTES_MAX: u64 = 64 * 1024;
/// Bytes after a message that are searched for the next separator.
const AFTER_BODY_BYTES: usize = 4096;

/// A message.
#[derive(Debug)]
pub(crate) struct Message {
    /// Offset of its separator in the file.
    pub(crate) offset: u64,
    /// Time of receipt in milliseconds since 1970, if known.
    pub(crate) received_unix_millis: Option<u64>,
    pub(crate) status: Status,
    /// The content, or none if it is too large.
    pub(crate) content: Option<Vec<u8>>,
}

/// An open mbox file.
pub(crate) struct Mbox {
    lines: Lines,
    /// Date and offset of the next message's separator, which has been read.
    next: Option<(Option<u64>, u64)>,
}

impl Mbox {
    /// Opens a file.
    ///
    /// # Errors
    /// I/O errors, and if the file does not begin with a separator. An empty file has no messages.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let mut lines = Lines { file: BufReader::with_capacity(1 << 20, File::open(path)?), peeked: None, offset: 0 };
        let mut line = Vec::new();
        loop {
            let offset = lines.offset;
            if !lines.read(&mut line)? {
                return Ok(Self { lines, next: None });
            }
            if line.trim_ascii().is_empty() {
                continue;
            }
            let text = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&line);
            let date = match separator::examine(text) {
                Line::Dated(at) => Some(at),
                // Here any sender and date are accepted.
                _ if text.starts_with(b"From ") && separator::is_field(lines.peek()?) => None,
                _ => {
                    let problem = format!("{}: not an mbox file: it does not begin with a From line", path.display());
                    return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
                }
            };
            return Ok(Self { lines, next: Some((date, offset)) });
        }
    }

    /// Bytes read so far.
    pub(crate) const fn offset(&self) -> u64 {
        self.lines.offset
    }

    /// Reads the next message; none at the end.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn message(&mut self) -> io::Result<Option<Message>> {
        let Some((date, offset)) = self.next.take() else { return Ok(None) };
        let mut content = Content::default();
        let header = self.header(&mut content)?;
        let status = status::read(&content.bytes);
        let body = self.lines.offset;
        let end = status.body_bytes.and_then(|bytes| body.checked_add(bytes)).filter(|&end| header && self.is_end(end));
        if self.next.is_none() {
            self.body(end, &mut content)?;
        }
        let received_unix_millis = date.or(status.received_unix_millis);
        Ok(Some(Message { offset, received_unix_millis, status, content: content.finish() }))
    }

    /// Reads the header with the empty line after it. False if the message ends without one.
    fn header(&mut self, content: &mut Content) -> io::Result<bool> {
        let mut line = Vec::new();
        loop {
            let offset = self.lines.offset;
            if !self.lines.read(&mut line)? || self.begins_next(&line, offset, false)? {
                return Ok(false);
            }
            content.add(&line, true);
            if matches!(line[..], [b'\n'] | [b'\r', b'\n']) {
                return Ok(true);
            }
        }
    }

    /// Reads the body up to `end` and to the next separator.
    fn body(&mut self, end: Option<u64>, content: &mut Content) -> io::Result<()> {
        let mut line = Vec::new();
        let mut after_empty = true;
        let mut line_start = true;
        loop {
            let offset = self.lines.offset;
            if !self.lines.read(&mut line)? {
                return Ok(());
            }
            let is_inside = end.is_some_and(|end| offset < end);
            if line_start && !is_inside && self.begins_next(&line, offset, after_empty)? {
                return Ok(());
            }
            content.add(&line, line_start);
            after_empty = line_start && matches!(line[..], [b'\n'] | [b'\r', b'\n']);
            line_start = line.ends_with(b"\n");
        }
    }

    /// Whether a line is the separator of the next message. Some programs write no empty line before it.
    fn begins_next(&mut self, line: &[u8], offset: u64, after_empty: bool) -> io::Result<bool> {
        let date = match separator::examine(line) {
            Line::Text => return Ok(false),
            Line::Dated(at) => Some(at),
            Line::Undated => None,
        };
        if (date.is_none() || !after_empty) && !separator::is_field(self.lines.peek()?) {
            return Ok(false);
        }
        self.next = Some((date, offset));
        Ok(true)
    }

    /// Whether a message can end at this offset: the file ends there, or a separator follows.
    fn is_end(&self, end: u64) -> bool {
        let mut after = [0; AFTER_BODY_BYTES];
        let Ok(length) = self.lines.file.get_ref().read_at(&mut after, end) else { return false };
        if length == 0 {
            return self.lines.file.get_ref().metadata().is_ok_and(|metadata| metadata.len() == end);
        }
        let mut lines = after[..length].split(|&byte| byte == b'\n').skip_while(|line| matches!(line, [] | [b'\r']));
        let Some(line) = lines.next() else { return length < AFTER_BODY_BYTES };
        match separator::examine(line) {
            Line::Text => false,
            Line::Dated(_) => true,
            Line::Undated => lines.next().is_some_and(separator::is_field),
        }
    }
}

/// The content of a message while it is read.
#[derive(Default)]
struct Content {
    bytes: Vec<u8>,
    /// Offsets of the first `>` of quoted lines.
    quotes: Vec<usize>,
    has_unquoted: bool,
    is_too_large: bool,
}

impl Content {
    fn add(&mut self, piece: &[u8], line_start: bool) {
        if self.bytes.len() + piece.len() > MESSAGE_BYTES_MAX {
            self.is_too_large = true;
            return;
        }
        if line_start {
            let quotes = piece.iter().take_while(|&&byte| byte == b'>').count();
            if piece[quotes..].starts_with(b"From ") {
                self.has_unquoted |= quotes == 0;
                self.quotes.extend((quotes > 0).then_some(self.bytes.len()));
            }
        }
        self.bytes.extend(piece);
    }

    fn finish(mut self) -> Option<Vec<u8>> {
        if self.is_too_large {
            return None;
        }
        if !self.has_unquoted && !self.quotes.is_empty() {
            let mut unquoted = Vec::with_capacity(self.bytes.len());
            let mut from = 0;
            for quote in self.quotes {
                unquoted.extend(&self.bytes[from..quote]);
                from = quote + 1;
            }
            unquoted.extend(&self.bytes[from..]);
            self.bytes = unquoted;
        }
        // The empty line before the next message belongs to the mbox, not to the message.
        for ending in [&b"\r\n\r\n"[..], b"\n\n"] {
            if self.bytes.ends_with(ending) {
                self.bytes.truncate(self.bytes.len() - ending.len() / 2);
                break;
            }
        }
        Some(self.bytes)
    }
}

/// The lines of a file, each with its end; longer ones in pieces.
struct Lines {
    file: BufReader<File>,
    peeked: Option<Vec<u8>>,
    /// Offset of the next line.
    offset: u64,
}

impl Lines {
    /// Reads the next line or piece; false at the end.
    fn read(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        match self.peeked.take() {
            Some(peeked) => *line = peeked,
            None => self.fill(line)?,
        }
        self.offset += line.len() as u64;
        Ok(!line.is_empty())
    }

    /// The next line, which stays the next one.
    fn peek(&mut self) -> io::Result<&[u8]> {
        if self.peeked.is_none() {
            let mut line = Vec::new();
            self.fill(&mut line)?;
            self.peeked = Some(line);
        }
        Ok(self.peeked.as_deref().unwrap_or_default())
    }

    fn fill(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
        line.clear();
        self.file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', line).map(drop)
    }
}
