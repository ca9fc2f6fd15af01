//! Line-based and binary I/O with a client, with buffered replies: the only owner of both directions of a connection.
//!
//! Every wait has a timeout and every buffer a limit, so that a client that sends single bytes or does not read cannot
//! occupy a session forever. Replies are buffered and written when the session waits for input, so that pipelined
//! commands cost one write (RFC 2920, RFC 2449 6.6).
//!
//! Line endings are reported as they are; the protocol decides how to treat a bare LF.
//!
//! Invariant: bytes read before the TLS handshake are never read as commands after it ([`LineStream::start_tls`]).

#[cfg(test)]
mod tests;

use std::{io, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{Instant, timeout, timeout_at},
};

use crate::listener::{
    connection::{Stream, TlsInfo},
    tls::TlsSettings,
};

/// Size of a read.
const READ_BYTES: usize = 16 * 1024;
/// An empty input buffer with more memory is replaced, so that a long command costs an idle connection nothing.
const IDLE_INPUT_BYTES_MAX: usize = 64 * 1024;
/// Buffered replies are written at once beyond this size.
const WRITE_BYTES: usize = 32 * 1024;
/// An overlong line is skipped up to this size. A client that sends more is disconnected.
const OVERLONG_BYTES_MAX: usize = 1024 * 1024;
/// Timeout for writing a piece of at most 32 KiB: half a kilobyte per second is slower than any link in use.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for writing the last reply.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// After the last reply, input is discarded for this long.
const LINGER: Duration = Duration::from_secs(2);

/// How a line ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LineEnding {
    /// CR LF.
    CrLf,
    /// LF without a CR before it.
    BareLf,
}

/// One line of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Line {
    /// The line without its ending. It may contain bare CRs.
    Complete {
        /// Its bytes.
        bytes: Bytes,
        /// Its line ending.
        ending: LineEnding,
    },
    /// The line exceeded the limit. All of it was read and discarded.
    TooLong {
        /// Its size, ending included.
        size_bytes: usize,
    },
}

/// Why the connection cannot be used any more. It ends the session.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// The client closed the connection.
    #[error("client closed the connection{}", if *.partial { " in the middle of a line" } else { "" })]
    Closed {
        /// Whether a line or literal was incomplete.
        partial: bool,
    },
    /// The client did not send enough data in time.
    #[error("read from client timed out")]
    ReadTimeout,
    /// The client did not accept data in time.
    #[error("write to client timed out")]
    WriteTimeout,
    /// The client sent a line without end.
    #[error("client sent a line of more than {OVERLONG_BYTES_MAX} bytes")]
    EndlessLine,
    /// The connection failed.
    #[error("connection failed: {0}")]
    Io(#[from] io::Error),
}

/// Why TLS could not be started. It ends the session.
#[derive(Debug, thiserror::Error)]
pub enum StartTlsError {
    /// The client sent plaintext after STARTTLS, before the handshake. An attacker may have injected it to have it
    /// executed as if it had been sent over TLS (CVE-2011-0411), so the connection is closed.
    #[error("client sent {bytes} bytes of plaintext after STARTTLS")]
    PipelinedPlaintext {
        /// Number of bytes.
        bytes: usize,
    },
    /// The reply to STARTTLS could not be sent.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// The handshake failed or took too long.
    #[error("TLS handshake failed: {0}")]
    Handshake(io::Error),
}

/// A connection that is read by lines and bytes. Reads are cancel-safe.
pub struct LineStream<S = Stream> {
    stream: S,
    input: BytesMut,
    output: BytesMut,
    /// Bytes of an overlong line that were skipped so far.
    passed_over: usize,
    /// `input[..searched]` has no LF.
    searched: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> LineStream<S> {
    /// Wraps a stream.
    #[must_use]
    pub fn new(stream: S) -> Self {
        Self { stream, input: BytesMut::new(), output: BytesMut::new(), passed_over: 0, searched: 0 }
    }

    /// Reads the next line; `bytes_max` includes its ending. The whole line must arrive within `deadline`. Buffered
    /// output is written before waiting for the client.
    ///
    /// # Errors
    /// [`StreamError`]; then the session must end.
    pub async fn line(&mut self, bytes_max: usize, deadline: Duration) -> Result<Line, StreamError> {
        if let Some(line) = self.take_line(bytes_max)? {
            return Ok(line);
        }
        self.flush().await?;
        let deadline = Instant::now() + deadline;
        loop {
            self.fill(deadline).await?;
            if let Some(line) = self.take_line(bytes_max)? {
                return Ok(line);
            }
        }
    }

    /// Reads available bytes: at least one and at most `bytes_max`, which must be positive.
    ///
    /// # Errors
    /// [`StreamError`]; then the session must end.
    pub async fn read_some(&mut self, bytes_max: usize, deadline: Duration) -> Result<Bytes, StreamError> {
        if self.input.is_empty() {
            self.flush().await?;
            self.fill(Instant::now() + deadline).await?;
        }
        let taken = self.input.len().min(bytes_max);
        Ok(self.consume(taken))
    }

    /// Reads exactly `bytes` bytes within `deadline`. The caller limits the size.
    ///
    /// # Errors
    /// [`StreamError`]; then the session must end.
    pub async fn read_exact(&mut self, bytes: usize, deadline: Duration) -> Result<Bytes, StreamError> {
        if self.input.len() < bytes {
            self.flush().await?;
        }
        let deadline = Instant::now() + deadline;
        while self.input.len() < bytes {
            self.fill(deadline).await?;
        }
        Ok(self.consume(bytes))
    }

    /// Bytes that were read but not consumed yet.
    #[must_use]
    pub fn buffered(&self) -> &[u8] {
        &self.input
    }

    /// Takes up to `bytes` of [`Self::buffered`], without waiting.
    pub fn consume(&mut self, bytes: usize) -> Bytes {
        self.searched = 0;
        let taken = bytes.min(self.input.len());
        self.input.split_to(taken).freeze()
    }

    /// Puts bytes back, so that they are read first.
    pub fn unread(&mut self, bytes: &[u8]) {
        let mut input = BytesMut::with_capacity(bytes.len() + self.input.len());
        input.extend_from_slice(bytes);
        input.extend_from_slice(&self.input);
        self.input = input;
        self.searched = 0;
    }

    /// Waits until at least one more byte is buffered. Writes nothing: for select loops (IDLE) that flush themselves.
    ///
    /// # Errors
    /// [`StreamError`]; then the session must end.
    pub async fn fill_some(&mut self, deadline: Duration) -> Result<(), StreamError> {
        self.fill(Instant::now() + deadline).await
    }

    /// Buffers output, and writes it if there is a lot.
    ///
    /// # Errors
    /// [`StreamError::WriteTimeout`], [`StreamError::Io`]; then the session must end.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), StreamError> {
        for piece in bytes.chunks(WRITE_BYTES) {
            self.output.extend_from_slice(piece);
            if self.output.len() >= WRITE_BYTES {
                self.write_out().await?;
            }
        }
        Ok(())
    }

    /// Writes buffered output.
    ///
    /// # Errors
    /// [`StreamError::WriteTimeout`], [`StreamError::Io`]; then the session must end.
    pub async fn flush(&mut self) -> Result<(), StreamError> {
        if self.output.is_empty() {
            return Ok(());
        }
        self.write_out().await?;
        timeout(WRITE_TIMEOUT, self.stream.flush()).await.map_err(|_| StreamError::WriteTimeout)??;
        Ok(())
    }

    /// [`Self::write`] and [`Self::flush`].
    ///
    /// # Errors
    /// The errors of both.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), StreamError> {
        self.write(bytes).await?;
        self.flush().await
    }

    /// Writes buffered output, closes the sending side (TLS: close_notify) and discards input for a moment: with unread
    /// input the system would reset the connection, and the last reply could be lost.
    pub async fn close(mut self) {
        let written = async {
            self.flush().await?;
            self.stream.shutdown().await?;
            Ok::<_, StreamError>(())
        };
        if !matches!(timeout(CLOSE_TIMEOUT, written).await, Ok(Ok(()))) {
            return;
        }
        let rest = async {
            let mut passed_over = 0;
            while passed_over < OVERLONG_BYTES_MAX {
                self.input.clear();
                match self.stream.read_buf(&mut self.input).await {
                    Ok(bytes) if bytes > 0 => passed_over += bytes,
                    _ => return,
                }
            }
        };
        let _ = timeout(LINGER, rest).await;
    }

    /// The underlying stream.
    #[must_use]
    pub fn get_ref(&self) -> &S {
        &self.stream
    }

    /// The stream, and the bytes that were read but not consumed (IMAP COMPRESS: these are already compressed). Output
    /// must have been flushed.
    #[must_use]
    pub fn into_parts(self) -> (S, Bytes) {
        debug_assert!(self.output.is_empty(), "flush before taking the stream apart");
        (self.stream, self.input.freeze())
    }

    async fn write_out(&mut self) -> Result<(), StreamError> {
        while !self.output.is_empty() {
            let written = timeout(WRITE_TIMEOUT, self.stream.write_buf(&mut self.output))
                .await
                .map_err(|_| StreamError::WriteTimeout)??;
            if written == 0 {
                return Err(io::Error::from(io::ErrorKind::WriteZero).into());
            }
        }
        Ok(())
    }

    async fn fill(&mut self, deadline: Instant) -> Result<(), StreamError> {
        self.input.reserve(READ_BYTES);
        if self.input.is_empty() && self.input.capacity() > IDLE_INPUT_BYTES_MAX {
            self.input = BytesMut::with_capacity(READ_BYTES);
        }
        let read =
            timeout_at(deadline, self.stream.read_buf(&mut self.input)).await.map_err(|_| StreamError::ReadTimeout)?;
        match read {
            Ok(0) => Err(self.closed()),
            Ok(_) => Ok(()),
            // A TLS client that closes without close_notify, and one that resets the connection.
            Err(error) if is_gone(&error) => Err(self.closed()),
            Err(error) => Err(error.into()),
        }
    }

    fn closed(&self) -> StreamError {
        StreamError::Closed { partial: !self.input.is_empty() || self.passed_over > 0 }
    }

    /// Adds input as if it had been read.
    pub(crate) fn give(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    /// Returns a line if it is complete in the buffer. Skips overlong lines.
    pub(crate) fn take_line(&mut self, bytes_max: usize) -> Result<Option<Line>, StreamError> {
        let Some(end) = memchr::memchr(b'\n', &self.input[self.searched..]).map(|at| self.searched + at + 1) else {
            self.searched = self.input.len();
            if self.passed_over + self.input.len() > bytes_max {
                self.passed_over += self.input.len();
                self.consume(self.input.len());
            }
            return if self.passed_over > OVERLONG_BYTES_MAX { Err(StreamError::EndlessLine) } else { Ok(None) };
        };
        let mut bytes = self.consume(end);
        let size_bytes = std::mem::take(&mut self.passed_over) + end;
        if size_bytes > bytes_max {
            return Ok(Some(Line::TooLong { size_bytes }));
        }
        bytes.truncate(end - 1);
        let ending = if bytes.ends_with(b"\r") { LineEnding::CrLf } else { LineEnding::BareLf };
        if ending == LineEnding::CrLf {
            bytes.truncate(end - 2);
        }
        Ok(Some(Line::Complete { bytes, ending }))
    }
}

impl LineStream<Stream> {
    /// The result of the TLS handshake; `None` without TLS.
    #[must_use]
    pub fn tls(&self) -> Option<&Arc<TlsInfo>> {
        self.stream.tls()
    }

    /// Writes buffered output (the reply to STARTTLS) and performs the TLS handshake. After it the session must discard
    /// everything it knows about the client (RFC 3207 4.2).
    ///
    /// # Errors
    /// [`StartTlsError`]; then the connection is closed.
    pub async fn start_tls(mut self, tls: &TlsSettings) -> Result<Self, StartTlsError> {
        let bytes = self.input.len();
        if bytes > 0 {
            return Err(StartTlsError::PipelinedPlaintext { bytes });
        }
        self.flush().await?;
        let stream = self.stream.start_tls(tls).await.map_err(StartTlsError::Handshake)?;
        Ok(Self::new(stream))
    }
}

fn is_gone(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe
    )
}
