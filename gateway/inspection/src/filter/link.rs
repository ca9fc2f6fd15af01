//! Connections to filters, and the reasons why a filter has not checked a message.

use std::io;

use securanet_gateway::model::screening::Action;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
};

/// Size of a reply of a filter.
pub(crate) const REPLY_BYTES_MAX: usize = 1024 * 1024;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

pub(crate) type Link = Box<dyn Stream>;

/// Why a message is not checked.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The filter is at fault, and will probably fail for the next message too.
    #[error("{0}")]
    Filter(String),
    /// The cause is this message, or the load.
    #[error("{0}")]
    Message(String),
    /// This message exceeds a limit, and will at each attempt.
    #[error("{0}")]
    Limit(String),
}

impl Failure {
    pub(crate) fn timeout() -> Self {
        Self::Filter("timeout".to_owned())
    }

    /// What keeps the message from its recipients. A deferral is of no use if each attempt ends alike.
    pub(crate) const fn action(&self) -> Action {
        if matches!(self, Self::Limit(_)) { Action::Quarantine } else { Action::Defer }
    }

    pub(crate) fn invalid(what: &str) -> Self {
        Self::Filter(format!("invalid reply: {what}"))
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let is_end = error.kind() == io::ErrorKind::UnexpectedEof;
        Self::Filter(if is_end { "the filter has closed the connection".to_owned() } else { error.to_string() })
    }
}

pub(crate) async fn connect(address: &str) -> Result<Link, Failure> {
    if address.starts_with('/') {
        return Ok(Box::new(UnixStream::connect(address).await?));
    }
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    Ok(Box::new(tcp))
}
