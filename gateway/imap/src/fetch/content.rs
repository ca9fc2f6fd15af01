//! Copies a message or a part of it to the connection, unchanged or decoded, with bounded memory.
//!
//! The size of a literal is sent first. Unchanged content has a known size. A decoded part is read once to determine
//! its size and, unless it was small enough to keep, a second time to send it. If the store fails after the size was
//! sent, the connection is closed: there is no other way to report the failure to the client.

use std::{borrow::Cow, ops::Range};

use bytes::Bytes;
use securanet_gateway::{model::StoreError, store::Content};

use super::{decode::Decoder, section::window};
use crate::{error::ImapError, metric, response::CommandError, search::HEADER_SIZE_BYTES_MAX, session::Session};

/// Bytes requested from the store at a time; it does not return more.
const READ_BYTES: u64 = 1024 * 1024;
/// Decoded bytes that are kept in memory so that they are not decoded again.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

/// Reads the next piece of a range and advances its start.
async fn next(content: &dyn Content, range: &mut Range<u64>) -> Result<Bytes, StoreError> {
    let end = range.end.min(range.start.saturating_add(READ_BYTES));
    let piece = content.read(range.start..end).await?;
    if piece.is_empty() {
        return Err(StoreError::Damaged("message is shorter than its recorded size".to_owned()));
    }
    let taken = (piece.len() as u64).min(end - range.start);
    range.start += taken;
    Ok(piece.slice(..usize::try_from(taken).unwrap_or(piece.len())))
}

/// RFC 9051 4.3.1: a literal has no NUL, but old mail does.
fn without_nul(piece: &[u8]) -> Cow<'_, [u8]> {
    if memchr::memchr(0, piece).is_none() {
        return Cow::Borrowed(piece);
    }
    Cow::Owned(piece.iter().map(|&byte| if byte == 0 { b'?' } else { byte }).collect())
}

/// Sends a range as a literal.
pub(super) async fn send_range(
    session: &mut Session,
    content: &dyn Content,
    range: Range<u64>,
) -> Result<(), CommandError> {
    session.out.literal_header(range.end - range.start, false);
    metric::section_bytes_sent(range.end - range.start);
    let mut left = range;
    while !left.is_empty() {
        let piece = next(content, &mut left).await.map_err(ImapError::ContentLost)?;
        session.write_buffered().await?;
        session.wire.write(&without_nul(&piece)).await?;
    }
    Ok(())
}

/// Sends bytes as a literal; `partial` selects a range of them.
pub(super) async fn send_bytes(
    session: &mut Session,
    bytes: &[u8],
    partial: Option<(u64, u64)>,
) -> Result<(), CommandError> {
    let wanted = window(&(0..bytes.len() as u64), partial);
    session.out.literal_header(wanted.end - wanted.start, false);
    metric::section_bytes_sent(wanted.end - wanted.start);
    session.write_buffered().await?;
    session.wire.write(&without_nul(&bytes[position(wanted.start)..position(wanted.end)])).await?;
    Ok(())
}

/// Reads a header, truncated if it is too large.
pub(super) async fn header(content: &dyn Content, mut range: Range<u64>) -> Result<Vec<u8>, StoreError> {
    range.end = range.end.min(range.start.saturating_add(HEADER_SIZE_BYTES_MAX as u64));
    let mut header = Vec::with_capacity(position(range.end - range.start));
    while !range.is_empty() {
        header.extend_from_slice(&next(content, &mut range).await?);
    }
    Ok(header)
}

fn position(at: u64) -> usize {
    usize::try_from(at).unwrap_or(usize::MAX)
}

/// The part that was decoded last.
#[derive(Default)]
pub(super) struct Decoded {
    range: Range<u64>,
    size: u64,
    /// Its beginning; all of it, unless it is large.
    kept: Vec<u8>,
}

impl Decoded {
    /// Decodes a part, unless it is the last one again; returns its size.
    pub(super) async fn read(
        &mut self,
        content: &dyn Content,
        range: Range<u64>,
        encoding: &[u8],
    ) -> Result<u64, StoreError> {
        if self.range == range && !range.is_empty() {
            return Ok(self.size);
        }
        *self = Self { range: range.clone(), ..Self::default() };
        let mut pieces = Pieces::new(content, range, encoding);
        while let Some(piece) = pieces.next().await? {
            self.size += piece.len() as u64;
            let room = KEPT_BYTES_MAX - self.kept.len();
            self.kept.extend_from_slice(&piece[..piece.len().min(room)]);
        }
        Ok(self.size)
    }

    /// Sends the decoded part as a literal; `partial` selects a range of it.
    pub(super) async fn write(
        &self,
        session: &mut Session,
        content: &dyn Content,
        encoding: &[u8],
        partial: Option<(u64, u64)>,
    ) -> Result<(), CommandError> {
        let wanted = window(&(0..self.size), partial);
        session.out.literal_header(wanted.end - wanted.start, true);
        metric::section_bytes_sent(wanted.end - wanted.start);
        if wanted.end <= self.kept.len() as u64 {
            session.out.bytes.extend_from_slice(&self.kept[position(wanted.start)..position(wanted.end)]);
            return Ok(());
        }
        let mut pieces = Pieces::new(content, self.range.clone(), encoding);
        let mut at = 0;
        while at < wanted.end {
            let Some(piece) = pieces.next().await.map_err(ImapError::ContentLost)? else { break };
            let end = at + piece.len() as u64;
            let first = wanted.start.clamp(at, end) - at;
            let last = wanted.end.clamp(at, end) - at;
            session.write_buffered().await?;
            session.wire.write(&piece[position(first)..position(last)]).await?;
            at = end;
        }
        Ok(())
    }
}

/// Decodes a part in pieces.
struct Pieces<'a> {
    content: &'a dyn Content,
    left: Range<u64>,
    /// `None` after the end was decoded.
    decoder: Option<Decoder>,
    out: Vec<u8>,
}

impl<'a> Pieces<'a> {
    fn new(content: &'a dyn Content, range: Range<u64>, encoding: &[u8]) -> Self {
        let decoder = Some(Decoder::of(encoding).unwrap_or(Decoder::Identity));
        Self { content, left: range, decoder, out: Vec::new() }
    }

    async fn next(&mut self) -> Result<Option<&[u8]>, StoreError> {
        let Some(decoder) = &mut self.decoder else { return Ok(None) };
        self.out.clear();
        if self.left.is_empty() {
            decoder.finish(&mut self.out);
            self.decoder = None;
        } else {
            let piece = next(self.content, &mut self.left).await?;
            decoder.push(&piece, &mut self.out);
        }
        Ok(Some(&self.out))
    }
}
