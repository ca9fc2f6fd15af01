//! A session on one connection: owns the socket and the timeouts, and passes commands to the current state (RFC 9051
//! section 3).
//!
//! Commands are answered in the order in which they arrive, also when they are pipelined. Responses are buffered and
//! sent when the session must wait for the client. The session ends with LOGOUT or an [`ImapError`], which becomes a
//! BYE if the client can still receive it.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use securanet_gateway::{
    listener::{
        connection::{Connection, LoginNotifier, Shutdown},
        line::StreamError,
        progress::Progress,
        tls::TlsSettings,
    },
    login::{Login, SaslContext},
};
use tokio::time::Instant;

use crate::{
    Imap,
    command::capability,
    error::ImapError,
    grammar::{
        self, Tag, append,
        framing::{Frame, Limits, LiteralHeader},
    },
    metric,
    response::{Code, CommandError, ResponseBuffer, Tagged},
    session::{
        state::{CommandOutcome, NextAction, State},
        wire::Wire,
    },
};

pub(crate) mod state;
mod transport;
pub(crate) mod wire;

/// When more than this is buffered, responses are written to the connection.
pub(crate) const BUFFERED_BYTES_MAX: usize = 32 * 1024;
/// Bytes of refused commands that are discarded for a client that has not logged in.
const DISCARDED_BYTES_MAX: u64 = 64 * 1024;

/// Bytes of further commands that are read while a command is being answered.
const READ_AHEAD_BYTES_MAX: usize = 64 * 1024;
/// Interval of the untagged OK responses during a long command. They keep the client and middleboxes from closing the
/// connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// Data of a connection that is needed in every state.
pub(crate) struct Session {
    pub(crate) wire: Wire,
    pub(crate) out: ResponseBuffer,
    pub(crate) service: Arc<Imap>,
    pub(crate) peer: SocketAddr,
    pub(crate) trusted: bool,
    pub(crate) tls: Option<Arc<TlsSettings>>,
    pub(crate) failed_logins: u32,
    pub(crate) login_notifier: LoginNotifier,
    shutdown: Shutdown,
    bad_commands: u32,
    login_until: Instant,
    /// Limits the time for further bytes of a message that the client appends.
    upload: Progress,
}

/// Input from the client.
enum Incoming {
    /// A complete command, without its final line ending.
    Command(Bytes),
    /// An APPEND up to its first message literal: the text before the literal header, and the header.
    Append(Bytes, LiteralHeader),
    /// Input that was discarded, and the response to it.
    Refused(Option<Tag>, Tagged),
}

impl Session {
    pub(crate) fn new(service: Arc<Imap>, connection: Connection) -> Self {
        let login_until = Instant::now() + service.settings.login_timeout;
        Self {
            wire: Wire::new(connection.stream),
            out: ResponseBuffer::default(),
            service,
            peer: connection.peer,
            trusted: connection.trusted,
            tls: connection.tls,
            failed_logins: 0,
            login_notifier: connection.login_notifier,
            shutdown: connection.shutdown,
            bad_commands: 0,
            login_until,
            upload: Progress::default(),
        }
    }

    /// Serves the connection until it ends.
    pub(crate) async fn run(mut self) {
        let greeting = format!("* OK [CAPABILITY {}] SecuraNET Mail ready", capability::before_login(&self));
        self.out.text(&greeting);
        self.out.line_end();
        let mut state = State::begin();
        loop {
            let ended = match self.process_command(state).await {
                Ok(CommandOutcome { state: State::Logout, .. }) => None,
                Ok(CommandOutcome { state: next, then: NextAction::Continue, .. }) => {
                    state = next;
                    continue;
                }
                Ok(CommandOutcome { state: next, then, .. }) => match self.change_transport(then).await {
                    Ok(changed) => {
                        self = changed;
                        state = next;
                        continue;
                    }
                    Err(error) => {
                        metric::session_ended(Some(&error));
                        return tracing::info!(%error, "connection closed");
                    }
                },
                Err(error) => Some(error),
            };
            return self.close(ended).await;
        }
    }

    async fn close(mut self, error: Option<ImapError>) {
        metric::session_ended(error.as_ref());
        if let Some(error) = error {
            tracing::debug!(%error, "connection closed");
            match error.bye_text() {
                Some(text) => {
                    self.out.bytes.clear();
                    self.out.untagged(&format!("BYE {text}"));
                }
                None => return,
            }
        }
        let bytes = std::mem::take(&mut self.out.bytes);
        if self.wire.write(&bytes).await.is_ok() {
            self.wire.close().await;
        }
    }

    /// Processes one command, from its first byte to its tagged response.
    async fn process_command(&mut self, state: State) -> Result<CommandOutcome, ImapError> {
        let login = state.login().cloned();
        let incoming = self.next(login.as_ref()).await?;
        let (tag, done) = {
            let handled = self.handle(state, incoming);
            tokio::select! {
                biased;
                done = handled => done?,
                () = ended(login.as_ref()) => return Err(ImapError::Interrupted),
            }
        };
        metric::command_answered(done.tagged.status);
        match &tag {
            Some(tag) => self.out.tagged(tag, &done.tagged),
            None => {
                self.out.text("* ");
                self.out.status(&done.tagged);
            }
        }
        if done.tagged.status == crate::response::Status::Bad {
            self.bad_commands += 1;
            if self.bad_commands >= self.service.settings.bad_commands_max {
                return Err(self.send_before_bye(ImapError::TooManyBadCommands(self.bad_commands)).await);
            }
        } else {
            self.bad_commands = 0;
        }
        if self.failed_logins >= self.service.settings.failed_logins_max {
            return Err(self.send_before_bye(ImapError::TooManyFailedLogins(self.failed_logins)).await);
        }
        self.write_if_large().await?;
        Ok(done)
    }

    /// Sends buffered responses, so that they precede the BYE.
    async fn send_before_bye(&mut self, error: ImapError) -> ImapError {
        self.send().await.err().unwrap_or(error)
    }

    async fn handle(&mut self, state: State, incoming: Incoming) -> Result<(Option<Tag>, CommandOutcome), ImapError> {
        match incoming {
            Incoming::Command(text) => match grammar::parse(&text) {
                Ok(parsed) => {
                    let done = state.handle(self, &parsed.tag, parsed.command).await?;
                    Ok((Some(parsed.tag), done))
                }
                Err(error) => Ok((Tag::of(first_line(&text)), state.answer(error.into()))),
            },
            Incoming::Append(before, header) => match append::parse_head(&before) {
                Ok(head) => {
                    let tag = head.tag.clone();
                    Ok((Some(tag), state.append(self, head, header).await?))
                }
                Err(error) => {
                    self.discard_literal(&header, &state).await?;
                    Ok((Tag::of(first_line(&before)), state.answer(error.into())))
                }
            },
            Incoming::Refused(tag, tagged) => Ok((tag, state.answer(tagged))),
        }
    }

    /// Waits for the next command.
    async fn next(&mut self, login: Option<&Login>) -> Result<Incoming, ImapError> {
        let limits = if login.is_some() { Limits::AFTER_LOGIN } else { Limits::BEFORE_LOGIN };
        let until = match login {
            Some(_) => Instant::now() + self.service.settings.inactivity_timeout,
            None => self.login_until,
        };
        loop {
            match self.wire.poll(&limits) {
                Frame::More => self.wait(until, login).await?,
                // Some clients send an additional line end, for example after a literal. Before login, it is more likely a
                // request in another protocol.
                Frame::Command { end: 0, next } if login.is_some() => drop(self.wire.take(next)),
                Frame::Command { end, next } => return Ok(Incoming::Command(self.wire.take(next).slice(..end))),
                Frame::Literal { header, begin, next } => {
                    if append::is_message_literal(&self.wire.buffered()[..begin]) {
                        self.upload = Progress::default();
                        return Ok(Incoming::Append(self.wire.take(next).slice(..begin), header));
                    }
                    if header.binary || !self.wire.accept(&header, next, &limits) {
                        return self.refuse_literal(&header, next, login).await;
                    }
                    if !header.non_synchronizing {
                        self.out.continuation("OK");
                        self.write_if_large().await?;
                    }
                }
                Frame::TooLong => {
                    let tag = Tag::of(first_line(self.wire.buffered()));
                    self.wire.take_to_line();
                    self.discard(0, login.is_some()).await?;
                    return Ok(Incoming::Refused(tag, Tagged::bad("IMAP command line too large")));
                }
            }
        }
    }

    async fn refuse_literal(
        &mut self,
        header: &LiteralHeader,
        next: usize,
        login: Option<&Login>,
    ) -> Result<Incoming, ImapError> {
        let tag = Tag::of(first_line(self.wire.buffered()));
        self.wire.take(next);
        if header.non_synchronizing {
            self.discard(header.bytes, login.is_some()).await?;
        }
        let tagged = if header.binary {
            Tagged::bad("literal8 is not permitted in this command")
        } else {
            Tagged::bad("Literal size too large").code(Code::TOO_BIG)
        };
        Ok(Incoming::Refused(tag, tagged))
    }

    /// Discards a message literal and the rest of the command, unless the client waits for a continuation request.
    pub(crate) async fn discard_literal(&mut self, header: &LiteralHeader, state: &State) -> Result<(), ImapError> {
        if header.non_synchronizing { self.discard(header.bytes, state.login().is_some()).await } else { Ok(()) }
    }

    /// Discards bytes and the rest of the command.
    pub(crate) async fn discard(&mut self, bytes: u64, logged_in: bool) -> Result<(), ImapError> {
        let max_after_login = self.service.settings.message_size_bytes_max.saturating_mul(2);
        let bytes_max = if logged_in { max_after_login } else { DISCARDED_BYTES_MAX };
        self.wire.discard(bytes, bytes_max, self.service.settings.literal_timeout).await
    }

    /// Reads some bytes of an announced literal, after buffered responses were written.
    pub(crate) async fn literal(&mut self, bytes_max: u64) -> Result<Bytes, ImapError> {
        self.write_buffered().await?;
        let pause = self.service.settings.literal_timeout.min(self.upload.patience());
        let begun = Instant::now();
        let bytes = self.wire.some(bytes_max, pause).await.map_err(|error| timed_out(error, true))?;
        self.upload.waited(begun.elapsed(), bytes.len());
        Ok(bytes)
    }

    /// Sends buffered responses and waits for input.
    async fn wait(&mut self, until: Instant, login: Option<&Login>) -> Result<(), ImapError> {
        self.send().await?;
        let left = until.saturating_duration_since(Instant::now());
        tokio::select! {
            biased;
            () = self.shutdown.draining() => Err(ImapError::Draining),
            () = ended(login) => Err(ImapError::LoginEnded),
            filled = self.wire.fill(left) => filled.map_err(|error| timed_out(error, login.is_some())),
        }
    }

    /// Waits for input, or until the other future is ready (IDLE); returns `true` on input.
    pub(crate) async fn wait_or(
        &mut self,
        login: &Login,
        left: Duration,
        other: impl Future<Output = ()>,
    ) -> Result<bool, ImapError> {
        self.send().await?;
        tokio::select! {
            biased;
            () = self.shutdown.draining() => Err(ImapError::Draining),
            () = login.ended() => Err(ImapError::LoginEnded),
            filled = self.wire.fill(left) => filled.map(|()| true).map_err(|error| timed_out(error, true)),
            () = other => Ok(false),
        }
    }

    /// Runs `work` while the client is connected and the node is not draining. Input that arrives in the meantime is
    /// kept for the next command. `work` must be cancellation-safe at every await.
    pub(crate) async fn run_while_connected<T>(
        &mut self,
        work: impl Future<Output = Result<T, CommandError>>,
    ) -> Result<T, CommandError> {
        let draining = self.shutdown.draining();
        let mut next_sign = Instant::now() + KEEPALIVE_INTERVAL;
        tokio::pin!(work, draining);
        loop {
            // Further input stays in the socket. If the client sends that much and disconnects, the next keepalive
            // detects it.
            let listens = self.wire.buffered().len() < READ_AHEAD_BYTES_MAX;
            let left = next_sign.saturating_duration_since(Instant::now());
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = &mut draining => {
                    self.send().await?;
                    return Err(ImapError::Draining.into());
                }
                filled = self.wire.fill(left), if listens => match filled {
                    Ok(()) | Err(StreamError::ReadTimeout) => {}
                    Err(error) => return Err(error.into()),
                },
                () = tokio::time::sleep(left), if !listens => {}
            }
            if Instant::now() >= next_sign {
                self.out.untagged("OK Still working");
                self.send().await?;
                next_sign = Instant::now() + KEEPALIVE_INTERVAL;
            }
        }
    }

    /// Fails if the client has disconnected: a command that reads much and responds little would not detect it for a
    /// long time.
    pub(crate) async fn check_connected(&mut self) -> Result<(), ImapError> {
        if self.wire.buffered().len() >= READ_AHEAD_BYTES_MAX {
            return Ok(());
        }
        // Even a timeout of zero would wait for the timer's next millisecond. Yielding lets the runtime poll the socket.
        tokio::select! {
            biased;
            filled = self.wire.fill(KEEPALIVE_INTERVAL) => match filled {
                Ok(()) | Err(StreamError::ReadTimeout) => Ok(()),
                Err(error) => Err(error.into()),
            },
            () = tokio::task::yield_now() => Ok(()),
        }
    }

    /// Writes buffered responses to the connection and flushes it.
    pub(crate) async fn send(&mut self) -> Result<(), ImapError> {
        self.write_buffered().await?;
        Ok(self.wire.flush().await?)
    }

    /// Writes buffered responses to the connection if they are large.
    pub(crate) async fn write_if_large(&mut self) -> Result<(), ImapError> {
        if self.out.bytes.len() >= BUFFERED_BYTES_MAX { self.write_buffered().await } else { Ok(()) }
    }

    /// Writes buffered responses to the connection, so that bytes that are written next follow them.
    pub(crate) async fn write_buffered(&mut self) -> Result<(), ImapError> {
        self.wire.write(&self.out.bytes).await?;
        self.out.bytes.clear();
        self.out.bytes.shrink_to(2 * BUFFERED_BYTES_MAX);
        Ok(())
    }

    /// Remaining time for the login.
    pub(crate) fn login_time_left(&self) -> Duration {
        self.login_until.saturating_duration_since(Instant::now())
    }

    /// Properties of the connection that authentication needs.
    pub(crate) fn sasl_context(&self) -> SaslContext {
        SaslContext { peer: self.peer.ip(), tls: self.wire.tls().cloned(), trusted: self.trusted }
    }

    async fn change_transport(mut self, then: NextAction) -> Result<Self, ImapError> {
        self.write_buffered().await?;
        match (then, &self.tls) {
            (NextAction::StartTls, Some(tls)) => self.wire = self.wire.start_tls(tls).await?,
            (NextAction::Compress, _) => self.wire = self.wire.compress().await?,
            _ => {}
        }
        Ok(self)
    }
}

async fn ended(login: Option<&Login>) {
    match login {
        Some(login) => login.ended().await,
        None => std::future::pending().await,
    }
}

fn timed_out(error: StreamError, logged_in: bool) -> ImapError {
    match error {
        StreamError::ReadTimeout if logged_in => ImapError::Inactive,
        StreamError::ReadTimeout => ImapError::LoginTimeout,
        error => error.into(),
    }
}

fn first_line(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(b'\n', text).unwrap_or(text.len())]
}
