//! What the checks of mail leave in shards: the quarantine, records for the trace, and jobs that train the spam filter.
//! From [`crate::level::Level::SCREENING`] on.

use std::{fmt, net::IpAddr};

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, EmailId, GroupId, ReversePath, UnixMillis,
    account::AccountRef,
    delivery::FanOut,
    level::Level,
    outbound::Acceptance,
    properties::{LocalRecipients, Messages, Properties},
};

/// The shard with the quarantine and the records, so that they have one limit and one order.
pub const GROUP: GroupId = GroupId::new(1);
/// As the folder of a delivery: the mailbox with the attribute `\Junk`. It is no mailbox name and no subaddress.
pub const JUNK_FOLDER: &str = "\u{1}Junk";
/// Size of all messages in the quarantine.
pub const QUARANTINE_BYTES_MAX: u64 = 5 << 30;
/// Time until a quarantined message is deleted.
pub const QUARANTINE_MILLIS: u64 = 30 * 86_400_000;
/// Training jobs of an account in a day.
pub const TRAINING_PER_DAY_MAX: u32 = 200;
/// Rows of a command or an answer.
pub const ROWS_MAX: usize = 200;

/// What happens to a message, from the mildest action to the strictest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Action {
    /// It is delivered.
    Deliver,
    /// It is delivered with `X-Spam-Flag: YES`.
    Mark,
    /// It is marked and delivered to Junk.
    Junk,
    /// It is kept until an administrator releases it.
    Quarantine,
    /// The client must send it again later.
    Defer,
    /// It is refused.
    Reject,
}

impl Action {
    const ALL: [Self; 6] = [Self::Deliver, Self::Mark, Self::Junk, Self::Quarantine, Self::Defer, Self::Reject];

    /// Its name in policies, logs and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        ["deliver", "mark", "junk", "quarantine", "defer", "reject"][self as usize]
    }

    /// The action with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.name() == name)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An action for some recipients of a message, and its cause.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Decision {
    /// The action.
    pub action: Action,
    /// The check: `dmarc`, or the name of a filter.
    pub check: String,
    /// Its result.
    pub result: String,
    /// The policy or setting that chose the action.
    pub policy: String,
    /// The first recipients.
    pub recipients: Vec<String>,
    /// The number of all recipients.
    pub count: u32,
}

/// A message that was not simply delivered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// Its id in logs.
    pub trace_id: String,
    /// Its Message-ID, without angle brackets.
    pub message_id: Option<String>,
    /// When it was received.
    pub at: UnixMillis,
    /// The envelope's sender.
    pub sender: ReversePath,
    /// The client's address.
    pub client: IpAddr,
    /// What happened to it.
    pub decisions: Vec<Decision>,
}

/// The description of a quarantined message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Quarantined {
    /// Its id; the same for a duplicate submission.
    pub id: u64,
    /// Its origin, and the reasons.
    pub record: Record,
    /// From, decoded.
    pub author: String,
    /// Subject, decoded.
    pub subject: String,
    /// Its size.
    pub size_bytes: u64,
}

/// The copies of a quarantined message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Copies {
    /// What a release queues.
    pub acceptances: Vec<Acceptance>,
    /// Header fields for the outbound ones.
    pub fields: String,
}

/// Quarantined messages of which an account has no notice yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unannounced {
    /// The account.
    pub account: AccountId,
    /// The first messages.
    pub messages: Vec<Quarantined>,
    /// Whether there are more.
    pub more: bool,
}

/// A message that its user has classified.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Training {
    /// The account.
    pub account: AccountRef,
    /// The message.
    pub email: EmailId,
    /// Whether it was moved into Junk, or out of it.
    pub is_spam: bool,
}

/// A change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScreeningCommand {
    /// Stores records for a week.
    Record(Vec<Record>),
    /// Puts a message into the quarantine.
    Quarantine(Box<(Quarantined, Copies)>),
    /// Queues the copies of a quarantined message, and removes it.
    Release(u64),
    /// Removes a quarantined message.
    Delete(u64),
    /// Removes quarantined messages that are too old.
    Expire,
    /// Queues the notice for an account, unless it got one in the last day. It covers the messages that were received up
    /// to this time. Without a notice, the account no longer exists.
    Announce(AccountId, UnixMillis, Option<Box<FanOut>>),
    /// Claims training jobs that are due, for ten minutes.
    TakeTraining,
    /// Removes a job, unless the user has moved the message back.
    SettleTraining(Training),
}

impl ScreeningCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::Quarantine(message) => Properties::new(Level::SCREENING, Messages::Accepted(&message.1.acceptances)),
            Self::Announce(.., Some(notice)) => {
                Properties::new(Level::SCREENING, Messages::One(&notice.message)).fanning_out(true)
            }
            Self::Release(_) | Self::Announce(.., None) => {
                Properties::new(Level::SCREENING, Messages::None).fanning_out(true)
            }
            Self::Record(..) | Self::Delete(..) | Self::Expire | Self::TakeTraining | Self::SettleTraining(..) => {
                Properties::new(Level::SCREENING, Messages::None)
            }
        }
    }

    pub(crate) fn local_recipients(&mut self) -> LocalRecipients<'_> {
        match self {
            Self::Quarantine(message) => LocalRecipients::Accepted(&mut message.1.acceptances),
            Self::Announce(.., Some(notice)) => LocalRecipients::Queued(notice),
            Self::Announce(.., None)
            | Self::Record(..)
            | Self::Release(..)
            | Self::Delete(..)
            | Self::Expire
            | Self::TakeTraining
            | Self::SettleTraining(..) => LocalRecipients::None,
        }
    }
}

/// Reply to a [`ScreeningCommand`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScreeningReply {
    /// Done.
    Done,
    /// To `Release`.
    Released {
        /// The items in the queue of local deliveries.
        items: Vec<u64>,
        /// The accounts of these items.
        accounts: u32,
        /// Recipients in the outbound queue.
        outbound: u32,
    },
    /// To `TakeTraining`.
    Taken(Vec<Training>),
    /// There is no such message or notice; nothing was changed.
    NotFound,
    /// The quarantine or a queue is full; nothing was changed.
    Full,
}

impl ScreeningReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::NotFound | Self::Full => true,
            Self::Done | Self::Released { .. } | Self::Taken(..) => false,
        }
    }
}

/// A query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScreeningQuery {
    /// The records with this log id or Message-ID.
    Records(String),
    /// Quarantined messages after a cursor, oldest first; 0 for the first page.
    List(u64),
    /// One quarantined message.
    Show(u64),
    /// Work that is due in the quarantine at this time.
    Due(UnixMillis),
    /// Whether training jobs are due at this time.
    TrainingDue(UnixMillis),
    /// The state of items in the queue of local deliveries.
    Progress(Vec<u64>),
}

/// Answer to a [`ScreeningQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ScreeningAnswer {
    /// To `Records`.
    Records(Vec<Record>),
    /// To `List` and `Show`, with the cursor of the next page. An empty page ends the list.
    Quarantined(Vec<Quarantined>, u64),
    /// To `Due`.
    Due {
        /// Whether messages have expired.
        has_expired: bool,
        /// Some accounts that get a notice.
        notices: Vec<Unannounced>,
        /// Size of all quarantined messages.
        size_bytes: u64,
    },
    /// To `TrainingDue`.
    TrainingDue(bool),
    /// To `Progress`.
    Progress {
        /// Deliveries to groups that have not replied.
        pending: u32,
        /// Accounts that have refused their copy.
        held: u32,
    },
}
