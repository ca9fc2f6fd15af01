//! Reading a message in pieces.

use std::ops::Range;

use bytes::Bytes;
use memchr::memmem;
use securanet_gateway::{
    model::{StoreError, content::Ingested},
    store::{Content, ContentSink},
};

/// Piece size: large enough for fast reading, small enough that a thousand deliveries use a quarter of a GiB.
const PIECE_BYTES: u64 = 256 * 1024;

/// Reads a range of a message in order.
pub(crate) struct Pieces<'c> {
    content: &'c dyn Content,
    left: Range<u64>,
}

impl<'c> Pieces<'c> {
    /// The whole message.
    pub(crate) fn all(content: &'c dyn Content) -> Self {
        Self::after(content, 0)
    }

    /// The message without its first bytes.
    pub(crate) fn after(content: &'c dyn Content, skipped_bytes: u64) -> Self {
        Self { content, left: skipped_bytes..content.size_bytes() }
    }

    /// Stores the remaining bytes as a new message.
    ///
    /// # Errors
    /// As [`Pieces::next`], and those of the sink.
    pub(crate) async fn store_in(mut self, mut sink: Box<dyn ContentSink>) -> Result<Ingested, StoreError> {
        while let Some(piece) = self.next().await? {
            sink.write(&piece).await?;
        }
        sink.finish().await
    }

    /// The next bytes, never empty; `None` at the end.
    ///
    /// # Errors
    /// Errors of the store; [`StoreError::Damaged`] if the message is shorter than its size.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, StoreError> {
        if self.left.is_empty() {
            return Ok(None);
        }
        let piece = read(self.content, self.left.clone()).await?;
        self.left.start += piece.len() as u64;
        Ok(Some(piece))
    }
}

/// Reads the beginning of a range that is not empty.
///
/// # Errors
/// As [`Pieces::next`].
pub(crate) async fn read(content: &dyn Content, range: Range<u64>) -> Result<Bytes, StoreError> {
    let end = range.end.min(range.start + PIECE_BYTES);
    let piece = content.read(range.start..end).await?;
    if piece.is_empty() {
        return Err(StoreError::Damaged("message shorter than its recorded size".to_owned()));
    }
    Ok(piece)
}

/// The header of a message: complete fields with their CRLF, without the empty line. If it is longer than `bytes_max`,
/// it is cut before the first field that does not fit.
///
/// # Errors
/// As [`Pieces::next`].
pub(crate) async fn header(content: &dyn Content, bytes_max: usize) -> Result<Vec<u8>, StoreError> {
    let mut pieces = Pieces { content, left: 0..content.size_bytes().min(bytes_max as u64) };
    let mut header = Vec::new();
    while let Some(piece) = pieces.next().await? {
        let searched = header.len().saturating_sub(3);
        header.extend_from_slice(&piece);
        if header.starts_with(b"\r\n") {
            return Ok(Vec::new());
        }
        if let Some(end) = memmem::find(&header[searched..], b"\r\n\r\n") {
            header.truncate(searched + end + 2);
            return Ok(header);
        }
    }
    if content.size_bytes() > bytes_max as u64 {
        header.truncate(last_field_start(&header));
    }
    Ok(header)
}

/// Start of the last field, which may be incomplete.
fn last_field_start(header: &[u8]) -> usize {
    let starts_field = |at: &usize| !matches!(header.get(at + 2), None | Some(b' ' | b'\t'));
    memmem::rfind_iter(header, b"\r\n").find(starts_field).map_or(0, |at| at + 2)
}
