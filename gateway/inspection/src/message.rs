//! Collects what DKIM and DMARC need from a stream: the header, and the hashes of the body.

use std::sync::Arc;

use mail_auth::{AuthenticatedMessage, dkim::Canonicalization};
use securanet_gateway::body_hash::BodyHash;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A larger header is not checked.
const HEADER_BYTES_MAX: usize = 256 * 1024;
/// Each signed name is searched in all fields.
const HEADER_LINES_MAX: usize = 5000;
/// Only so many headers above this size are in memory at a time: 64 MiB.
pub(crate) const LARGE_HEADERS_MAX: usize = 256;
const SMALL_HEADER_BYTES: usize = 32 * 1024;

/// A received message.
pub(crate) struct Message {
    /// With the empty line; only its beginning if it is too large.
    pub(crate) header: Vec<u8>,
    pub(crate) is_too_large: bool,
    /// SHA-256 of the whole body, in each form that a signature uses.
    pub(crate) body_hashes: Vec<(Canonicalization, Vec<u8>)>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Message {
    pub(crate) const fn is_signed(&self) -> bool {
        !self.body_hashes.is_empty()
    }

    /// The hash of the body in a form that a signature uses.
    pub(crate) fn body_hash(&self, form: Canonicalization) -> Vec<u8> {
        self.body_hashes.iter().find(|(of, _)| *of == form).map(|(_, hash)| hash.clone()).unwrap_or_default()
    }
}

/// A message that is being received.
pub(crate) struct Collector {
    header: Vec<u8>,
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
            self.push_header(line);
            bytes = rest;
        }
        self.hashers.iter_mut().flatten().for_each(|(_, hasher)| hasher.push(bytes));
    }

    fn push_header(&mut self, line: &[u8]) {
        let size_bytes = self.header.len() + line.len();
        if size_bytes > SMALL_HEADER_BYTES && self.permit.is_none() {
            self.permit = self.large_headers.clone().try_acquire_owned().ok();
        }
        let bytes_max = if self.permit.is_some() { HEADER_BYTES_MAX } else { SMALL_HEADER_BYTES };
        if size_bytes > bytes_max || self.lines == HEADER_LINES_MAX {
            (self.is_too_large, self.hashers) = (true, Some(Vec::new()));
            return;
        }
        self.header.extend_from_slice(line);
        self.lines += usize::from(line.ends_with(b"\n"));
        if self.header == b"\r\n" || self.header.ends_with(b"\r\n\r\n") {
            self.begin_body();
        }
    }

    fn begin_body(&mut self) {
        if !self.hashes_body || !may_be_signed(&self.header) {
            self.hashers = Some(Vec::new());
            return;
        }
        let parsed = AuthenticatedMessage::parse_with_opts(&self.header, None, false).unwrap_or_default();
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
        Message { header: self.header, is_too_large: self.is_too_large, body_hashes, _permit: self.permit }
    }
}

/// Whether the name of a signature's field occurs anywhere; much faster than parsing the header.
fn may_be_signed(header: &[u8]) -> bool {
    let is_name = |at: usize| header.get(at..at + 10).is_some_and(|name| name.eq_ignore_ascii_case(b"-signature"));
    memchr::memchr_iter(b'-', header).any(is_name)
}
