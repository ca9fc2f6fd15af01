//! The states of a session (RFC 5321 4.1.4), each a type that a command consumes.
//!
//! ```text
//! Connected --EHLO--> Greeted --AUTH--> (authentication) --> Greeted
//!                     Greeted --MAIL--> Transaction --DATA--> (reception) --> Greeted
//!                                       Transaction --BDAT--> Chunking --BDAT LAST--> Greeted
//! ```
//!
//! The states do no I/O: they take a command and the context of the session, and return the next action. Actions that
//! need the store (resolving a recipient, receiving a message) are executed by the conversation.

use std::time::Duration;

use securanet_gateway::{login::Mechanism, model::UnixMillis};

use crate::{
    envelope::{Accepted, Client, Envelope, too_many},
    grammar::{Command, CommandError, Hello, Hold, MailFrom, RcptTo, Reply, Secret},
    incoming::IncomingMessage,
    settings::{Service, SmtpSettings},
    store_error,
    submission::submitter::Submitter,
    trace,
};

/// Longest hold time of a message (RFC 4865): 30 days.
const HOLD_SECONDS_MAX: u32 = 30 * 24 * 3600;

/// Session properties that replies depend on besides the state.
pub(crate) struct SessionContext<'a> {
    pub(crate) settings: &'a SmtpSettings,
    /// STARTTLS is available: there is a certificate, and TLS is not active yet.
    pub(crate) tls_offered: bool,
    /// TLS is active.
    pub(crate) is_secured: bool,
    /// The client is authenticated.
    pub(crate) is_logged_in: bool,
    /// Offered mechanisms, the strongest first. Only set for EHLO.
    pub(crate) mechanisms: Vec<Mechanism>,
    pub(crate) now: UnixMillis,
    /// The reply if no mail is accepted at the moment. Only set for MAIL.
    pub(crate) closed: Option<Reply>,
}

/// Arguments of BDAT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Chunk {
    pub(crate) size_bytes: u64,
    pub(crate) last: bool,
}

/// State between two commands.
pub(crate) enum State {
    Connected(Connected),
    Greeted(Greeted),
    Transaction(Box<Transaction>),
    Chunking(Box<Chunking>),
}

/// Before EHLO, or directly after the TLS handshake.
pub(crate) struct Connected;

/// After EHLO, outside a transaction.
pub(crate) struct Greeted {
    pub(crate) client: Client,
}

/// A transaction before its message data.
pub(crate) struct Transaction {
    pub(crate) client: Client,
    pub(crate) envelope: Envelope,
    /// Whether a recipient was rejected. It decides the reply to DATA without recipients.
    refused_any: bool,
}

/// A transaction during BDAT.
pub(crate) struct Chunking {
    pub(crate) transaction: Transaction,
    pub(crate) incoming: IncomingMessage,
}

/// The next action of the conversation.
pub(crate) enum Next {
    /// Reply, and wait for the next command.
    Reply(State, Reply),
    /// Pass the new transaction to the filters, then reply.
    Begin(State, Reply),
    /// Run the authentication exchange (RFC 4954).
    Authenticate(Greeted, String, Option<Secret>),
    /// Check whether the client may use this sender, then call [`Greeted::submit`].
    Admit(Greeted, Box<MailFrom>),
    /// Resolve the recipient, then call [`Transaction::admit`] or [`Transaction::refuse`].
    Resolve(Box<Transaction>, Box<RcptTo>),
    /// Receive the message after DATA.
    Data(Box<Transaction>),
    /// Receive the first chunk.
    FirstChunk(Box<Transaction>, Chunk),
    /// Receive another chunk.
    AnotherChunk(Box<Chunking>, Chunk),
    /// Refuse DATA. The following bytes are not commands.
    RefuseData(State, Reply),
    /// Skip the chunk, then reply.
    SkipChunk(State, Chunk, Reply),
    /// Reply, and start the TLS handshake.
    StartTls(Reply),
    /// Reply, and close the connection.
    Close(Reply),
}

impl State {
    /// Handles a command in this state.
    pub(crate) fn handle(self, command: Command, context: &SessionContext<'_>) -> Next {
        if let Some(reply) = stateless_reply(&command) {
            return Next::Reply(self, reply);
        }
        match command {
            Command::Quit => Next::Close(Reply::new(221, (0, 0), "Bye")),
            Command::Reset => Next::Reply(self.reset(), Reply::new(250, (0, 0), "Ok")),
            Command::Hello(hello, name) => self.hello(Client { hello, name }, context),
            command => match self {
                Self::Connected(state) => state.handle(command, context),
                Self::Greeted(state) => state.handle(command, context),
                Self::Transaction(state) => state.handle(command, context),
                Self::Chunking(state) => state.handle(command),
            },
        }
    }

    /// Whether the client is in the middle of a message.
    pub(crate) const fn is_in_transaction(&self) -> bool {
        matches!(self, Self::Transaction(_) | Self::Chunking(_))
    }

    /// Timeout for the next command. It is shorter between two chunks, because the message occupies memory.
    pub(crate) fn patience(&self) -> Duration {
        if let Self::Chunking(state) = self { state.incoming.progress.patience() } else { Duration::MAX }
    }

    /// Subtracts waiting time from the client's time credit.
    pub(crate) fn waited(&mut self, waited: Duration) {
        if let Self::Chunking(state) = self {
            state.incoming.progress.waited(waited, 0);
        }
    }

    /// Aborts the transaction, if there is one.
    fn reset(self) -> Self {
        match self {
            Self::Connected(_) | Self::Greeted(_) => self,
            Self::Transaction(state) => Greeted::idle(state.client),
            Self::Chunking(state) => Greeted::idle(state.transaction.client),
        }
    }

    /// RFC 5321 4.1.4: EHLO during a session implies RSET. RFC 2033 4.1: LMTP uses LHLO instead.
    fn hello(self, client: Client, context: &SessionContext<'_>) -> Next {
        let settings = context.settings;
        if settings.is_lmtp() != (client.hello == Hello::Lhlo) {
            let text =
                if settings.is_lmtp() { "Error: this is LMTP, send LHLO" } else { "Error: this is SMTP, send EHLO" };
            return Next::Reply(self, Reply::new(500, (5, 1), text));
        }
        let reply = if client.hello == Hello::Helo {
            Reply::plain(250, settings.hostname.as_str().to_owned())
        } else {
            Reply::plain(250, extensions(context))
        };
        Next::Reply(Greeted::idle(client), reply)
    }
}

/// The reply to EHLO and LHLO.
fn extensions(context: &SessionContext<'_>) -> String {
    let mut text = format!(
        "{}\nPIPELINING\nSIZE {}\n8BITMIME\nSMTPUTF8\nCHUNKING\nENHANCEDSTATUSCODES",
        context.settings.hostname, context.settings.message_size_bytes_max,
    );
    if !context.settings.is_lmtp() {
        text += "\nDSN";
    }
    if context.settings.service == Service::Submission {
        text += &submission_extensions(context);
    }
    if context.tls_offered {
        text += "\nSTARTTLS";
    }
    text
}

/// Extensions of submission listeners. AUTH is not announced to an authenticated client.
fn submission_extensions(context: &SessionContext<'_>) -> String {
    let latest = context.now.plus_millis(u64::from(HOLD_SECONDS_MAX) * 1000);
    let mut text = format!("\nFUTURERELEASE {HOLD_SECONDS_MAX} {}\nDELIVERBY", trace::rfc3339(latest));
    if context.is_secured {
        text += "\nREQUIRETLS";
    }
    if !context.mechanisms.is_empty() && !context.is_logged_in {
        let names: Vec<_> = context.mechanisms.iter().map(|mechanism| mechanism.name()).collect();
        text = text + "\nAUTH " + &names.join(" ");
    }
    text
}

/// Replies to commands that are valid in each state and do not change it.
fn stateless_reply(command: &Command) -> Option<Reply> {
    match command {
        Command::Noop => Some(Reply::new(250, (0, 0), "Ok")),
        Command::Help => Some(Reply::new(214, (0, 0), "See RFC 5321, RFC 3207, RFC 3030 and RFC 6531")),
        // RFC 5321 7.3: a server that does not verify addresses replies 252.
        Command::Verify => Some(Reply::new(252, (0, 0), "Cannot VRFY user, but will accept message")),
        Command::Expand => Some(Reply::new(252, (0, 0), "Cannot EXPN list, but will accept message")),
        _ => None,
    }
}

fn sequence_error(text: &'static str) -> Reply {
    Reply::new(503, (5, 1), text)
}

/// Refuses a command in the wrong state. Message data that follows it is never read as commands.
fn refuse(state: State, command: &Command, reply: Reply) -> Next {
    match *command {
        Command::Chunk { size_bytes, last } => Next::SkipChunk(state, Chunk { size_bytes, last }, reply),
        Command::Data => Next::RefuseData(state, reply),
        _ => Next::Reply(state, reply),
    }
}

fn bad_sequence(state: State, command: &Command, text: &'static str) -> Next {
    refuse(state, command, sequence_error(text))
}

fn start_tls(state: State, context: &SessionContext<'_>) -> Next {
    if context.tls_offered {
        Next::StartTls(Reply::new(220, (0, 0), "Ready to start TLS"))
    } else {
        Next::Reply(state, Reply::new(502, (5, 1), "Error: TLS not available or already active"))
    }
}

impl Connected {
    fn handle(self, command: Command, context: &SessionContext<'_>) -> Next {
        match command {
            Command::StartTls => start_tls(State::Connected(self), context),
            command => {
                let text =
                    if context.settings.is_lmtp() { "Error: send LHLO first" } else { "Error: send HELO/EHLO first" };
                bad_sequence(State::Connected(self), &command, text)
            }
        }
    }
}

impl Greeted {
    /// The state between two transactions.
    pub(crate) const fn idle(client: Client) -> State {
        State::Greeted(Self { client })
    }

    fn handle(self, command: Command, context: &SessionContext<'_>) -> Next {
        match command {
            Command::Mail(mail) => self.mail(*mail, context),
            Command::StartTls => start_tls(State::Greeted(self), context),
            Command::Auth { mechanism, initial } => self.auth(mechanism, initial, context),
            command => bad_sequence(State::Greeted(self), &command, "Error: need MAIL command"),
        }
    }

    /// RFC 4954 4: AUTH is allowed once, on submission listeners.
    fn auth(self, mechanism: String, initial: Option<Secret>, context: &SessionContext<'_>) -> Next {
        if context.settings.service != Service::Submission {
            return Next::Reply(State::Greeted(self), Reply::new(502, (5, 1), "Error: authentication not enabled"));
        }
        if context.is_logged_in {
            return Next::Reply(State::Greeted(self), sequence_error("Error: already authenticated"));
        }
        Next::Authenticate(self, mechanism, initial)
    }

    fn mail(self, mail: MailFrom, context: &SessionContext<'_>) -> Next {
        match &context.closed {
            Some(reply) if reply.code() == 421 => return Next::Close(reply.clone()),
            Some(reply) => return Next::Reply(State::Greeted(self), reply.clone()),
            None => {}
        }
        let bytes_max = context.settings.message_size_bytes_max;
        if mail.size_bytes.is_some_and(|size_bytes| size_bytes > bytes_max) {
            return Next::Reply(State::Greeted(self), store_error::too_large(bytes_max));
        }
        if context.settings.service == Service::Submission {
            return match check_submitted(&mail, context) {
                Ok(()) => Next::Admit(self, Box::new(mail)),
                Err(reply) => Next::Reply(State::Greeted(self), reply),
            };
        }
        if mail.for_submission() {
            return Next::Reply(State::Greeted(self), CommandError::UnknownParameter.reply());
        }
        let (state, reply) = self.begin(Envelope::new(mail));
        Next::Begin(state, reply)
    }

    /// Begins a transaction.
    fn begin(self, envelope: Envelope) -> (State, Reply) {
        let transaction = Transaction { client: self.client, envelope, refused_any: false };
        (State::Transaction(Box::new(transaction)), Reply::new(250, (1, 0), "Ok"))
    }

    /// Begins a transaction of an authorised submitter.
    pub(crate) fn submit(self, mail: MailFrom, submitter: Submitter, now: UnixMillis) -> (State, Reply) {
        self.begin(Envelope::submitted(mail, submitter, now))
    }
}

/// Checks parameters against the announced limits.
fn check_submitted(mail: &MailFrom, context: &SessionContext<'_>) -> Result<(), Reply> {
    if mail.require_tls && !context.is_secured {
        return Err(CommandError::UnknownParameter.reply());
    }
    let hold_seconds = match mail.hold {
        None => 0,
        Some(Hold::For(seconds)) => u64::from(seconds),
        Some(Hold::Until(at)) => at.millis_since(context.now).div_ceil(1000),
    };
    if hold_seconds > u64::from(HOLD_SECONDS_MAX) {
        return Err(Reply::new(501, (5, 4), "HOLDFOR or HOLDUNTIL exceeds the limit of 30 days"));
    }
    // RFC 4865 4.2: a message cannot be delivered before it is released.
    let by = mail.by.map(|by| u64::try_from(by.seconds).unwrap_or(0));
    if mail.hold.is_some() && by.is_some_and(|by| by <= hold_seconds) {
        return Err(Reply::new(501, (5, 4), "BY deadline is earlier than the requested release time"));
    }
    Ok(())
}

impl Transaction {
    fn handle(self: Box<Self>, command: Command, context: &SessionContext<'_>) -> Next {
        match command {
            Command::Rcpt(rcpt) => self.rcpt(rcpt, context),
            Command::Data | Command::Chunk { .. } if self.envelope.recipients.is_empty() => {
                // RFC 2033 4.2: 503 in LMTP, whatever the recipients' replies were.
                let reply = if self.refused_any && context.settings.is_lmtp() {
                    sequence_error("Error: no valid recipients")
                } else if self.refused_any {
                    Reply::new(554, (5, 1), "Error: no valid recipients")
                } else {
                    sequence_error("Error: need RCPT command")
                };
                refuse(State::Transaction(self), &command, reply)
            }
            Command::Data => Next::Data(self),
            Command::Chunk { size_bytes, last } => Next::FirstChunk(self, Chunk { size_bytes, last }),
            command => bad_sequence(State::Transaction(self), &command, "Error: MAIL transaction in progress"),
        }
    }

    fn rcpt(mut self: Box<Self>, rcpt: Box<RcptTo>, context: &SessionContext<'_>) -> Next {
        if rcpt.has_utf8 && !self.envelope.mail.utf8 {
            self.refused_any = true;
            return Next::Reply(State::Transaction(self), CommandError::NeedsUtf8.reply());
        }
        if self.envelope.recipients.len() >= context.settings.recipients_allowed() {
            return Next::Reply(State::Transaction(self), too_many());
        }
        Next::Resolve(self, rcpt)
    }

    /// Adds a valid recipient.
    pub(crate) fn admit(mut self: Box<Self>, rcpt: RcptTo, accepted: Accepted) -> (State, Reply) {
        let reply = match self.envelope.add(rcpt, accepted) {
            Ok(()) => Reply::new(250, (1, 5), "Ok"),
            Err(reply) => reply,
        };
        (State::Transaction(self), reply)
    }

    /// Records a rejected recipient.
    pub(crate) fn refuse(mut self: Box<Self>) -> State {
        self.refused_any = true;
        State::Transaction(self)
    }
}

impl Chunking {
    /// RFC 3030 2: only more chunks, or RSET.
    fn handle(self: Box<Self>, command: Command) -> Next {
        match command {
            Command::Chunk { size_bytes, last } => Next::AnotherChunk(self, Chunk { size_bytes, last }),
            command => bad_sequence(
                State::Chunking(self),
                &command,
                "Error: BDAT transfer in progress, send BDAT LAST or RSET",
            ),
        }
    }
}
