//! The driver of a session: owns the stream and the clock, reads commands, executes what the states decide, and
//! replies.
//!
//! Replies are buffered and written when the session waits for the client, so that a batch of pipelined commands costs
//! one write (RFC 2920). The client is disconnected with 421 after too many errors, rejected recipients or commands
//! without a message, after a timeout, and when the node drains. A message whose commit has begun always gets its
//! reply.
//!
//! Log lines are in the listener's span, which has the connection ID and the peer. The field `mail` is the queue ID of
//! a message.
//!
//! Failures: a stream error ends the session. Nothing is stored of an unfinished transaction.

use std::{
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use securanet_gateway::{
    clock,
    listener::{
        BareNewline, ListenerSettings,
        connection::{Connection, LoginNotifier, Shutdown},
        line::{Line, LineEnding, LineStream, StartTlsError, StreamError},
        tls::TlsSettings,
    },
    login::Login,
    model::sending::CertificateDigest,
    store::origin::Origin,
};
use tokio::time::Instant;

use super::{
    screening::pause_filters,
    state::{Connected, Greeted, Next, SessionContext, State, Transaction},
};
use crate::{
    envelope::{Accepted, too_many},
    grammar::{
        Command, CommandError, Hello, MailFrom, RcptTo, Reply,
        command::{self, AUTH_LINE_BYTES_MAX, LINE_BYTES_MAX},
    },
    metric,
    server::Smtp,
    settings::Service,
    store_error,
    submission::{self, SenderRefusal, local::LocalUser},
};

/// Timeout for a client in the middle of a transaction once the node drains.
const DRAIN_PATIENCE: Duration = Duration::from_secs(5);

/// How a session ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    /// The last reply was sent.
    #[error("done")]
    Done,
    /// The connection failed or was closed by the client.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// STARTTLS failed.
    #[error(transparent)]
    StartTls(#[from] StartTlsError),
}

/// What the client has sent since its last message.
#[derive(Default)]
struct CommandCounts {
    errors: u32,
    refused_recipients: u32,
    commands: u32,
}

/// A running session.
pub(crate) struct Conversation {
    pub(super) smtp: Arc<Smtp>,
    pub(super) io: LineStream,
    pub(super) peer: IpAddr,
    /// The client's port, and the address that it connected to.
    pub(super) ends: (u16, SocketAddr),
    pub(super) listener: Arc<ListenerSettings>,
    pub(super) bare_newline: BareNewline,
    /// The client is in a trusted network and may authenticate without TLS.
    pub(super) trusted: bool,
    /// The account, once the client is authenticated.
    pub(super) login: Option<Login>,
    /// The machine's user, who need not log in.
    pub(super) local_user: Option<Arc<LocalUser>>,
    pub(super) failed_logins: u32,
    pub(super) login_notifier: LoginNotifier,
    tls: Option<Arc<TlsSettings>>,
    shutdown: Shutdown,
    draining: Pin<Box<dyn Future<Output = ()> + Send>>,
    counts: CommandCounts,
    /// Buffer for encoding replies, reused to avoid allocations.
    scratch: Vec<u8>,
}

impl Conversation {
    pub(crate) fn new(smtp: Arc<Smtp>, connection: Connection) -> Self {
        Self {
            smtp,
            peer: connection.peer.ip(),
            bare_newline: connection.listener.bare_newline_for(connection.peer.ip()),
            ends: (connection.peer.port(), connection.local),
            listener: connection.listener,
            trusted: connection.trusted,
            login: None,
            local_user: None,
            failed_logins: 0,
            login_notifier: connection.login_notifier,
            tls: connection.tls,
            draining: Box::pin(connection.shutdown.draining()),
            shutdown: connection.shutdown,
            io: LineStream::new(connection.stream),
            counts: CommandCounts::default(),
            scratch: Vec::with_capacity(256),
        }
    }

    /// The same for a user of this machine.
    pub(crate) fn of_local_user(self, user: LocalUser) -> Self {
        Self { local_user: Some(Arc::new(user)), ..self }
    }

    /// Runs the session to its end.
    pub(crate) async fn run(mut self) {
        tracing::debug!("session started");
        let end = match self.greet().await {
            Ok(()) => self.run_commands().await,
            Err(end) => end,
        };
        tracing::debug!(%end, "session ended");
    }

    async fn greet(&mut self) -> Result<(), End> {
        let kind = if self.smtp.settings.is_lmtp() { "LMTP" } else { "ESMTP" };
        let greeting = Reply::plain(220, format!("{} {kind} SecuraNET Mail", self.smtp.settings.hostname));
        self.reply_with(&greeting).await
    }

    async fn run_commands(mut self) -> End {
        let mut state = State::Connected(Connected);
        loop {
            let command = match self.command(&mut state).await {
                Ok(command) => command,
                Err(end) => return self.end(end).await,
            };
            let next = match command {
                Ok(command) => {
                    let context = self.context(&command);
                    state.handle(command, &context)
                }
                Err(error) if error.ends_session() => Next::Close(error.reply()),
                Err(error) => Next::Reply(state, error.reply()),
            };
            if let Next::StartTls(reply) = next {
                self = match self.start_tls(&reply).await {
                    Ok(secured) => secured,
                    Err(end) => return end,
                };
                state = State::Connected(Connected);
                continue;
            }
            state = match self.perform(next).await {
                Ok(state) => state,
                Err(end) => return self.end(end).await,
            };
        }
    }

    /// Reads the next command, or its error.
    async fn command(&mut self, state: &mut State) -> Result<Result<Command, CommandError>, End> {
        let patience = self.smtp.settings.command_timeout.min(state.patience());
        let begun = Instant::now();
        let bytes_max = if self.smtp.submission.is_some() { AUTH_LINE_BYTES_MAX } else { LINE_BYTES_MAX };
        let line = loop {
            if self.shutdown.is_draining() {
                // A client in the middle of a transaction may finish it.
                let patience = if state.is_in_transaction() { DRAIN_PATIENCE.min(patience) } else { Duration::ZERO };
                match self.io.line(bytes_max, patience).await {
                    Err(StreamError::ReadTimeout) => return Err(self.close_with(&store_error::draining()).await),
                    line => break line,
                }
            }
            tokio::select! {
                biased;
                () = ended(self.login.as_ref()) => return Err(self.close_with(&revoked(self.login.as_ref())).await),
                line = self.io.line(bytes_max, patience) => break line,
                () = &mut self.draining => {}
                never = pause_filters(state) => match never {},
            }
        };
        state.waited(begun.elapsed());
        Ok(match line? {
            Line::TooLong { .. } => Err(CommandError::TooLong),
            Line::Complete { ending: LineEnding::BareLf, .. } => Err(CommandError::BareLineFeed),
            Line::Complete { bytes, ending: LineEnding::CrLf } => command::parse(&bytes),
        })
    }

    fn context(&self, command: &Command) -> SessionContext<'_> {
        let closed = match command {
            Command::Mail(_) if self.shutdown.is_draining() => Some(store_error::draining()),
            Command::Mail(_) => self.smtp.store.store().accepting().err().map(|error| store_error::of_store(&error)),
            _ => None,
        };
        let is_secured = self.io.tls().is_some();
        let mechanisms = match (&self.smtp.submission, command) {
            (Some(submission), Command::Hello(Hello::Ehlo, _)) => submission.authenticator.mechanisms(&self.sasl()),
            _ => Vec::new(),
        };
        SessionContext {
            settings: &self.smtp.settings,
            tls_offered: self.tls.is_some() && !is_secured,
            is_secured,
            is_logged_in: self.login.is_some(),
            mechanisms,
            now: clock::now(),
            closed,
        }
    }

    async fn perform(&mut self, next: Next) -> Result<State, End> {
        match next {
            Next::Reply(state, reply) => {
                self.reply_with(&reply).await?;
                self.count(&reply).await?;
                Ok(state)
            }
            Next::Begin(state, reply) => {
                self.prefetch_settings();
                let (state, reply) = self.screen_mail(state, reply).await;
                self.reply_with(&reply).await?;
                self.count(&reply).await.map(|()| state)
            }
            Next::Authenticate(state, mechanism, initial) => self.authenticate(state, &mechanism, initial).await,
            Next::Admit(state, mail) => self.admit(state, *mail).await,
            Next::Resolve(transaction, rcpt) => self.resolve(transaction, *rcpt).await,
            Next::Data(transaction) => {
                let state = self.receive_data(*transaction).await?;
                self.message_done(state)
            }
            Next::FirstChunk(transaction, chunk) => {
                let chunking = self.begin_chunks(*transaction).await;
                self.receive_chunk(chunking, chunk).await.and_then(|state| self.message_done(state))
            }
            Next::AnotherChunk(chunking, chunk) => {
                self.receive_chunk(*chunking, chunk).await.and_then(|state| self.message_done(state))
            }
            Next::RefuseData(state, reply) => {
                self.refuse_data(&reply).await?;
                self.count(&reply).await?;
                Ok(state)
            }
            Next::SkipChunk(state, chunk, reply) => {
                self.skip_chunk(chunk, &reply).await?;
                self.reply_with(&reply).await?;
                self.count(&reply).await?;
                Ok(state)
            }
            Next::Close(reply) => Err(self.close_with(&reply).await),
            Next::StartTls(_) => Err(End::Done),
        }
    }

    /// Checks whether the client may send with this envelope sender.
    async fn admit(&mut self, state: Greeted, mail: MailFrom) -> Result<State, End> {
        let smtp = Arc::clone(&self.smtp);
        let Some(submission) = &smtp.submission else { return Err(End::Done) };
        self.prefetch_settings();
        let certificate = self.certificate();
        let client = submission::Client { peer: self.peer, certificate, local_user: self.local_user.clone() };
        let (mut state, reply) = match submission.admit(self.login.as_ref(), &client, &mail.sender).await {
            Ok(submitter) => {
                // A device with a relay grant counts as authenticated too.
                self.login_notifier.logged_in();
                let (state, reply) = state.submit(mail, submitter, clock::now());
                self.screen_mail(state, reply).await
            }
            Err(not_admitted) => {
                let reply = match not_admitted {
                    SenderRefusal::LoginRequired => self.authentication_required(),
                    SenderRefusal::Refused(reply) => reply,
                };
                tracing::info!(
                    account = self.login.as_ref().map(|login| login.account.address.to_string()),
                    from = %mail.sender, code = reply.code(), status = reply.status(), "sender rejected"
                );
                (State::Greeted(state), reply)
            }
        };
        self.delay_refusal(&mut state, &reply).await;
        self.reply_with(&reply).await?;
        if reply.code() == store_error::draining().code() {
            return Err(End::Done);
        }
        self.count(&reply).await?;
        Ok(state)
    }

    /// On submission listeners, waits until a refusal of MAIL or RCPT may be sent, unless the session is about to end.
    async fn delay_refusal(&mut self, state: &mut State, reply: &Reply) {
        let Some(submission) = self.smtp.submission.as_ref().filter(|_| !reply.is_positive()) else { return };
        tokio::select! {
            () = submission.refusals.delay(self.origin()) => {}
            () = ended(self.login.as_ref()) => {}
            () = self.shutdown.draining() => {}
            never = pause_filters(state) => match never {},
        }
    }

    fn certificate(&self) -> Option<CertificateDigest> {
        self.io.tls().and_then(|tls| tls.client_certificate).map(CertificateDigest)
    }

    /// Whether the client is the Exchange of a source.
    pub(super) fn is_exchange(&self) -> bool {
        let exchange = self.smtp.recipients.exchange.as_ref().filter(|_| self.smtp.submission.is_none());
        exchange.is_some_and(|exchange| exchange.is_client(self.peer, self.certificate().as_ref()))
    }

    /// RFC 4954 6, RFC 3207 4.
    fn authentication_required(&self) -> Reply {
        let needs_tls = self.tls.is_some() && !self.sasl().is_private();
        Reply::new(
            530,
            (7, 0),
            if needs_tls { "Must issue a STARTTLS command first" } else { "Authentication required" },
        )
    }

    async fn resolve(&mut self, mut transaction: Box<Transaction>, mut rcpt: RcptTo) -> Result<State, End> {
        let protocol = self.smtp.protocol();
        if self.smtp.settings.service == Service::Exchange {
            self.smtp.source_nat.check(&self.smtp.store, self.peer, &transaction.envelope.mail.sender).await;
        }
        let submitter = transaction.envelope.submitter.clone();
        let mail = &transaction.envelope.mail;
        let is_exchange = self.is_exchange();
        let mut admitted = self.smtp.recipients.admit(&rcpt, mail, submitter.as_deref(), is_exchange).await;
        if let (Ok(_), Some(submission), Some(submitter)) = (&admitted, &self.smtp.submission, &submitter)
            && let Err(reply) = submission.count_recipient(submitter)
        {
            admitted = Err(reply);
        }
        let bytes_max = self.smtp.settings.message_size_bytes_max;
        if admitted.as_ref().is_ok_and(|accepted| transaction.envelope.exceeds_memory(accepted, bytes_max)) {
            admitted = Err(too_many());
        }
        let held = admitted.as_ref().map(Accepted::target_count).map_err(Reply::clone);
        match held.and_then(|target_count| self.smtp.member_limit.reserve(&self.origin(), target_count)) {
            Ok(held) => transaction.envelope.held.extend(held),
            Err(reply) => admitted = Err(reply),
        }
        let (mut state, reply) = match self.screen_recipient(&mut transaction.envelope, &rcpt, admitted).await {
            Ok(accepted) => {
                let mail = &transaction.envelope.mail;
                rcpt.notify = self.smtp.recipients.allowed_notify(&rcpt, mail, submitter.as_deref(), is_exchange).await;
                transaction.admit(rcpt, accepted)
            }
            Err(reply) => {
                tracing::info!(
                    from = %transaction.envelope.mail.sender, to = %rcpt.recipient,
                    code = reply.code(), status = reply.status(), "recipient rejected"
                );
                self.counts.refused_recipients += 1;
                (transaction.refuse(), reply)
            }
        };
        metric::recipient(protocol, &reply);
        self.delay_refusal(&mut state, &reply).await;
        self.reply_with(&reply).await?;
        if reply.code() == 421 {
            return Err(End::Done);
        }
        if self.counts.refused_recipients > self.smtp.settings.refused_recipients_max {
            return Err(self.close_with(&Reply::new(421, (7, 0), "Error: too many rejected recipients")).await);
        }
        Ok(state)
    }

    /// Resets the counters after a message.
    fn message_done(&mut self, state: State) -> Result<State, End> {
        if !state.is_in_transaction() {
            self.counts = CommandCounts::default();
        }
        Ok(state)
    }

    /// Counts a command, and disconnects the client after too many.
    pub(super) async fn count(&mut self, reply: &Reply) -> Result<(), End> {
        self.counts.commands += 1;
        if matches!(reply.code(), 500..=504 | 553 | 555) {
            self.counts.errors += 1;
        }
        let settings = &self.smtp.settings;
        let counts = &self.counts;
        if counts.errors > settings.errors_max {
            return Err(self.close_with(&Reply::new(421, (7, 0), "Error: too many errors")).await);
        }
        if counts.commands > settings.commands_max {
            return Err(self.close_with(&Reply::new(421, (7, 0), "Error: too many commands without a message")).await);
        }
        Ok(())
    }

    /// The identity that memory for messages is counted against: the account if authenticated, so that users behind one
    /// address are counted separately.
    pub(super) fn origin(&self) -> Origin {
        match &self.login {
            Some(login) => Origin::account(&login.account.address),
            None => Origin::network(self.peer),
        }
    }

    /// Whether the client's credentials have changed since it logged in.
    pub(super) fn is_revoked(&self) -> bool {
        self.login.as_ref().is_some_and(|login| login.ended().now_or_never().is_some())
    }

    /// Buffers a reply.
    pub(super) async fn reply_with(&mut self, reply: &Reply) -> Result<(), End> {
        self.scratch.clear();
        reply.write(&mut self.scratch);
        Ok(self.io.write(&self.scratch).await?)
    }

    /// The last reply of a session.
    pub(super) async fn close_with(&mut self, reply: &Reply) -> End {
        match self.reply_with(reply).await {
            Ok(()) => End::Done,
            Err(end) => end,
        }
    }

    /// Ends the session: sends the timeout reply if needed, writes buffered replies, closes the connection.
    async fn end(mut self, end: End) -> End {
        let end = match end {
            End::Stream(StreamError::ReadTimeout) => {
                let _ = self.reply_with(&Reply::new(421, (4, 2), "Error: timeout exceeded")).await;
                end
            }
            end => end,
        };
        self.io.close().await;
        end
    }

    async fn start_tls(mut self, reply: &Reply) -> Result<Self, End> {
        let Some(tls) = self.tls.clone() else { return Err(End::Done) };
        let bytes = self.io.buffered().len();
        if bytes > 0 {
            // An attacker may have injected this plaintext to have it executed after the TLS handshake.
            let refusal = Reply::new(554, (5, 1), "Error: improper command pipelining after STARTTLS");
            let _ = self.reply_with(&refusal).await;
            return Err(self.end(StartTlsError::PipelinedPlaintext { bytes }.into()).await);
        }
        self.reply_with(reply).await?;
        self.io = self.io.start_tls(&tls).await?;
        // RFC 3207 4.2: the server must discard what it knew about the client before TLS.
        self.login = None;
        Ok(self)
    }
}

/// Resolves when the login is revoked.
async fn ended(login: Option<&Login>) {
    match login {
        Some(login) => login.ended().await,
        None => std::future::pending().await,
    }
}

/// The reply after the account or its credentials changed.
pub(super) fn revoked(login: Option<&Login>) -> Reply {
    // Mail programs show this text, and the password is still valid.
    if login.is_some_and(Login::has_moved) {
        return Reply::new(421, (3, 2), "Account was moved, try again");
    }
    Reply::new(421, (7, 0), "Account or credentials changed, authenticate again")
}
