//! TRANSACTION state (RFC 1939 5): the session has locked the maildrop, and reads it.

use std::{fmt::Write as _, sync::Arc, time::Duration};

use securanet_gateway::{
    login::Login,
    mail::line_endings::LineEndings,
    model::{
        EmailId, MailboxId, MailboxName, StoreError, Uid,
        account::{AccountRefusal, UidSet},
        queries,
    },
    store::{
        Content,
        client::{AccountLocation, StoreClient},
    },
};
use tokio::time::timeout;

use super::{ClientConnection, End, Input, Pop3, update::Update};
use crate::{
    command::{Command, MessageNumber},
    lease::{Lease, LeaseError},
    maildrop::{Entry, Maildrop, NoMessage},
    metric,
    reply::{Code, Reply, capabilities},
    stuffing::Stuffing,
    top::Top,
};

/// Rows per query when a maildrop is opened.
const ROWS_MAX: u32 = 1000;
/// Maximum number of messages in a session. The others become visible after these are deleted.
const MESSAGES_MAX: usize = 500_000;
/// Size of the pieces in which a message is read.
const PIECE_BYTES: u64 = 64 * 1024;
/// Size of the pieces in which a list is sent.
const LIST_PIECE_BYTES: usize = 32 * 1024;
/// Timeout for a response or a piece from the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// A client with a locked maildrop.
pub(super) struct Transaction {
    pop3: Arc<Pop3>,
    connection: ClientConnection,
    login: Login,
    mailbox: MailboxId,
    maildrop: Maildrop,
    lease: Lease,
}

/// Why a command failed.
enum Fault {
    /// Send this reply and continue.
    Reply(Reply),
    /// End the session.
    End(End),
}

impl Transaction {
    /// Locks and lists the maildrop. On failure, returns the connection and the reply for the client.
    pub(super) async fn open(
        pop3: Arc<Pop3>,
        mut connection: ClientConnection,
        login: Login,
    ) -> Result<Self, (ClientConnection, Reply)> {
        // The lock, and then the list, include everything that was acknowledged before.
        let client = pop3.client.for_session();
        let lease = match Lease::acquire(client.clone(), login.place).await {
            Ok(lease) => lease,
            Err(error) => return Err((connection, lease_error_reply(&error))),
        };
        let (mailbox, maildrop) = match list(&client, login.place).await {
            Ok(listed) => listed,
            Err(error) => {
                tracing::warn!(%error, "maildrop not opened, store failed");
                metric::maildrop("failed");
                lease.release().await;
                return Err((connection, store_error_reply(&error)));
            }
        };
        let (messages, bytes) = maildrop.stat();
        metric::maildrop("opened");
        tracing::info!(messages, bytes, "maildrop opened");
        // If sending fails, the next read ends the session.
        let reply = Reply::ok(format_args!("{messages} messages ({bytes} octets)"));
        let _ = connection.reply(&reply).await;
        Ok(Self { pop3, connection, login, mailbox, maildrop, lease })
    }

    /// Runs until QUIT. If the session ends otherwise, the lock is released and nothing is deleted.
    pub(super) async fn run(mut self) -> Result<Update, End> {
        let end = loop {
            match self.next_command().await {
                Ok(true) => {}
                Ok(false) => return Ok(self.into_update()),
                Err(end) => break end,
            }
        };
        let Self { connection, lease, .. } = self;
        // Release the lock at once, so that the client can reconnect.
        let (end, ()) = tokio::join!(connection.close(end), lease.release());
        Err(end)
    }

    /// Handles one command; `false` after QUIT.
    async fn next_command(&mut self) -> Result<bool, End> {
        let input = tokio::select! {
            biased;
            () = self.login.ended() => return Err(if self.login.has_moved() { End::Moved } else { End::Revoked }),
            input = self.connection.next() => input.map_err(|error| End::of(&error))?,
        };
        let line = match input {
            Input::Line(line) => line,
            Input::TooLong => {
                return self.connection.error(&Reply::err(None, "Command line too long.")).await.map(|()| true);
            }
            Input::Draining => return Err(End::Drained),
        };
        let command = match Command::parse(&line) {
            Ok(Command::Quit) => return Ok(false),
            Ok(command) => command,
            Err(error) => return self.connection.error(&error.into()).await.map(|()| true),
        };
        if self.connection.shutdown.is_draining() {
            return Err(End::Drained);
        }
        let login = self.login.clone();
        let outcome = tokio::select! {
            biased;
            // No reply is possible within a message.
            () = login.ended() => return Err(End::Lost),
            outcome = self.execute(command) => outcome,
        };
        match outcome {
            Ok(()) => Ok(true),
            Err(Fault::Reply(reply)) => self.connection.error(&reply).await.map(|()| true),
            Err(Fault::End(end)) => Err(end),
        }
    }

    async fn execute(&mut self, command: Command) -> Result<(), Fault> {
        self.keep_lease().await?;
        let reply = match command {
            Command::Noop => Reply::ok("Done."),
            Command::Stat => {
                let (messages, bytes) = self.maildrop.stat();
                Reply::ok(format_args!("{messages} {bytes}"))
            }
            Command::List(None) => return self.list(|_, entry| entry.size_bytes.to_string()).await,
            Command::List(Some(number)) => {
                Reply::ok(format_args!("{number} {}", self.maildrop.get(number)?.size_bytes))
            }
            Command::Uidl(None) => return self.list(Maildrop::unique_id).await,
            Command::Uidl(Some(number)) => {
                Reply::ok(format_args!("{number} {}", self.maildrop.unique_id(self.maildrop.get(number)?)))
            }
            Command::Dele(number) => {
                self.maildrop.delete(number)?;
                Reply::ok("Marked to be deleted.")
            }
            Command::Rset => {
                self.maildrop.reset();
                Reply::ok("Deletion marks removed.")
            }
            Command::Capa => self.capa(),
            Command::Retr(number) => return self.retr(number).await,
            Command::Top(number, lines) => return self.top(number, lines).await,
            Command::User(_) | Command::Pass(_) | Command::Auth { .. } | Command::AuthList => {
                return Err(Fault::Reply(Reply::err(None, "Already logged in.")));
            }
            Command::Stls | Command::Utf8 | Command::Quit => {
                return Err(Fault::Reply(Reply::err(None, "Command not allowed in this state.")));
            }
        };
        Ok(self.connection.reply(&reply).await?)
    }

    async fn keep_lease(&mut self) -> Result<(), Fault> {
        match self.lease.renew_if_needed().await {
            Ok(()) => Ok(()),
            Err(error) => {
                tracing::info!(%error, "maildrop lock lost");
                // Between two commands a reply is possible. `send` handles a lock that is lost within a message.
                let _ = self.connection.reply(&lease_error_reply(&error)).await;
                Err(Fault::End(End::Errors))
            }
        }
    }

    /// Sends a line for each message, in pieces: the list of a large maildrop has megabytes, and a client may read it
    /// slowly.
    async fn list(&mut self, what: fn(&Maildrop, &Entry) -> String) -> Result<(), Fault> {
        let (messages, bytes) = self.maildrop.stat();
        let head = Reply::ok(format_args!("{messages} messages ({bytes} octets)"));
        self.connection.reply(&head).await?;
        let mut piece = String::new();
        for (number, entry) in self.maildrop.iter() {
            let _ = write!(piece, "{number} {}\r\n", what(&self.maildrop, entry));
            if piece.len() >= LIST_PIECE_BYTES {
                self.connection.stream.write(piece.as_bytes()).await.map_err(|error| Fault::End(End::of(&error)))?;
                piece.clear();
                self.lease.renew_if_needed().await.map_err(|_| Fault::End(End::Lost))?;
            }
        }
        piece.push_str(".\r\n");
        self.connection.stream.write(piece.as_bytes()).await.map_err(|error| Fault::End(End::of(&error)))
    }

    fn capa(&self) -> Reply {
        let context = self.connection.sasl();
        let mechanisms = self.pop3.authenticator.mechanisms(&context);
        Reply::list("capabilities", capabilities(&mechanisms, context.is_private(), false))
    }

    async fn retr(&mut self, number: MessageNumber) -> Result<(), Fault> {
        let content = self.open_message(self.maildrop.get(number)?.email).await?;
        let reply = Reply::ok(format_args!("{} octets", content.size_bytes()));
        self.connection.reply(&reply).await?;
        self.send(content.as_ref(), None).await?;
        metric::retrieved();
        Ok(())
    }

    async fn top(&mut self, number: MessageNumber, lines: u32) -> Result<(), Fault> {
        let content = self.open_message(self.maildrop.get(number)?.email).await?;
        self.connection.reply(&Reply::ok("Top of message follows.")).await?;
        self.send(content.as_ref(), Some(Top::new(lines))).await
    }

    async fn open_message(&self, email: EmailId) -> Result<Box<dyn Content>, Fault> {
        let AccountLocation { group, account } = self.login.place;
        let opened = self.pop3.client.store().open(group, account, email);
        match with_timeout(opened).await {
            Ok(content) => Ok(content),
            // Deleted through IMAP, which ignores maildrop locks.
            Err(StoreError::NotFound) => Err(Fault::Reply(Reply::err(None, "Message was deleted by another session."))),
            Err(error) => {
                tracing::warn!(%error, %email, "message not opened, store failed");
                Err(Fault::Reply(store_error_reply(&error)))
            }
        }
    }

    /// Sends a message, or its top, in pieces. Each line ends with CRLF (RFC 1939 3), also in messages that were stored by
    /// an older release with other line ends; these have more bytes than LIST says. An error ends the session, since the client could not detect a truncated
    /// message otherwise.
    async fn send(&mut self, content: &dyn Content, mut top: Option<Top>) -> Result<(), Fault> {
        let mut stuffing = Stuffing::default();
        let mut offset = 0;
        let mut out = Vec::new();
        let mut line_endings = LineEndings::default();
        while offset < content.size_bytes() && !top.as_ref().is_some_and(Top::is_done) {
            let piece = match with_timeout(content.read(offset..offset + PIECE_BYTES)).await {
                Ok(piece) if !piece.is_empty() => piece,
                outcome => {
                    tracing::warn!(error = ?outcome.err(), "message truncated, store failed");
                    return Err(Fault::End(End::Lost));
                }
            };
            offset += piece.len() as u64;
            let piece = line_endings.convert(piece);
            let wanted = top.as_mut().map_or(&piece[..], |top| top.wanted(&piece));
            stuffing.push(wanted, &mut out);
            metric::bytes_sent(wanted.len() as u64);
            self.connection.stream.write(&out).await.map_err(|error| Fault::End(End::of(&error)))?;
            out.clear();
            if self.lease.renew_if_needed().await.is_err() {
                return Err(Fault::End(End::Lost));
            }
        }
        stuffing.finish(&mut out);
        self.connection.stream.write(&out).await.map_err(|error| Fault::End(End::of(&error)))
    }

    fn into_update(self) -> Update {
        let Self { pop3, connection, login, mailbox, maildrop, lease } = self;
        Update::new(pop3, connection, login.place, mailbox, maildrop.marked(), lease)
    }
}

impl From<NoMessage> for Fault {
    fn from(error: NoMessage) -> Self {
        Self::Reply(Reply::err(None, error))
    }
}

impl From<End> for Fault {
    fn from(end: End) -> Self {
        Self::End(end)
    }
}

/// The INBOX and its messages.
async fn list(client: &StoreClient, place: AccountLocation) -> Result<(MailboxId, Maildrop), StoreError> {
    let refused = |why: AccountRefusal| StoreError::Unavailable(why.to_string());
    let query = queries::mailbox_by_name(MailboxName::inbox());
    let inbox = with_timeout(client.read_account(place, query)).await?.map_err(refused)?;
    let mailbox = inbox.ok_or_else(|| StoreError::Damaged("the account has no INBOX".to_owned()))?.id;
    let mut messages = Vec::new();
    let mut from = Uid::FIRST;
    while messages.len() < MESSAGES_MAX {
        let uids = UidSet::from_ranges([(from, Uid::new(u32::MAX))]);
        let query = queries::messages(mailbox, uids, false, ROWS_MAX);
        let page = with_timeout(client.read_account(place, query)).await?.map_err(refused)?;
        messages.extend(page.iter().map(|message| (message.state.uid, message.state.email, message.size_bytes)));
        match page.last() {
            Some(last) if last.state.uid < Uid::new(u32::MAX) => from = last.state.uid.next(),
            _ => break,
        }
    }
    Ok((mailbox, Maildrop::new(place.account.id, messages)))
}

async fn with_timeout<T>(request: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
    let late = |_| Err(StoreError::Unavailable("the store did not respond in time".to_owned()));
    timeout(STORE_TIMEOUT, request).await.unwrap_or_else(late)
}

fn lease_error_reply(error: &LeaseError) -> Reply {
    match error {
        LeaseError::InUse => {
            metric::maildrop("in_use");
            Reply::err(Some(Code::InUse), "Mailbox is locked by another POP3 session.")
        }
        LeaseError::Refused(why) => {
            metric::maildrop("failed");
            tracing::warn!(%why, "maildrop not locked");
            Reply::err(Some(Code::SysTemp), "Mailbox cannot be locked, try again later.")
        }
        LeaseError::Store(error) => {
            metric::maildrop("failed");
            store_error_reply(error)
        }
    }
}

fn store_error_reply(error: &StoreError) -> Reply {
    match error {
        StoreError::Damaged(_) | StoreError::Internal(_) => {
            Reply::err(Some(Code::SysPerm), "Internal server error, contact the administrator.")
        }
        _ => Reply::err(Some(Code::SysTemp), "Message store unavailable, try again later."),
    }
}
