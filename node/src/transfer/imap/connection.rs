//! A connection to an IMAP server: sends commands, and reads responses with their literals.
//!
//! Every read has a deadline, but a command has none: a slow server that sends something is waited for.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::client::TlsStream;

use super::value::{Condition, condition, literal_bytes};

/// Time without any byte after which a connection counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// Time for the server to accept what is sent.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Bytes of a response without its literals.
const LINE_BYTES_MAX: usize = 16 << 20;
/// Larger literals are skipped. No store accepts such a message.
const LITERAL_BYTES_MAX: u64 = 1 << 30;

/// A byte stream with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {
    /// The TCP connection, for TLS; none if it is encrypted.
    fn into_tcp(self: Box<Self>) -> Option<TcpStream> {
        None
    }
}

impl Stream for TcpStream {
    fn into_tcp(self: Box<Self>) -> Option<TcpStream> {
        Some(*self)
    }
}

impl Stream for TlsStream<TcpStream> {}

/// Why a command has failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// The connection has ended, or cannot be used any more.
    Lost(String),
    /// The server has refused the command.
    Refused(Condition),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Lost(why) => f.write_str(why),
            Self::Refused(Condition { code, text, .. }) if code.is_empty() => f.write_str(text),
            Self::Refused(Condition { code, text, .. }) => write!(f, "[{code}] {text}"),
        }
    }
}

/// A response to a command.
pub(super) enum Response {
    /// An untagged response without `* `, literals included.
    Untagged(Vec<u8>),
    /// The command has succeeded.
    Done(Condition),
}

/// A part of a command.
pub(super) enum Part<'a> {
    /// Sent unchanged.
    Text(&'a str),
    /// Sent as a quoted string or a literal.
    String(&'a [u8]),
}

/// A connection.
pub(super) struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    last_tag: u32,
    /// Whether quoted strings may be UTF-8 (RFC 9755).
    pub(super) utf8: bool,
}

impl Connection {
    /// Uses an open stream; the greeting has not been read.
    pub(super) fn new(stream: Box<dyn Stream>) -> Self {
        Self { stream: BufReader::with_capacity(64 * 1024, stream), last_tag: 0, utf8: false }
    }

    /// The TCP connection, for TLS. Bytes that came before the handshake could be those of an attacker (CVE-2011-0411).
    pub(super) fn into_tcp(self) -> Result<TcpStream, Failure> {
        let tcp = if self.stream.buffer().is_empty() { self.stream.into_inner().into_tcp() } else { None };
        tcp.ok_or_else(|| Failure::Lost("the server sent data between STARTTLS and TLS".to_owned()))
    }

    /// The server's greeting.
    pub(super) async fn greeting(&mut self) -> Result<Condition, Failure> {
        let line = self.response().await?;
        let greeting = line.strip_prefix(b"* ").and_then(condition);
        match greeting {
            Some(greeting) if greeting.name != "BYE" => Ok(greeting),
            Some(bye) => Err(Failure::Lost(bye.text)),
            None => Err(Failure::Lost("this is not an IMAP server".to_owned())),
        }
    }

    /// Sends a command and returns its untagged responses and its result.
    pub(super) async fn run(&mut self, command: &[Part<'_>]) -> Result<(Vec<Vec<u8>>, Condition), Failure> {
        self.send(command).await?;
        let mut responses = Vec::new();
        loop {
            match self.next().await? {
                Response::Untagged(response) => responses.push(response),
                Response::Done(condition) => return Ok((responses, condition)),
            }
        }
    }

    /// Sends a command; [`Self::next`] returns its responses.
    pub(super) async fn send(&mut self, command: &[Part<'_>]) -> Result<(), Failure> {
        self.last_tag += 1;
        let mut line = format!("a{} ", self.last_tag).into_bytes();
        for part in command {
            match part {
                Part::Text(text) => line.extend(text.bytes()),
                Part::String(text) if self.can_quote(text) => {
                    line.push(b'"');
                    for &byte in *text {
                        line.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
                        line.push(byte);
                    }
                    line.push(b'"');
                }
                Part::String(text) => {
                    line.extend(format!("{{{}}}\r\n", text.len()).bytes());
                    self.write(&line).await?;
                    self.continuation().await?;
                    line = text.to_vec();
                }
            }
        }
        line.extend(b"\r\n");
        self.write(&line).await
    }

    fn can_quote(&self, text: &[u8]) -> bool {
        text.iter().all(|byte| matches!(byte, b' '..=b'~') || (self.utf8 && *byte >= 0x80))
    }

    /// Sends a line after a continuation request.
    pub(super) async fn answer(&mut self, line: &str) -> Result<(), Failure> {
        self.write(format!("{line}\r\n").as_bytes()).await
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let stream = self.stream.get_mut();
        let written = timeout(WRITE_TIMEOUT, async {
            stream.write_all(bytes).await?;
            stream.flush().await
        });
        Ok(written.await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??)
    }

    /// Waits until the server requests the rest of a command.
    pub(super) async fn continuation(&mut self) -> Result<(), Failure> {
        loop {
            let line = self.response().await?;
            if line.starts_with(b"+") {
                return Ok(());
            }
            self.interpret(line)?;
        }
    }

    /// The result of AUTHENTICATE. Errors of XOAUTH2 come as another challenge, which gets an empty response.
    pub(super) async fn authenticated(&mut self) -> Result<Condition, Failure> {
        loop {
            let line = self.response().await?;
            if line.starts_with(b"+") {
                self.answer("").await?;
            } else if let Some(Response::Done(done)) = self.interpret(line)? {
                return Ok(done);
            }
        }
    }

    /// The next response to the last command.
    pub(super) async fn next(&mut self) -> Result<Response, Failure> {
        loop {
            let line = self.response().await?;
            if let Some(response) = self.interpret(line)? {
                return Ok(response);
            }
        }
    }

    fn interpret(&self, mut line: Vec<u8>) -> Result<Option<Response>, Failure> {
        if line.starts_with(b"* ") {
            line.drain(..2);
            return match condition(&line) {
                Some(bye) if bye.name == "BYE" => Err(Failure::Lost(bye.text)),
                _ => Ok(Some(Response::Untagged(line))),
            };
        }
        let tag = format!("a{} ", self.last_tag);
        match line.strip_prefix(tag.as_bytes()).and_then(condition) {
            Some(done) if done.name == "OK" => Ok(Some(Response::Done(done))),
            Some(refused) => Err(Failure::Refused(refused)),
            // Some servers answer an empty line, or a continuation request that nobody waits for.
            None => Ok(None),
        }
    }

    /// Reads a response to its end, literals included.
    async fn response(&mut self) -> Result<Vec<u8>, Failure> {
        let mut response = Vec::new();
        self.line(&mut response, LINE_BYTES_MAX).await?;
        // Only untagged responses have literals, and the text of a condition may end like one.
        let has_literals = response.strip_prefix(b"* ").is_some_and(|rest| condition(rest).is_none());
        let mut begin = 0;
        let mut line_bytes = response.len();
        loop {
            match literal_bytes(&response[begin..]).filter(|_| has_literals) {
                None => return Ok(response),
                Some(bytes) if bytes <= LITERAL_BYTES_MAX => self.bytes(bytes, Some(&mut response)).await?,
                Some(bytes) => {
                    self.bytes(bytes, None).await?;
                    let end = response.iter().rposition(|&byte| byte == b'{').unwrap_or(begin);
                    response.truncate(end);
                    response.extend(b"NIL ");
                }
            }
            begin = response.len();
            self.line(&mut response, LINE_BYTES_MAX.saturating_sub(line_bytes)).await?;
            line_bytes += response.len() - begin;
        }
    }

    async fn line(&mut self, line: &mut Vec<u8>, bytes_max: usize) -> Result<(), Failure> {
        let begin = line.len();
        loop {
            let buffer = fill(&mut self.stream).await?;
            let end = buffer.iter().position(|&byte| byte == b'\n').map(|end| end + 1);
            let taken = end.unwrap_or(buffer.len());
            line.extend(&buffer[..taken]);
            self.stream.consume(taken);
            if end.is_some() {
                return Ok(());
            }
            if line.len() - begin > bytes_max {
                return Err(Failure::Lost("the server sent a response of more than 16 MiB".to_owned()));
            }
        }
    }

    /// Reads so many bytes, and keeps them if there is a buffer.
    async fn bytes(&mut self, count: u64, mut kept: Option<&mut Vec<u8>>) -> Result<(), Failure> {
        let mut rest = count;
        while rest > 0 {
            let buffer = fill(&mut self.stream).await?;
            let taken = usize::try_from(rest).unwrap_or(usize::MAX).min(buffer.len());
            if let Some(kept) = &mut kept {
                kept.extend(&buffer[..taken]);
            }
            self.stream.consume(taken);
            rest -= taken as u64;
        }
        Ok(())
    }
}

/// Waits for the next bytes.
async fn fill(stream: &mut BufReader<Box<dyn Stream>>) -> Result<&[u8], Failure> {
    let buffer = timeout(SILENCE_MAX, stream.fill_buf()).await;
    let buffer = buffer.map_err(|_| Failure::Lost("the server has sent nothing for 5 minutes".to_owned()))??;
    if buffer.is_empty() { Err(Failure::Lost("the server has closed the connection".to_owned())) } else { Ok(buffer) }
}
