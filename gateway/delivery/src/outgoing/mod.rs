//! Conversion of outbound messages as a stream. Content changes only if the next host would not accept it otherwise.
//!
//! [`scan()`] reads a message once and records its structure. [`Scan::plan`] lists the changes for a host, usually
//! none. [`Outgoing`] then yields the converted message. The DKIM signature is computed over an [`Outgoing`] and put
//! before it, so nothing changes after signing. [`plan`] describes the changes.
//!
//! Dot-stuffing is done by the client, and Bcc fields were removed at submission.
//!
//! The output has no bare CR or LF and ends with CRLF, for any input. Memory holds one piece (256 KiB) and the plan,
//! never the whole message.

mod encode;
mod field;
pub(crate) mod fuzz;
#[cfg(test)]
pub(crate) mod harness;
mod line;
mod pieces;
mod plan;
mod scan;
mod scanner;
mod signed;
#[cfg(test)]
mod tests;
mod words;

use std::sync::Arc;

use bytes::Bytes;
use securanet_gateway::{model::StoreError, store::Content};

use self::encode::{Encoder, LineEnds};
pub(crate) use self::{
    pieces::{Pieces, header},
    scanner::Scanner,
    words::encoded_words,
};
pub use self::{
    plan::{Path, Plan, Unsendable},
    scan::Scan,
};

/// Reads a message once and finds what may need conversion.
///
/// # Errors
/// Errors of the store.
pub async fn scan(content: &dyn Content) -> Result<Scan, StoreError> {
    let mut scanner = Scanner::new();
    let mut pieces = Pieces::all(content);
    while let Some(piece) = pieces.next().await? {
        scanner.push(&piece);
    }
    Ok(scanner.finish())
}

/// The converted message as a stream.
pub struct Outgoing {
    content: Arc<dyn Content>,
    plan: Arc<Plan>,
    /// Header fields to put before the message, until they were yielded.
    front: Bytes,
    front_bytes: u64,
    /// Read position in the message.
    at: u64,
    /// The next edit, or the one that includes `at`.
    edit: usize,
    encoder: Option<Encoder>,
    line_ends: LineEnds,
    /// The last two bytes that were yielded.
    last: [u8; 2],
    ended: bool,
}

impl Outgoing {
    /// The message converted by `plan`, after `front` (complete header fields, or nothing).
    #[must_use]
    pub fn new(content: Arc<dyn Content>, plan: Arc<Plan>, front: Vec<u8>) -> Self {
        Self {
            content,
            plan,
            front_bytes: front.len() as u64,
            front: front.into(),
            at: 0,
            edit: 0,
            encoder: None,
            line_ends: LineEnds::default(),
            last: [0; 2],
            ended: false,
        }
    }

    /// The plan of the conversion.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The total size of the output. Exact if the plan changes nothing and the message ends with CRLF, otherwise an
    /// estimate that is rather too large.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.front_bytes + self.plan.size_bytes_about
    }

    /// The next bytes, never empty; `None` at the end. Cancel-safe: a dropped call loses no data.
    ///
    /// # Errors
    /// Errors of the store.
    pub async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        if !self.front.is_empty() {
            let front = std::mem::take(&mut self.front);
            self.remember(&front);
            return Ok(Some(front));
        }
        while self.at < self.content.size_bytes() || self.edit < self.plan.edits.len() {
            let piece = self.advance().await?;
            if !piece.is_empty() {
                self.remember(&piece);
                return Ok(Some(piece));
            }
        }
        if std::mem::replace(&mut self.ended, true) {
            return Ok(None);
        }
        let mut rest = Vec::new();
        self.line_ends.finish(&mut rest);
        self.remember(&rest);
        if self.last != *b"\r\n" {
            rest.extend_from_slice(if self.last[1] == b'\r' { b"\n" } else { b"\r\n" });
        }
        Ok(Some(rest.into()).filter(|rest: &Bytes| !rest.is_empty()))
    }

    /// One step: up to the next edit, or within it.
    async fn advance(&mut self) -> Result<Bytes, StoreError> {
        let size = self.content.size_bytes();
        let Some(edit) = self.plan.edits.get(self.edit) else {
            let piece = pieces::read(&*self.content, self.at..size).await?;
            self.at += piece.len() as u64;
            return Ok(self.with_crlf(piece));
        };
        if self.at < edit.range.start {
            let piece = pieces::read(&*self.content, self.at..edit.range.start).await?;
            self.at += piece.len() as u64;
            return Ok(self.with_crlf(piece));
        }
        if let plan::With::Bytes(with) = &edit.with {
            let with = Bytes::copy_from_slice(with);
            self.at = edit.range.end;
            self.edit += 1;
            return Ok(with);
        }
        let mut out = Vec::new();
        if self.at < edit.range.end {
            let piece = pieces::read(&*self.content, self.at..edit.range.end).await?;
            self.at += piece.len() as u64;
            let piece = self.with_crlf(piece);
            let with = &self.plan.edits[self.edit].with;
            if self.encoder.is_none() {
                self.encoder = with.encoder();
            }
            if let Some(encoder) = &mut self.encoder {
                encoder.push(&piece, &mut out);
            }
        } else {
            if let Some(mut encoder) = self.encoder.take() {
                encoder.finish(&mut out);
            }
            if edit.with.final_line_end() {
                out.extend_from_slice(b"\r\n");
            }
            self.edit += 1;
        }
        Ok(out.into())
    }

    fn with_crlf(&mut self, piece: Bytes) -> Bytes {
        if !self.plan.fix_line_ends {
            return piece;
        }
        let mut out = Vec::with_capacity(piece.len() + 16);
        self.line_ends.push(&piece, &mut out);
        out.into()
    }

    fn remember(&mut self, piece: &[u8]) {
        match piece {
            [] => {}
            [one] => self.last = [self.last[1], *one],
            [.., before, last] => self.last = [*before, *last],
        }
    }
}
