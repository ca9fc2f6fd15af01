//! Collects what DKIM and DMARC need from a stream: the header, and the hashes of the body.
//!
//! Signatures cover the bytes as they were received. Users see them with bare CRs and NULs repaired, so a header that has
//! any is kept in both forms.

use std::sync::Arc;

use mail_auth::dkim::Canonicalization;
use securanet_gateway::mail::body_hash::BodyHash;
use securanet_text::mime::field::{Line, header_size};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::authentication::signed;

/// A larger header is not checked.
const HEADER_BYTES_MAX: usize = 256 * 1024;
/// Each signed name is searched in all fields.
const HEADER_LINES_MAX: usize = 5000;
/// Only so many headers above this size are in memory at a time: 64 MiB.
pub(crate) const LARGE_HEADERS_MAX: usize = 256;
const SMALL_HEADER_BYTES: usize = 32 * 1024;

/// A received message.
pub(crate) struct Message {
    /// As it is stored, with the empty line; only its beginning if it is too large.
    pub(crate) header: Vec<u8>,
    /// The header as it was received, if that differs.
    received: Option<Vec<u8>>,
    /// A repair has made an empty line, so that text of the received header is stored as body.
    pub(crate) has_moved_body: bool,
    pub(crate) is_too_large: bool,
    /// SHA-256 of the whole body, in each form that a signature uses.
    pub(crate) body_hashes: Vec<(Canonicalization, Vec<u8>)>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Message {
    pub(crate) const fn is_signed(&self) -> bool {
        !self.body_hashes.is_empty()
    }

    pub(crate) const fn is_repaired(&self) -> bool {
        self.received.is_some()
    }

    /// The header that signatures cover.
    pub(crate) fn received_header(&self) -> &[u8] {
        self.received.as_deref().unwrap_or(&self.header)
    }

    /// The hash of the body in a form that a signature uses.
    pub(crate) fn body_hash(&self, form: Canonicalization) -> Vec<u8> {
        self.body_hashes.iter().find(|(of, _)| *of == form).map(|(_, hash)| hash.clone()).unwrap_or_default()
    }
}

/// A message that is being received.
pub(crate) struct Collector {
    /// As it is received.
    header: Vec<u8>,
    /// As it is stored, after the first repair.
    repaired: Option<Vec<u8>>,
    line_start: usize,
    lines: usize,
    hashes_body: bool,
    is_too_large: bool,
    /// `Some` after the header.
    hashers: Option<Vec<(Canonicalization, BodyHash)>>,
    large_headers: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Collector {
    pub(crate) const fn new(large_headers: Arc<Semaphore>, hashes_body: bool) -> Self {
        Self {
            header: Vec::new(),
            repaired: None,
            line_start: 0,
            lines: 0,
            hashes_body,
            is_too_large: false,
            hashers: None,
            large_headers,
            permit: None,
        }
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        while self.hashers.is_none() && !bytes.is_empty() {
            let (line, rest) = bytes.split_at(memchr::memchr(b'\n', bytes).map_or(bytes.len(), |end| end + 1));
            self.push_header(line, line);
            bytes = rest;
        }
        self.hashers.iter_mut().flatten().for_each(|(_, hasher)| hasher.push(bytes));
    }

    /// Adds bytes that replace `received`, which has no LF.
    pub(crate) fn push_repaired(&mut self, stored: &[u8], received: &[u8]) {
        if self.hashers.is_some() {
            return self.push(received);
        }
        self.repaired.get_or_insert_with(|| self.header.clone());
        self.push_header(stored, received);
    }

    /// `received` has no LF before its end.
    fn push_header(&mut self, stored: &[u8], received: &[u8]) {
        let size_bytes = self.repaired.as_ref().unwrap_or(&self.header).len() + stored.len();
        if size_bytes > SMALL_HEADER_BYTES && self.permit.is_none() {
            self.permit = self.large_headers.clone().try_acquire_owned().ok();
        }
        let bytes_max = if self.permit.is_some() { HEADER_BYTES_MAX } else { SMALL_HEADER_BYTES };
        if size_bytes > bytes_max || self.lines == HEADER_LINES_MAX {
            self.is_too_large = true;
            self.hashers = Some(Vec::new());
            return;
        }
        self.header.extend_from_slice(received);
        self.repaired.iter_mut().for_each(|repaired| repaired.extend_from_slice(stored));
        self.lines += usize::from(stored.ends_with(b"\n"));
        if received.ends_with(b"\n") {
            let line = std::mem::replace(&mut self.line_start, self.header.len());
            if Line::of(&self.header[line..]) == Line::Empty {
                self.begin_body();
            }
        }
    }

    fn begin_body(&mut self) {
        if !self.hashes_body || !may_be_signed(&self.header) {
            self.hashers = Some(Vec::new());
            return;
        }
        let parsed = signed::parse(&self.header);
        let is_used = |form: &Canonicalization| {
            parsed.dkim_headers.iter().any(|field| field.header.cb == *form)
                || parsed.ams_headers.last().is_some_and(|field| field.header.cb == *form)
        };
        let forms = [Canonicalization::Simple, Canonicalization::Relaxed].into_iter().filter(is_used);
        let hasher = |form| if form == Canonicalization::Simple { BodyHash::simple() } else { BodyHash::relaxed() };
        self.hashers = Some(forms.map(|form| (form, hasher(form))).collect());
    }

    pub(crate) fn finish(mut self) -> Message {
        if self.hashers.is_none() {
            self.begin_body();
        }
        let hashers = self.hashers.into_iter().flatten();
        let body_hashes = hashers.map(|(form, hasher)| (form, hasher.finish().as_ref().to_vec())).collect();
        let (mut header, received) = match self.repaired {
            Some(repaired) => (repaired, Some(self.header)),
            None => (self.header, None),
        };
        let end = received.as_ref().and_then(|_| header_size(&header)).unwrap_or(header.len());
        let has_moved_body = !header[end..].trim_ascii().is_empty();
        header.truncate(end);
        Message { header, received, has_moved_body, is_too_large: self.is_too_large, body_hashes, _permit: self.permit }
    }
}

/// A whole message, collected in pieces of at most this size, with the repairs that SMTP makes.
pub(crate) fn collected(message: &[u8], piece_bytes: usize) -> Message {
    let mut collector = Collector::new(Arc::new(Semaphore::new(1)), true);
    let mut plain = 0;
    for at in 0..message.len() {
        let stored: &[u8] = match &message[at..] {
            [b'\r', rest @ ..] if !rest.starts_with(b"\n") => b"\r\n",
            [0, ..] => b"?",
            _ => continue,
        };
        message[plain..at].chunks(piece_bytes).for_each(|piece| collector.push(piece));
        collector.push_repaired(stored, &message[at..=at]);
        plain = at + 1;
    }
    message[plain..].chunks(piece_bytes).for_each(|piece| collector.push(piece));
    collector.finish()
}

/// Whether the name of a signature's field occurs anywhere; much faster than parsing the header.
fn may_be_signed(header: &[u8]) -> bool {
    let is_name = |at: usize| header.get(at..at + 10).is_some_and(|name| name.eq_ignore_ascii_case(b"-signature"));
    memchr::memchr_iter(b'-', header).any(is_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repair_moves_the_body_only_if_header_text_follows_the_new_empty_line() {
        assert!(!collected(b"A: 1\r\nB: 2\r\r\n\r\ntext\r\n", 3).has_moved_body);
        assert!(collected(b"A: 1\r\r\nB: 2\r\n\r\ntext\r\n", 3).has_moved_body);
    }
}
