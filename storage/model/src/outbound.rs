//! The outbound queue: messages for external recipients, delivery attempts, their results, and operators' actions.
//!
//! A queued message, or *item*, is one message with one sender and its external recipients; one queue group stores it.
//! Each recipient is settled separately. Workers (any gateway that delivers) *take* due recipients under a lease, try
//! to deliver, and *settle* them with an outcome. The queue alone decides when to retry and when to stop.
//!
//! The lease restricts what a worker may start, not what it reports: taking recipients and sending the final dot need a
//! valid lease, but an outcome is always recorded.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, Address, GroupId, KeyedHash, RecipientAddress, ReversePath, UnixMillis,
    content::NewMessage,
    delivery::FanOut,
    level::Level,
    properties::{LocalRecipients, Messages, Properties},
};

/// Messages that one commit adds to a queue group, for local accounts, external recipients, or both. All or none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Acceptance {
    /// For local accounts, in any group: one message for each tenant, since content belongs to one tenant; at most
    /// [`crate::limits::ACCEPTED_FAN_OUT_MAX`].
    pub fan_out: Vec<FanOut>,
    /// For external recipients: one message for each sender and origin; at most
    /// [`crate::limits::ACCEPTED_OUTBOUND_MAX`], with at most [`crate::limits::RECIPIENTS_MAX`] recipients in total.
    pub outbound: Vec<Outbound>,
}

impl Acceptance {
    /// The content of all its messages.
    pub fn messages(&self) -> impl Iterator<Item = &NewMessage> {
        let local = self.fan_out.iter().map(|fan_out| &fan_out.message);
        local.chain(self.outbound.iter().map(|outbound| &outbound.message))
    }

    /// Of a command that queues it.
    fn properties(&self) -> Properties<'_> {
        let level = self.outbound.iter().map(|outbound| outbound.origin.level()).fold(Level::FIRST, Level::max);
        Properties::new(level, Messages::of_acceptance(self)).fanning_out(!self.fan_out.is_empty())
    }
}

/// A message for external recipients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outbound {
    /// The message.
    pub message: NewMessage,
    /// The envelope's sender.
    pub sender: ReversePath,
    /// 1 to [`crate::limits::RECIPIENTS_MAX`], distinct.
    pub recipients: Vec<OutboundRecipient>,
    /// Options of the envelope.
    pub options: EnvelopeOptions,
    /// The reason why it may be sent.
    pub origin: Origin,
    /// Message-ID as written, for the trace; at most 255 bytes.
    pub message_id: Option<String>,
    /// Id of the message in logs and in its Received field.
    pub trace_id: String,
    /// RFC 4865 FUTURERELEASE: earliest time of the first attempt.
    pub hold_until: Option<UnixMillis>,
    /// Keyed hash of envelope and message, to recognise duplicate submissions. Within
    /// [`crate::limits::SUPPRESSION_MILLIS`] the queue accepts it once; `None`: no duplicate check.
    pub duplicate_key: Option<KeyedHash>,
}

/// One recipient of an outbound message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OutboundRecipient {
    /// The recipient's address.
    pub address: RecipientAddress,
    /// The destination queue of its mail: the recipient's domain or address literal ([`RecipientAddress::host`]),
    /// `route:NAME` if a route applies, or [`LOCAL_DESTINATION`] for a local mailbox. Mail for an unreachable
    /// destination thus does not delay mail for others. At most 255 bytes, no zero byte.
    pub destination: String,
    /// RFC 3461 4.1 NOTIFY.
    pub notify: Notify,
    /// RFC 3461 4.2 ORCPT as written (`rfc822;ann@example.org`); at most 500 bytes.
    pub original: Option<String>,
}

/// The destination of recipients with local mailboxes whose mail is queued here nevertheless: because the sender
/// requested a DSN on success, or because it is held. It cannot be a domain name, which has no colon, or an address
/// literal, which begins with a bracket.
pub const LOCAL_DESTINATION: &str = "local:";

/// Prefix of a destination that is a route's name instead of a domain.
pub const ROUTE_PREFIX: &str = "route:";

impl OutboundRecipient {
    /// Whether its mail is for a local mailbox.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.destination == LOCAL_DESTINATION
    }
}

/// RFC 3461 4.1: the DSNs that the sender requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Notify {
    /// No NOTIFY parameter: DSNs on failure, and on delay at the server's discretion.
    Default,
    /// NEVER.
    Never,
    /// Any of SUCCESS, FAILURE, DELAY.
    On {
        /// SUCCESS.
        success: bool,
        /// FAILURE.
        failure: bool,
        /// DELAY.
        delay: bool,
    },
}

impl Notify {
    /// The same without SUCCESS. If nothing else was requested, no DSN is sent.
    #[must_use]
    pub const fn without_success(self) -> Self {
        match self {
            Self::On { failure: false, delay: false, .. } => Self::Never,
            Self::On { failure, delay, .. } => Self::On { success: false, failure, delay },
            Self::Default | Self::Never => self,
        }
    }
}

/// RFC 3461 4.3 RET.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Return {
    /// The whole message.
    Full,
    /// Its header only.
    Headers,
}

/// RFC 2852 BY.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeliverBy {
    /// The deadline.
    pub by: UnixMillis,
    /// `R`: return the message after the deadline; otherwise `N`: send a delay DSN and continue.
    pub or_return: bool,
    /// `T`: each relay sends a report.
    pub trace: bool,
}

/// Options of the envelope.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EnvelopeOptions {
    /// RET.
    pub ret: Option<Return>,
    /// ENVID as written (xtext); at most 100 bytes.
    pub envelope_id: Option<String>,
    /// BODY=8BITMIME was given, or the content has bytes above 127.
    pub eight_bit: bool,
    /// SMTPUTF8: an address or a header field needs it.
    pub utf8: bool,
    /// RFC 8689 REQUIRETLS.
    pub require_tls: bool,
    /// RFC 2852.
    pub deliver_by: Option<DeliverBy>,
    /// An authenticated client that may use the From address submitted it here: the From domain signs it with DKIM,
    /// also after a local address has forwarded it.
    pub author_checked: bool,
}

/// The reason why a message may be sent to external recipients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Origin {
    /// An account submitted it.
    Account(AccountId),
    /// A report of ours: a bounce or a delay notice.
    Report,
    /// A device with this relay grant submitted it.
    Relay(String),
    /// Forwarded by this local account, alias or list.
    Forward(Address),
    /// A message from any sender for local mailboxes ([`LOCAL_DESTINATION`]); it is not sent to external recipients.
    Local,
    /// A TLS report of ours (RFC 8460). It is sent regardless of the destination's TLS policy (section 3): otherwise a
    /// domain with broken TLS would never receive the report about it.
    TlsReport,
    /// A message from any sender for local addresses whose mailbox is on Exchange; it is relayed unchanged.
    Elsewhere,
}

impl Origin {
    const fn level(&self) -> Level {
        match self {
            Self::Account(_) | Self::Report | Self::Relay(_) | Self::Forward(_) | Self::Local | Self::TlsReport => {
                Level::FIRST
            }
            Self::Elsewhere => Level::SOURCES,
        }
    }
}

/// A worker of the outbound queue: one running gateway process. A UUID generated when it starts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct WorkerId(pub [u8; 16]);

/// Identifies a recipient: the number of its queued message in the queue group, and the recipient's position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct RecipientId {
    /// The queued message.
    pub item: u64,
    /// Position among its recipients, from 0.
    pub position: u32,
}

/// Retry schedule of a recipient. Times in seconds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Schedule {
    /// Delays after the end of the previous attempt; there are as many retries as delays (at most 32).
    pub retry_after: Vec<u32>,
    /// The same if the domain does not exist.
    pub no_such_domain_retry_after: Vec<u32>,
    /// Age of the message at which a delay DSN is sent; 0: never.
    pub warn_after: u32,
}

impl Default for Schedule {
    /// Four retries: after 15 min, 2 h, 1 d and 3 d (RFC 5321 4.5.4.1 recommends 4 to 5 days in total).
    fn default() -> Self {
        Self {
            retry_after: vec![15 * 60, 2 * 3600, 24 * 3600, 72 * 3600],
            no_such_domain_retry_after: vec![5 * 60, 10 * 60, 15 * 60, 30 * 60],
            warn_after: 4 * 3600,
        }
    }
}

/// Outcome of a delivery attempt for one recipient.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// The remote server accepted the message.
    Delivered {
        /// The remote server takes over DSNs (it announced the extension); otherwise a requested DSN on success says
        /// "relayed". For a local address: the message was forwarded to one external address with the DSN request (RFC
        /// 3461 5.2.7.1).
        notifies: bool,
    },
    /// The remote server replied with 4xx: counts as a failure.
    TemporaryAnswer,
    /// No host of the destination was reachable or completed the session: counts as a failure, and starts probing.
    TemporaryConnection,
    /// The destination's DNS replied with SERVFAIL, not at all, or with bogus data: counts as a failure.
    TemporaryDns,
    /// TLS was required but could not be established: counts as a failure.
    TemporaryTls,
    /// A 5xx reply, null MX, or another reason for which a retry cannot help: bounced at once.
    Permanent,
    /// The domain does not exist: retried on its own schedule.
    NoSuchDomain,
    /// Does not count as a failure: a local problem (no route, resolver or uplink unavailable, shutdown), or, if the
    /// attempt has a reply of the remote server, greylisting or a rate limit there ([`Attempt::is_postponed`]).
    NotTried {
        /// Seconds until the next attempt; 1 to 3,600.
        again_after: u32,
    },
    /// The connection ended after the final dot and before the reply: the remote server may have the message (RFC
    /// 1047). Retried 11 minutes after the dot; from the second time on it also counts as a failure.
    Uncertain,
    /// The recipient is a local address that forwarded the message to several addresses (RFC 3464 2.3.3 "expanded"):
    /// the sender gets DSNs about their failures only.
    Expanded,
}

impl Outcome {
    /// Whether the message was accepted for the recipient, or forwarded.
    #[must_use]
    pub const fn is_success(self) -> bool {
        matches!(self, Self::Delivered { .. } | Self::Expanded)
    }

    /// Whether another server sends the requested DSN on success.
    #[must_use]
    pub const fn is_dsn_sent_by_remote(self) -> bool {
        matches!(self, Self::Delivered { notifies: true })
    }
}

/// Record of one delivery attempt, for bounces and the trace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Attempt {
    /// When it ended.
    pub at: UnixMillis,
    /// Its duration in milliseconds.
    pub took_millis: u32,
    /// Its outcome.
    pub outcome: Outcome,
    /// RFC 3463 status.
    pub status: (u8, u16, u16),
    /// The remote host, as `name [address]:port`; at most 300 bytes.
    pub host: Option<String>,
    /// TLS version and cipher, or the reason for not using TLS; at most 200 bytes.
    pub tls: Option<String>,
    /// The remote server's last reply, or our description of the error; at most 1,000 bytes.
    pub answer: String,
    /// Whether `answer` came from the remote server.
    pub answer_is_remote: bool,
}

impl Attempt {
    /// Whether the remote server postponed the message (greylisting, rate limit), so that it counts as no failure yet.
    #[must_use]
    pub const fn is_postponed(&self) -> bool {
        matches!(self.outcome, Outcome::NotTried { .. }) && self.answer_is_remote
    }
}

/// The outcome of one attempt for one recipient. It is recorded even if the worker's lease has expired.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Settlement {
    /// The recipient.
    pub place: RecipientId,
    /// The attempt's number, from [`Taken::attempt`].
    pub attempt: u32,
    /// The attempt and its outcome.
    pub tried: Attempt,
    /// The schedule that applies to it.
    pub schedule: Schedule,
}

/// Kind of DSN.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Notice {
    /// Delivery failed permanently.
    Failure,
    /// Delivery is delayed.
    Delay,
    /// Delivered, or relayed to a server that does not send DSNs.
    Success,
}

/// A change to the outbound queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OutboundCommand {
    /// Queues messages.
    Accept(Box<Acceptance>),
    /// Grants a lease (`epoch` is `None`) or renews one. Refused if the lease has expired: request a new one.
    Lease {
        /// The worker.
        worker: WorkerId,
        /// The lease to renew.
        epoch: Option<u64>,
    },
    /// Takes recipients that are due. The reply has one entry for each.
    Take {
        /// The lease.
        epoch: u64,
        /// The recipients; at most 1,000.
        places: Vec<RecipientId>,
    },
    /// Announces that the worker will send the final dot for these recipients.
    BeginSending {
        /// The lease.
        epoch: u64,
        /// The recipients, with the numbers of their attempts.
        places: Vec<(RecipientId, u32)>,
    },
    /// Records outcomes.
    Settle(Vec<Settlement>),
    /// Requeues recipients that were taken under an expired lease: at most 1,000 per command.
    RequeueExpired {
        /// The expired lease.
        epoch: u64,
    },
    /// Records that a DSN about these recipients was sent. `message` is `None` if no DSN is required.
    Report {
        /// The queued message.
        item: u64,
        /// The kind of DSN.
        notice: Notice,
        /// The recipients that it reports.
        positions: Vec<u32>,
        /// The DSN; it is queued in the same commit.
        message: Option<Box<Acceptance>>,
    },
    /// Records whether a destination is reachable. If it is, recipients whose connections failed become due at once, at
    /// most 1,000 per command: repeat it until `more` is false.
    Destination {
        /// The destination.
        destination: String,
        /// Whether it is reachable.
        alive: bool,
    },
    /// An operator's action on recipients.
    Operate {
        /// The recipients; at most 1,000.
        places: Vec<RecipientId>,
        /// The action.
        action: Action,
    },
    /// Deletes finished messages older than the retention of traces: at most 1,000 per command.
    Forget,
    /// Like `Accept`; the outbound messages get these header fields, each with its CRLF, when they are delivered.
    AcceptWithFields(Box<Acceptance>, String),
    /// Sets whether messages that an account submits from now on are queued as held.
    HoldSender(AccountId, bool),
    /// Sets whether messages that an account with this main address forwards from now on are queued as held.
    HoldForwarding(AccountId, Address, bool),
}

impl OutboundCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::Accept(acceptance) | Self::Report { message: Some(acceptance), .. } => acceptance.properties(),
            Self::AcceptWithFields(acceptance, _) => {
                let properties = acceptance.properties();
                Properties { level: properties.level.max(Level::SCREENING), ..properties }
            }
            Self::Operate { action, .. } => Properties::new(action.level(), Messages::None),
            Self::HoldSender(..) => Properties::new(Level::PROTECTION, Messages::None),
            Self::HoldForwarding(..) => Properties::new(Level::FORWARDING_HOLD, Messages::None),
            Self::Report { message: None, .. }
            | Self::Lease { .. }
            | Self::Take { .. }
            | Self::BeginSending { .. }
            | Self::Settle(..)
            | Self::RequeueExpired { .. }
            | Self::Destination { .. }
            | Self::Forget => Properties::new(Level::FIRST, Messages::None),
        }
    }

    pub(crate) fn local_recipients(&mut self) -> LocalRecipients<'_> {
        match self {
            Self::Accept(acceptance)
            | Self::Report { message: Some(acceptance), .. }
            | Self::AcceptWithFields(acceptance, _) => LocalRecipients::of_acceptance(acceptance),
            Self::Report { message: None, .. }
            | Self::Lease { .. }
            | Self::Take { .. }
            | Self::BeginSending { .. }
            | Self::Settle(..)
            | Self::RequeueExpired { .. }
            | Self::Destination { .. }
            | Self::Operate { .. }
            | Self::Forget
            | Self::HoldSender(..)
            | Self::HoldForwarding(..) => LocalRecipients::None,
        }
    }
}

/// An operator's action on recipients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Suspends delivery until `Release`.
    Hold,
    /// Ends `Hold`; due at once.
    Release,
    /// Due at once; does not count as a retry.
    RetryNow,
    /// Ends delivery without a bounce.
    Cancel,
    /// Ends delivery with a bounce.
    Fail,
    /// Changes the destination; due at once.
    Reroute(String),
}

impl Action {
    const fn level(&self) -> Level {
        match self {
            Self::Hold | Self::Release | Self::RetryNow | Self::Cancel | Self::Fail | Self::Reroute(_) => Level::FIRST,
        }
    }
}

/// A recipient that a worker has taken.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Taken {
    /// Its id.
    pub place: RecipientId,
    /// The number of this attempt, from 1; later commands about the attempt contain it.
    pub attempt: u32,
    /// The recipient.
    pub recipient: OutboundRecipient,
    /// Outcome of the previous attempt, if known. After `NoSuchDomain` the worker must not use cached DNS answers.
    pub last: Option<Outcome>,
    /// Due outside the schedule, because of an operator or a successful probe. The worker must then try, whatever it
    /// remembers about the destination.
    pub off_schedule: bool,
}

/// The queued message for an accepted [`Outbound`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AcceptedItem {
    /// Its number.
    pub item: u64,
    /// A duplicate submission: the message was already queued, and nothing was added.
    pub repeat: bool,
}

/// Reply to a change to the outbound queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OutboundReply {
    /// The messages are queued: one entry for each outbound message, in order.
    Accepted(Vec<AcceptedItem>),
    /// Too many unsettled deliveries to this group, nothing was queued: try again later (451).
    WindowFull(GroupId),
    /// The lease, and its expiry on the group's clock.
    Leased {
        /// Its number.
        epoch: u64,
        /// Its expiry.
        until: UnixMillis,
    },
    /// The lease has expired: nothing was done.
    LeaseEnded,
    /// To `Take`, in order; `None`: no longer due.
    Taken(Vec<Option<Taken>>),
    /// To the announcement of the final dot, in order: whether the worker may send it for this recipient.
    SendingAllowed(Vec<bool>),
    /// Done; for commands with a limit, whether there is more to do.
    Done {
        /// Whether to send the same command again.
        more: bool,
    },
    /// To `Operate`, in order: whether the recipient's state allowed the action.
    Operated(Vec<bool>),
    /// To `Report`.
    Reported,
    /// The message does not exist; for `Report`, also: not all of these recipients need this DSN. Nothing was done.
    NoItem,
    /// The command exceeds a limit documented in this module: nothing was done. The sender is faulty.
    OutOfBounds,
}

impl OutboundReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::WindowFull(..) | Self::LeaseEnded | Self::NoItem | Self::OutOfBounds => true,
            Self::Accepted(..)
            | Self::Leased { .. }
            | Self::Taken(..)
            | Self::SendingAllowed(..)
            | Self::Done { .. }
            | Self::Operated(..)
            | Self::Reported => false,
        }
    }
}

/// State of a recipient.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum State {
    /// Waits for its next attempt.
    Waiting {
        /// Time of the attempt.
        due: UnixMillis,
    },
    /// A worker has taken it.
    Taken {
        /// The worker's lease.
        epoch: u64,
    },
    /// A worker has taken it and may have sent the final dot.
    Sending {
        /// The worker's lease.
        epoch: u64,
        /// When the worker announced the final dot.
        since: UnixMillis,
    },
    /// An operator suspended delivery.
    Held,
    /// The remote server accepted the message.
    Delivered,
    /// Delivery failed permanently.
    Failed,
    /// An operator cancelled delivery.
    Cancelled,
}

/// Everything known about a recipient.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecipientView {
    /// Its position.
    pub position: u32,
    /// The recipient.
    pub recipient: OutboundRecipient,
    /// Its state.
    pub state: State,
    /// Number of attempts started.
    pub attempts: u32,
    /// Failures that count towards the retry schedule.
    pub failures: u32,
    /// Attempts after which the remote server may have the message without our knowledge (RFC 1047).
    pub uncertain: u32,
    /// Whether a delay DSN was sent.
    pub delay_notified: bool,
    /// When a delay DSN is due; `None`: already sent, or not requested.
    pub delay_due: Option<UnixMillis>,
    /// Whether the final DSN was sent, or none is required.
    pub end_notified: bool,
    /// The attempts, oldest first: the first one and the last fifteen.
    pub history: Vec<Attempt>,
}

/// Everything known about a queued message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ItemView {
    /// Its number.
    pub item: u64,
    /// When it was queued.
    pub queued: UnixMillis,
    /// The envelope's sender.
    pub sender: ReversePath,
    /// Options of the envelope.
    pub options: EnvelopeOptions,
    /// The reason why it may be sent.
    pub origin: Origin,
    /// Message-ID as written.
    pub message_id: Option<String>,
    /// Its id in logs.
    pub trace_id: String,
    /// Bytes of the message.
    pub size_bytes: u64,
    /// Its recipients.
    pub recipients: Vec<RecipientView>,
}

/// A destination with due recipients.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DueDestination {
    /// Its name, as in [`OutboundRecipient::destination`].
    pub destination: String,
    /// Since when it has been unreachable, if it is.
    pub failing_since: Option<UnixMillis>,
    /// The due recipients, oldest first: four of normal messages, then one of a bulk mailing, and so on.
    pub places: Vec<RecipientId>,
    /// How many of `places` belong to normal messages.
    pub normal: u32,
}

/// Position in the list of due destinations. Only the queue interprets it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DueCursor {
    /// The last destination read among those with normal messages, with its due time.
    pub normal: Option<(UnixMillis, String)>,
    /// The same among those with bulk mailings.
    pub bulk: Option<(UnixMillis, String)>,
}

/// Other due work.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Timer {
    /// Delivery to some recipients of the message has ended, and a DSN is due ([`OutboundCommand::Report`]).
    End {
        /// The queued message.
        item: u64,
    },
    /// A delay DSN is due.
    Delay {
        /// The queued message.
        item: u64,
    },
    /// A probe of the destination is due ([`OutboundCommand::Destination`]).
    Probe {
        /// The destination.
        destination: String,
    },
    /// A lease has expired, and its recipients must be requeued ([`OutboundCommand::RequeueExpired`]).
    Lease {
        /// The lease.
        epoch: u64,
    },
    /// Finished messages can be deleted ([`OutboundCommand::Forget`]).
    Forget,
}

/// An operator's selection of queued messages. `None` does not restrict it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Filter {
    /// This destination.
    pub destination: Option<String>,
    /// This sender.
    pub sender: Option<ReversePath>,
    /// A recipient of this address.
    pub recipient: Option<RecipientAddress>,
    /// Whether finished messages (kept for the trace) are included.
    pub ended: bool,
}

/// A query to the outbound queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OutboundQuery {
    /// Due destinations: four with normal messages, then one with bulk mailings, and so on, longest due first.
    Due {
        /// The time of the query.
        now: UnixMillis,
        /// The cursor of the previous page; `None`: from the beginning.
        after: Option<DueCursor>,
        /// Number of destinations at most (1 to 1,000).
        destinations_max: u32,
        /// Number of recipients per destination at most (1 to 1,000; bulk mailings are included from five on). A page
        /// has at most 10,000 recipients in total.
        rows_max: u32,
    },
    /// Other due work.
    Timers {
        /// The time of the query.
        now: UnixMillis,
        /// Number of rows at most (1 to 1,000).
        rows_max: u32,
    },
    /// One item.
    Item(u64),
    /// Messages with numbers below `before`, newest first.
    Items {
        /// The selection.
        filter: Filter,
        /// The last message of the previous page.
        before: Option<u64>,
        /// Number of rows at most (1 to 1,000). A page reads at most 10,000 rows and ends after 4 MiB of texts, so it
        /// may be shorter.
        rows_max: u32,
    },
    /// The messages with a Message-ID, newest first, at most 100, and none after 4 MiB of texts.
    ByMessageId(String),
    /// The content of an unfinished message, for reading.
    Content(u64),
    /// Queue lengths.
    Depth,
    /// One message without its recipients, with the data that an attempt needs. Answered as `Item`.
    Envelope(u64),
    /// The additional header fields of an unfinished message.
    Fields(u64),
}

/// Counters of a group's outbound queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OutboundDepth {
    /// Messages with unfinished recipients.
    pub items: u64,
    /// Recipients that wait for their next attempt.
    pub waiting: u64,
    /// Recipients taken by workers.
    pub taken: u64,
    /// Recipients held by operators.
    pub held: u64,
    /// Repeated attempts after uncertain ones, since the group was created.
    pub uncertain: u64,
    /// Recipients delivered since the group was created.
    pub delivered: u64,
    /// Recipients failed since the group was created.
    pub failed: u64,
    /// Recipients requeued after their leases expired, since the group was created.
    pub requeued: u64,
    /// When the oldest unfinished message was queued.
    pub oldest: Option<UnixMillis>,
    /// The earliest time at which any work of the group is due.
    pub next_due: Option<UnixMillis>,
    /// Failed recipients of messages with a null sender since the group was created: no bounce was sent (double
    /// bounces).
    pub double_bounces: u64,
    /// Duplicate submissions suppressed since the group was created.
    pub repeats: u64,
}

/// Answer to an [`OutboundQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OutboundAnswer {
    /// To `Due`, with the cursor for the next page; `None` at the end.
    Due(Vec<DueDestination>, Option<DueCursor>),
    /// To `Timers`.
    Timers(Vec<Timer>),
    /// To `Item` and `Envelope`.
    Item(Option<Box<ItemView>>),
    /// To `Items` and `ByMessageId`, with the last message read, for the next page; `None` at the end. A page may be
    /// empty although there are more.
    Items(Vec<ItemView>, Option<u64>),
    /// To `Content`.
    Content(Option<Box<NewMessage>>),
    /// To `Depth`.
    Depth(OutboundDepth),
    /// To `Fields`; empty if there are none.
    Fields(String),
}
