//! A client's byte stream: TCP or any other transport, with or without TLS.
//!
//! A single type, so that a session can switch to TLS (STARTTLS). It buffers nothing, except bytes that were read
//! together with the PROXY header; these are returned first.
//!
//! It acknowledges input at once while more of it is expected. Many clients write a literal or a message and the line end
//! after it separately; with Nagle's algorithm, their system sends the second piece when the first is acknowledged, which
//! a receiver delays by 40 ms if it has nothing to send.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Buf, Bytes};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;

use crate::{
    listener::{proxy, tls::TlsSettings},
    metric,
};

/// Result of a TLS handshake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsInfo {
    /// `TLSv1.2` or `TLSv1.3`, as in Received fields.
    pub version: &'static str,
    /// The cipher suite's IANA name.
    pub cipher: String,
    /// The server name that the client requested (RFC 6066 3), in lower case.
    pub server_name: Option<String>,
    /// RFC 9266 `tls-exporter` channel binding; only with TLS 1.3, where it is always unique.
    pub exporter: Option<[u8; 32]>,
    /// SHA-256 of the client certificate. The client has proved that it has the key.
    pub client_certificate: Option<[u8; 32]>,
}

trait Io: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Io for T {}

/// The transport below TLS.
struct Clear {
    /// Bytes already read from `io`; they come first.
    first: Bytes,
    /// Nothing has been read yet, and a PROXY header would be an error.
    guarded: bool,
    /// Bytes were received since the last ones were sent.
    is_unanswered: bool,
    io: ClearIo,
}

enum ClearIo {
    Tcp(TcpStream),
    Any(Box<dyn Io>),
}

impl ClearIo {
    /// Sends the acknowledgement of received bytes now. The option is not permanent: the system resets it.
    fn acknowledge(&self) {
        #[cfg(target_os = "linux")]
        if let Self::Tcp(tcp) = self {
            let _ = tcp.set_quickack(true);
        }
    }
}

enum Layer {
    Clear(Clear),
    Tls(Box<TlsStream<Clear>>, Arc<TlsInfo>),
}

/// A client's byte stream.
pub struct Stream {
    layer: Layer,
}

impl Stream {
    /// A client's TCP connection. Reading fails with `InvalidData` if it begins with a PROXY header: only configured
    /// proxies may send one.
    #[must_use]
    pub fn from_tcp(tcp: TcpStream) -> Self {
        Self::clear(Clear { first: Bytes::new(), guarded: true, is_unanswered: false, io: ClearIo::Tcp(tcp) })
    }

    /// A proxy's TCP connection after its header; `first` are bytes that were already read.
    #[must_use]
    pub(crate) fn from_proxied_tcp(tcp: TcpStream, first: Bytes) -> Self {
        Self::clear(Clear { first, guarded: false, is_unanswered: false, io: ClearIo::Tcp(tcp) })
    }

    /// Any other transport (tests: [`tokio::io::duplex`]).
    #[must_use]
    pub fn from_io(io: impl AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static) -> Self {
        Self::clear(Clear { first: Bytes::new(), guarded: true, is_unanswered: false, io: ClearIo::Any(Box::new(io)) })
    }

    const fn clear(clear: Clear) -> Self {
        Self { layer: Layer::Clear(clear) }
    }

    /// Performs the server side of a TLS handshake, with the timeout in the settings.
    ///
    /// In an existing session, the caller must discard all plaintext that was read before (see
    /// [`crate::listener::line::LineStream::start_tls`]).
    ///
    /// # Errors
    /// `TimedOut`; the error of the handshake; `InvalidInput` if TLS is already active.
    pub async fn start_tls(self, tls: &TlsSettings) -> io::Result<Self> {
        let Layer::Clear(clear) = self.layer else {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "TLS is already active"));
        };
        let handshake = tls.acceptor().accept(clear);
        let stream = tokio::time::timeout(tls.handshake_timeout(), handshake)
            .await
            .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "TLS handshake timed out"))??;
        let info = Arc::new(TlsInfo::of(stream.get_ref().1));
        metric::handshake_done(info.version);
        Ok(Self { layer: Layer::Tls(Box::new(stream), info) })
    }

    /// The result of the TLS handshake; `None` without TLS.
    #[must_use]
    pub fn tls(&self) -> Option<&Arc<TlsInfo>> {
        match &self.layer {
            Layer::Clear(_) => None,
            Layer::Tls(_, info) => Some(info),
        }
    }
}

impl TlsInfo {
    fn of(connection: &rustls::ServerConnection) -> Self {
        let modern = connection.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3);
        // RFC 9266 4.1: this label, a context of length zero, 32 bytes.
        let exporter = modern
            .then(|| connection.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", Some(b"")).ok())
            .flatten();
        Self {
            version: if modern { "TLSv1.3" } else { "TLSv1.2" },
            cipher: connection
                .negotiated_cipher_suite()
                .and_then(|suite| suite.suite().as_str())
                .unwrap_or("unknown")
                .replace("TLS13_", "TLS_"),
            server_name: connection.server_name().map(str::to_ascii_lowercase),
            exporter,
            client_certificate: connection.peer_certificates().and_then(<[_]>::first).map(|shown| sha256(shown)),
        }
    }
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes);
    let mut out = [0; 32];
    out.copy_from_slice(digest.as_ref());
    out
}

impl AsyncRead for Clear {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.first.is_empty() {
            let taken = self.first.len().min(buf.remaining());
            buf.put_slice(&self.first[..taken]);
            self.first.advance(taken);
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        let read = match &mut self.io {
            ClearIo::Tcp(io) => Pin::new(io).poll_read(cx, buf),
            ClearIo::Any(io) => Pin::new(io).poll_read(cx, buf),
        };
        if read.is_ready() {
            self.is_unanswered = true;
        } else if std::mem::take(&mut self.is_unanswered) {
            self.io.acknowledge();
        }
        if self.guarded && read.is_ready() {
            self.guarded = false;
            if proxy::begins(&buf.filled()[before..]) {
                let what = "PROXY header from a peer that is not a configured proxy";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, what)));
            }
        }
        read
    }
}

impl AsyncWrite for Clear {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // The acknowledgement is sent with these bytes.
        self.is_unanswered = false;
        match &mut self.io {
            ClearIo::Tcp(io) => Pin::new(io).poll_write(cx, bytes),
            ClearIo::Any(io) => Pin::new(io).poll_write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            ClearIo::Tcp(io) => Pin::new(io).poll_flush(cx),
            ClearIo::Any(io) => Pin::new(io).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            ClearIo::Tcp(io) => Pin::new(io).poll_shutdown(cx),
            ClearIo::Any(io) => Pin::new(io).poll_shutdown(cx),
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.layer {
            Layer::Clear(io) => Pin::new(io).poll_read(cx, buf),
            Layer::Tls(io, _) => Pin::new(io).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.layer {
            Layer::Clear(io) => Pin::new(io).poll_write(cx, bytes),
            Layer::Tls(io, _) => Pin::new(io).poll_write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.layer {
            Layer::Clear(io) => Pin::new(io).poll_flush(cx),
            Layer::Tls(io, _) => Pin::new(io).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.layer {
            Layer::Clear(io) => Pin::new(io).poll_shutdown(cx),
            Layer::Tls(io, _) => Pin::new(io).poll_shutdown(cx),
        }
    }
}
