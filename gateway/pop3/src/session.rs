//! The driver of a POP3 session: owns the socket, and runs the states.

mod authorization;
mod transaction;
mod update;

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use securanet_gateway::{
    listener::{
        connection::{Connection, LoginNotifier, Protocol, Refusal, Shutdown},
        line::{Line, LineStream, StreamError},
        tls::TlsSettings,
    },
    login::{Authenticator, SaslContext},
    store::{BoxFuture, client::StoreClient},
};
use tokio::time::Instant;

use self::authorization::Authorization;
use crate::{
    command::COMMAND_BYTES_MAX,
    metric,
    reply::{Code, Reply},
};

/// RFC 1939 3: the autologout timer has at least ten minutes.
const AUTOLOGOUT: Duration = Duration::from_secs(600);
/// A client that has not authenticated within this time is disconnected, as in IMAP. Until then it uses one of the few
/// unauthenticated connections that its address may have.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(180);
/// After this many errors the client is disconnected: it is not a mail program, or out of sync.
const ERRORS_MAX: u32 = 20;

/// The POP3 server of the process, shared by its listeners.
pub struct Pop3 {
    client: StoreClient,
    authenticator: Arc<Authenticator>,
}

/// How a session ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Quit,
    Closed,
    Timeout,
    Drained,
    /// The account's credentials changed, or it was suspended or deleted.
    Revoked,
    /// The account is in another shard now.
    Moved,
    Errors,
    /// The session lost the maildrop lock, or a message could not be sent completely.
    Lost,
    Tls,
}

/// Input of a session.
enum Input {
    Line(Bytes),
    TooLong,
    Draining,
}

/// The connection and its properties, shared by all states.
struct ClientConnection {
    stream: LineStream,
    peer: IpAddr,
    trusted: bool,
    tls: Option<Arc<TlsSettings>>,
    shutdown: Shutdown,
    errors: u32,
    login_notifier: LoginNotifier,
    /// Deadline for the login; `None` once the client is authenticated.
    login_until: Option<Instant>,
}

impl Pop3 {
    /// A server with a store and the authenticator of the process.
    #[must_use]
    pub fn new(client: StoreClient, authenticator: Arc<Authenticator>) -> Arc<Self> {
        Arc::new(Self { client, authenticator })
    }

    async fn session(self: Arc<Self>, connection: Connection) -> End {
        let connection = ClientConnection {
            peer: connection.peer.ip(),
            trusted: connection.trusted,
            tls: connection.tls,
            shutdown: connection.shutdown,
            stream: LineStream::new(connection.stream),
            errors: 0,
            login_notifier: connection.login_notifier,
            login_until: Some(Instant::now() + LOGIN_TIMEOUT),
        };
        let transaction = match Authorization::new(self, connection).run().await {
            Ok(transaction) => transaction,
            Err(end) => return end,
        };
        match transaction.run().await {
            Ok(update) => update.run().await,
            Err(end) => end,
        }
    }
}

impl Protocol for Pop3 {
    fn name(&self) -> &'static str {
        "pop3"
    }

    fn serve(self: Arc<Self>, connection: Connection) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let end = self.session(connection).await;
            tracing::debug!(end = end.name(), "session ended");
            metric::session_ended(end.name());
        })
    }

    fn refusal(&self, why: Refusal) -> &'static str {
        match why {
            Refusal::TooManyConnections => "-ERR [SYS/TEMP] Too many connections, try again later.\r\n",
            Refusal::TooManyFromAddress => "-ERR [SYS/TEMP] Too many connections from your address.\r\n",
            Refusal::Banned => "-ERR [SYS/TEMP] Your address is banned.\r\n",
            Refusal::Draining => "-ERR [SYS/TEMP] Server shutting down.\r\n",
        }
    }
}

impl ClientConnection {
    /// The next command line, or `Draining` if the node shuts down first.
    async fn next(&mut self) -> Result<Input, StreamError> {
        let patience = self.patience();
        tokio::select! {
            biased;
            line = self.stream.line(COMMAND_BYTES_MAX, patience) => Ok(match line? {
                Line::Complete { bytes, .. } => Input::Line(bytes),
                Line::TooLong { .. } => Input::TooLong,
            }),
            () = self.shutdown.draining() => Ok(Input::Draining),
        }
    }

    /// Timeout for the next line.
    fn patience(&self) -> Duration {
        self.login_until.map_or(AUTOLOGOUT, |until| until.saturating_duration_since(Instant::now()))
    }

    /// The client has logged in.
    fn logged_in(&mut self) {
        self.login_notifier.logged_in();
        self.login_until = None;
    }

    /// Buffers a reply. It is sent when the session waits for the next command.
    async fn reply(&mut self, reply: &Reply) -> Result<(), End> {
        self.stream.write(reply.as_bytes()).await.map_err(|error| End::of(&error))
    }

    /// Buffers an error reply. Too many errors end the session.
    async fn error(&mut self, reply: &Reply) -> Result<(), End> {
        self.errors += 1;
        if self.errors >= ERRORS_MAX {
            let _ = self.reply(&Reply::err(None, "Too many invalid commands.")).await;
            return Err(End::Errors);
        }
        self.reply(reply).await
    }

    fn sasl(&self) -> SaslContext {
        SaslContext::new(self.stream.get_ref(), self.peer, self.trusted)
    }

    /// Sends a last reply if the protocol allows one, and closes the connection.
    async fn close(mut self, end: End) -> End {
        match end {
            End::Drained => {
                let _ = self.reply(&Reply::err(Some(Code::SysTemp), "Server shutting down.")).await;
            }
            // With the code AUTH, clients would prompt for the password (RFC 3206).
            End::Moved => {
                let _ = self.reply(&Reply::err(Some(Code::SysTemp), "Account was moved, connect again.")).await;
            }
            End::Revoked => {
                let _ =
                    self.reply(&Reply::err(Some(Code::Auth), "Account or credentials changed, log in again.")).await;
            }
            // RFC 1939 3: no reply after a timeout. Within a message, a reply would become part of it.
            End::Timeout | End::Closed | End::Lost | End::Tls => return end,
            End::Quit | End::Errors => {}
        }
        self.stream.close().await;
        end
    }
}

impl End {
    const fn of(error: &StreamError) -> Self {
        match error {
            StreamError::ReadTimeout | StreamError::WriteTimeout => Self::Timeout,
            StreamError::EndlessLine => Self::Errors,
            StreamError::Closed { .. } | StreamError::Io(_) => Self::Closed,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Quit => "quit",
            Self::Closed => "closed",
            Self::Timeout => "timeout",
            Self::Drained => "drained",
            Self::Revoked | Self::Moved => "revoked",
            Self::Errors => "errors",
            Self::Lost => "lost",
            Self::Tls => "tls",
        }
    }
}
