//! Reads commands and literals from a connection, and writes responses to it.
//!
//! Commands are delimited here, but not parsed. A refused command is discarded up to its end, so that no part of it is
//! ever read as a command. The number of discarded bytes is limited; above the limit, the session ends.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use securanet_gateway::listener::{
    connection::{Stream, TlsInfo},
    line::{Line, LineStream, StartTlsError, StreamError},
    tls::TlsSettings,
};

use super::transport::Transport;
use crate::{
    error::ImapError,
    grammar::framing::{Frame, Framer, Limits, LiteralHeader, literal_header},
};

/// Bytes kept of a discarded line, enough for a literal header at its end.
const TAIL_BYTES: usize = 64;

/// A connection as a sequence of commands.
pub(crate) struct Wire {
    lines: LineStream<Transport>,
    framer: Framer,
}

impl Wire {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { lines: LineStream::new(Transport::Plain(stream)), framer: Framer::default() }
    }

    /// Properties of the TLS session.
    pub(crate) fn tls(&self) -> Option<&Arc<TlsInfo>> {
        self.lines.get_ref().tls()
    }

    /// Scans the received bytes of the next command.
    pub(crate) fn poll(&mut self, limits: &Limits) -> Frame {
        self.framer.poll(self.lines.buffered(), limits)
    }

    /// Accepts the literal that was just found as part of the command; `false` if it is too large.
    pub(crate) fn accept(&mut self, header: &LiteralHeader, next: usize, limits: &Limits) -> bool {
        self.framer.accept(header, next, limits)
    }

    /// Received bytes that were not consumed.
    pub(crate) fn buffered(&self) -> &[u8] {
        self.lines.buffered()
    }

    /// Consumes the bytes that the framer has found; the next command begins after them.
    pub(crate) fn take(&mut self, bytes: usize) -> Bytes {
        self.framer = Framer::default();
        self.lines.consume(bytes)
    }

    /// Consumes the received part of a command up to its current line.
    pub(crate) fn take_to_line(&mut self) {
        let bytes = self.framer.line_begin();
        self.take(bytes);
    }

    /// Waits for more bytes. Cancellation-safe.
    pub(crate) async fn fill(&mut self, deadline: Duration) -> Result<(), StreamError> {
        self.lines.fill_some(deadline).await
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), StreamError> {
        self.lines.write(bytes).await
    }

    pub(crate) async fn flush(&mut self) -> Result<(), StreamError> {
        self.lines.flush().await
    }

    /// Reads a line within a command: a SASL response, DONE, or the text after a message literal.
    pub(crate) async fn line(&mut self, bytes_max: usize, deadline: Duration) -> Result<Option<Bytes>, StreamError> {
        match self.lines.line(bytes_max, deadline).await? {
            Line::Complete { bytes, .. } => Ok(Some(bytes)),
            Line::TooLong { .. } => Ok(None),
        }
    }

    /// Reads some bytes of a literal.
    pub(crate) async fn some(&mut self, bytes_max: u64, deadline: Duration) -> Result<Bytes, StreamError> {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        self.lines.read_some(bytes_max, deadline).await
    }

    /// Discards `bytes`, then the rest of the command: up to the end of its line, and further through
    /// non-synchronizing literals. At a literal for which the client waits, the command ends: the client does not send
    /// it after the tagged response.
    pub(crate) async fn discard(
        &mut self,
        mut bytes: u64,
        bytes_max: u64,
        deadline: Duration,
    ) -> Result<(), ImapError> {
        self.framer = Framer::default();
        let mut allowed = bytes_max;
        loop {
            allowed = allowed.checked_sub(bytes).ok_or(ImapError::UnwantedLiteral { bytes })?;
            while bytes > 0 {
                bytes -= self.some(bytes, deadline).await?.len() as u64;
            }
            match self.discard_line(&mut allowed, deadline).await? {
                Some(header) if header.non_synchronizing => bytes = header.bytes,
                _ => return Ok(()),
            }
        }
    }

    async fn discard_line(
        &mut self,
        allowed: &mut u64,
        deadline: Duration,
    ) -> Result<Option<LiteralHeader>, ImapError> {
        let mut tail = Vec::with_capacity(2 * TAIL_BYTES);
        loop {
            let buffered = self.lines.buffered();
            let end = memchr::memchr(b'\n', buffered);
            let seen = end.unwrap_or(buffered.len());
            tail.extend_from_slice(&buffered[seen.saturating_sub(TAIL_BYTES)..seen]);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            let bytes = seen + usize::from(end.is_some());
            self.lines.consume(bytes);
            let bytes = bytes as u64;
            *allowed = allowed.checked_sub(bytes).ok_or(ImapError::UnwantedLiteral { bytes })?;
            if end.is_some() {
                return Ok(literal_header(tail.strip_suffix(b"\r").unwrap_or(&tail)).map(|(header, _)| header));
            }
            self.lines.flush().await?;
            self.lines.fill_some(deadline).await?;
        }
    }

    /// Starts TLS. Closes the connection if plaintext was received after STARTTLS.
    pub(crate) async fn start_tls(mut self, tls: &TlsSettings) -> Result<Self, ImapError> {
        let plaintext_bytes = self.lines.buffered().len();
        if plaintext_bytes > 0 {
            return Err(StartTlsError::PipelinedPlaintext { bytes: plaintext_bytes }.into());
        }
        self.lines.flush().await?;
        let (Transport::Plain(stream), _) = self.lines.into_parts() else {
            return Err(StartTlsError::PipelinedPlaintext { bytes: 0 }.into());
        };
        Ok(Self::new(stream.start_tls(tls).await.map_err(StartTlsError::Handshake)?))
    }

    /// Enables compression.
    pub(crate) async fn compress(mut self) -> Result<Self, ImapError> {
        self.lines.flush().await?;
        let (transport, first) = self.lines.into_parts();
        Ok(Self { lines: LineStream::new(transport.compressed(&first)), framer: Framer::default() })
    }

    /// Whether the connection is compressed.
    pub(crate) fn is_compressed(&self) -> bool {
        matches!(self.lines.get_ref(), Transport::Deflate(_))
    }

    /// Writes buffered bytes and closes the connection.
    pub(crate) async fn close(self) {
        self.lines.close().await;
    }
}
