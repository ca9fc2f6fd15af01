//! Errors that end an IMAP connection, with their texts for the log and the client.
//!
//! A failed command is not an error here: it gets a tagged NO or BAD ([`crate::response::Tagged`]), and the session
//! continues. `Display` is the text for the log, [`ImapError::bye_text`] the one for the client.

use securanet_gateway::listener::line::{StartTlsError, StreamError};

/// Reason why a connection ends.
#[derive(Debug, thiserror::Error)]
pub enum ImapError {
    /// The client disconnected or timed out, or the connection failed.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// The client sent nothing for too long (RFC 9051 5.4).
    #[error("inactivity timeout")]
    Inactive,
    /// The client did not log in in time.
    #[error("login timeout")]
    LoginTimeout,
    /// The client sent too many invalid commands.
    #[error("{0} consecutive invalid commands")]
    TooManyBadCommands(u32),
    /// The client failed to log in too often.
    #[error("{0} failed login attempts")]
    TooManyFailedLogins(u32),
    /// The client sent a non-synchronizing literal (RFC 7888 `+`) above the limit.
    #[error("unsolicited literal of {bytes} bytes exceeds the limit")]
    UnwantedLiteral {
        /// Announced size.
        bytes: u64,
    },
    /// TLS could not be started.
    #[error(transparent)]
    StartTls(#[from] StartTlsError),
    /// The node is shutting down.
    #[error("server shutting down")]
    Draining,
    /// The account's credentials or status changed.
    #[error("account credentials or status changed")]
    LoginEnded,
    /// The same, while a command was in progress.
    #[error("account credentials or status changed during a command")]
    Interrupted,
    /// The selected mailbox was deleted by another session.
    #[error("selected mailbox deleted")]
    MailboxDeleted,
    /// A store failed during a literal whose size was already sent. The connection is closed, because the client would
    /// read any other bytes as the rest of the literal.
    #[error("message read failed after its size was sent: {0}")]
    ContentLost(securanet_gateway::model::StoreError),
}

impl ImapError {
    /// Text of the BYE response; `None` if the client cannot receive it, or would read it as part of a literal.
    #[must_use]
    pub const fn bye_text(&self) -> Option<&'static str> {
        match self {
            Self::Stream(StreamError::ReadTimeout) | Self::Inactive => Some("Disconnected for inactivity"),
            Self::Stream(_) | Self::StartTls(_) | Self::ContentLost(_) | Self::Interrupted => None,
            Self::LoginTimeout => Some("Disconnected for inactivity during login"),
            Self::TooManyBadCommands(_) => Some("Too many invalid IMAP commands"),
            Self::TooManyFailedLogins(_) => Some("Too many failed login attempts"),
            Self::UnwantedLiteral { .. } => Some("[TOOBIG] Literal size too large"),
            Self::Draining => Some("[UNAVAILABLE] Server shutting down, please reconnect"),
            Self::LoginEnded => Some("[UNAVAILABLE] Account changed, please log in again"),
            Self::MailboxDeleted => Some("Selected mailbox was deleted, please reconnect"),
        }
    }
}
