//! Requests from gateways to stores, their replies, and the errors that stores return.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, BlobId, DomainId, Epoch, GroupId, RequestId, UnixMillis,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, AccountReply},
    contacts::{BookAnswer, BookCommand, BookQuery, BookReply, Owner},
    content::{BlobRef, NewMessage},
    deleted::{DeletedAnswer, DeletedCommand, DeletedQuery, DeletedReply},
    delivery::{Deliver, DeliverReply, Delivered, QueueAnswer, QueueCommand, QueueQuery, QueueReply},
    directory::{DirectoryAnswer, DirectoryCommand, DirectoryQuery, DirectoryReply},
    level::Level,
    moves::{MoveAnswer, MoveCommand, MoveQuery, MoveReply},
    nodes::NodeName,
    outbound::{OutboundAnswer, OutboundCommand, OutboundQuery, OutboundReply},
    properties::{CostKind, LocalRecipients, Messages, Properties},
    screening::{ScreeningAnswer, ScreeningCommand, ScreeningQuery, ScreeningReply},
};

/// A change to a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// To the directory (group 0 only).
    Directory(DirectoryCommand),
    /// To one account (shards only).
    Account(AccountRef, AccountCommand),
    /// Delivers a message to accounts of this group (shards only).
    Deliver(Deliver),
    /// To this group's queue of local deliveries (shards only).
    Queue(QueueCommand),
    /// To this group's outbound queue (shards only).
    Outbound(OutboundCommand),
    /// Marks that the group was rebuilt from a single replica. Only `securanet group recover` writes it to logs;
    /// requests cannot contain it.
    Recover(Recover),
    /// Raises the group's level, once all replicas and gateways know the new one; a lower level than the group's
    /// changes nothing.
    RaiseLevel(Level),
    /// To the address book with this name.
    Contacts(Owner, String, BookCommand),
    /// To the quarantine, the records or the training jobs (shards only).
    Screening(ScreeningCommand),
    /// Like [`Command::Recover`], but counters jump by the clock, so that two recoveries of the same copy assign different
    /// numbers. The time is that of the copy's last log entry.
    RecoverByClock(UnixMillis, Recover),
    /// To deleted mail or a removed account.
    Deleted(DeletedCommand),
    /// A step of an account's move to another shard.
    Move(MoveCommand),
}

impl Command {
    /// Its level, its messages and its cost.
    #[must_use]
    pub fn properties(&self) -> Properties<'_> {
        match self {
            Self::Directory(command) => command.properties(),
            Self::Account(account, command) => Properties {
                cost: CostKind::Account(account.id, command),
                ..Properties::new(command.level(), command.messages())
            },
            Self::Deliver(deliver) => Properties {
                cost: CostKind::Delivery(deliver),
                ..Properties::new(Level::FIRST, Messages::One(&deliver.message))
            },
            Self::Queue(command) => command.properties(),
            Self::Outbound(command) => command.properties(),
            Self::Recover(command) => command.properties(),
            // May be proposed at any level; the store proposes it only when all nodes know the new level.
            Self::RaiseLevel(_) => Properties::new(Level::FIRST, Messages::None),
            Self::Contacts(_, _, command) => command.properties(),
            Self::Screening(command) => command.properties(),
            Self::Deleted(command) => command.properties(),
            Self::Move(command) => command.properties(),
            Self::RecoverByClock(..) => Properties::new(Level::RECOVERY_BY_CLOCK, Messages::None),
        }
    }

    /// The lowest level at which a group may have this command in its log.
    #[must_use]
    pub fn level(&self) -> Level {
        self.properties().level
    }

    /// The messages that it adds.
    pub fn messages(&self) -> impl Iterator<Item = &NewMessage> {
        self.properties().messages.iter()
    }

    /// The blobs that it refers to: those of its messages, and those of imported rows.
    pub fn blobs(&self) -> impl Iterator<Item = &BlobRef> {
        let properties = self.properties();
        properties.messages.iter().flat_map(|message| &message.blobs).chain(properties.blobs)
    }

    /// The local accounts that it delivers to.
    pub fn local_recipients(&mut self) -> LocalRecipients<'_> {
        match self {
            Self::Deliver(deliver) => LocalRecipients::Here(&mut deliver.to),
            Self::Queue(command) => command.local_recipients(),
            Self::Outbound(command) => command.local_recipients(),
            Self::Screening(command) => command.local_recipients(),
            // They change one account, address book or group, and deliver to none.
            Self::Directory(_)
            | Self::Account(..)
            | Self::Recover(_)
            | Self::RecoverByClock(..)
            | Self::Deleted(_)
            | Self::Move(_)
            | Self::RaiseLevel(_)
            | Self::Contacts(..) => LocalRecipients::None,
        }
    }
}

/// Changes after a group was rebuilt from a single replica. Acknowledged changes may be lost, and the numbers assigned
/// by them must not be assigned again to something else. Therefore all counters jump forward.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Recover {
    /// The directory: ids of domains, accounts and replicas jump forward, and the lost nodes are removed.
    Directory {
        /// The removed nodes.
        lost: Vec<NodeName>,
    },
    /// A shard: the numbers of messages, leases and deliveries in its queues jump forward.
    Queues {
        /// Groups 1 to this one are shards.
        shards: u32,
    },
    /// Accounts of a shard: each mailbox gets a new UIDVALIDITY, and the numbers of mailboxes, emails and changes jump
    /// forward. UIDs and the mod-sequences of messages stay.
    Accounts {
        /// The first account.
        first: AccountId,
        /// The last account.
        last: AccountId,
    },
}

impl Recover {
    const fn properties(&self) -> Properties<'_> {
        match self {
            Self::Directory { .. } | Self::Queues { .. } | Self::Accounts { .. } => {
                Properties::new(Level::FIRST, Messages::None)
            }
        }
    }
}

/// Reply to a [`Command`]. Refusals are replies too, because the state machine decides them in log order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// To `Directory`.
    Directory(DirectoryReply),
    /// To `Account`.
    Account(AccountReply),
    /// To `Deliver`.
    Deliver(DeliverReply),
    /// To `Queue`.
    Queue(QueueReply),
    /// The request's deadline lies before the group's clock: it was not applied now, and it is no longer known whether
    /// an earlier attempt was.
    Unknown,
    /// This kind of group does not support the command.
    WrongGroup,
    /// To `Outbound`.
    Outbound(OutboundReply),
    /// To `Recover`.
    Recovered {
        /// Number of mailboxes with a new UIDVALIDITY.
        mailboxes: u64,
    },
    /// To `RaiseLevel`: the group's new level.
    Level(Level),
    /// To `Contacts`.
    Contacts(BookReply),
    /// To `Screening`.
    Screening(ScreeningReply),
    /// To `Deleted`.
    Deleted(DeletedReply),
    /// To `Move`, and to the commands of a request that meets a moving account.
    Move(MoveReply),
}

impl Reply {
    /// Whether the command was refused as a whole. The engine then undoes what it has written for it.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        match self {
            Self::Directory(reply) => reply.is_refusal(),
            Self::Account(reply) => reply.is_refusal(),
            Self::Deliver(reply) => reply.is_refusal(),
            Self::Queue(reply) => reply.is_refusal(),
            Self::Outbound(reply) => reply.is_refusal(),
            Self::Contacts(reply) => reply.is_refusal(),
            Self::Screening(reply) => reply.is_refusal(),
            Self::Deleted(reply) => reply.is_refusal(),
            Self::Move(reply) => reply.is_refusal(),
            Self::Unknown | Self::WrongGroup => true,
            Self::Recovered { .. } | Self::Level(_) => false,
        }
    }
}

/// Whether a delivery was queued for the new shard of its account. The queue's worker must then be woken.
#[must_use]
pub fn is_redirected(reply: &Reply) -> bool {
    matches!(reply, Reply::Deliver(DeliverReply::Outcomes(outcomes)) if outcomes.contains(&Delivered::Redirected))
}

/// A request: commands that one group commits together, in order, in one log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Execute {
    /// The group.
    pub group: GroupId,
    /// The same on each retry, so that a retry gets the reply of the first attempt.
    pub request: RequestId,
    /// The client stops waiting at this time; at most [`crate::limits::REQUEST_DEADLINE_MILLIS_MAX`] away. The same on
    /// each retry: a retry is recognised by request id and deadline together.
    pub deadline: UnixMillis,
    /// The commands. Each is applied separately: a refused one does not undo the others.
    pub commands: Vec<Command>,
}

/// The content of a log entry: requests that the group applies in order, with one time stamp.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proposal {
    /// The leader's clock at the proposal; the group's clock is the maximum of all stamps so far.
    pub stamp: UnixMillis,
    /// The requests.
    pub requests: Vec<Execute>,
}

/// A read-only query to a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// To the directory.
    Directory(DirectoryQuery),
    /// About one account.
    Account(AccountRef, AccountQuery),
    /// To this group's queue of local deliveries.
    Queue(QueueQuery),
    /// Storage used by this group's accounts, by domain.
    DomainUsage,
    /// Whether messages of this group reference these blobs (for garbage collection and scrub).
    BlobsReachable(Vec<BlobId>),
    /// All blobs referenced by this group, ascending, after `after` (for the scrub).
    Blobs {
        /// The last blob of the previous page.
        after: Option<BlobId>,
        /// At most this many (1 to 10,000).
        rows_max: u32,
    },
    /// Totals of the group for status reports.
    Totals,
    /// To this group's outbound queue.
    Outbound(OutboundQuery),
    /// About the address books of an owner.
    Contacts(Owner, BookQuery),
    /// About the quarantine, the records or the training jobs.
    Screening(ScreeningQuery),
    /// About deleted mail or removed accounts.
    Deleted(DeletedQuery),
    /// About moves of accounts.
    Move(MoveQuery),
}

/// Totals of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    /// Accounts.
    pub accounts: u64,
    /// Messages; one in several mailboxes counts once.
    pub messages: u64,
    /// Bytes of those messages.
    pub bytes: u64,
    /// Duplicate submissions suppressed since the group was created.
    pub repeats_suppressed: u64,
}

/// Storage used by a domain's accounts in one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DomainUsage {
    /// The domain.
    pub domain: DomainId,
    /// Bytes.
    pub bytes: u64,
    /// Messages.
    pub messages: u64,
}

/// Answer to a [`Query`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// To `Directory`.
    Directory(DirectoryAnswer),
    /// To `Account`.
    Account(AccountAnswer),
    /// To `Queue`.
    Queue(QueueAnswer),
    /// To `DomainUsage`.
    DomainUsage(Vec<DomainUsage>),
    /// To `BlobsReachable`: in the same order.
    BlobsReachable(Vec<bool>),
    /// To `Blobs`.
    Blobs(Vec<BlobId>),
    /// To `Totals`.
    Totals(Totals),
    /// This kind of group does not support the query.
    WrongGroup,
    /// To `Outbound`.
    Outbound(OutboundAnswer),
    /// To `Contacts`.
    Contacts(BookAnswer),
    /// To `Screening`.
    Screening(ScreeningAnswer),
    /// To `Deleted`.
    Deleted(DeletedAnswer),
    /// To `Move`, and to a query about a moving account.
    Move(MoveAnswer),
}

/// The state that a session has seen. A replica that has applied less does not answer the session's queries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Token {
    /// The group.
    pub group: GroupId,
    /// The account's epoch.
    pub epoch: Epoch,
    /// The group's applied index.
    pub index: u64,
}

/// Required freshness of an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Freshness {
    /// Includes everything acknowledged before the query. This costs a round trip if another store is the group's
    /// leader.
    Now,
    /// Includes everything up to the token: a session reads its own writes, and never goes back in time.
    AtLeast(Token),
    /// Includes everything acknowledged at least this many milliseconds ago. A replica without contact to its leader
    /// for that long handles it as [`Freshness::Now`].
    Within(u32),
    /// The replica's current state, however old: for immutable data.
    Any,
}

/// Subject of a watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Topic {
    /// Any change to the account's mailboxes.
    Account(AccountId),
    /// Any change to the directory (which people make, so it is rare).
    Directory,
    /// New or due work in a group's outbound queue.
    Outbound(GroupId),
}

/// Reason why a store returned no reply.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum StoreError {
    /// No quorum, no leader, or the commit timed out. The request may still be applied later.
    #[error("the store is unavailable: {0}")]
    Unavailable(String),
    /// The node is shutting down.
    #[error("the store is shutting down")]
    Draining,
    /// The free disk space is below the reserve; reading still works.
    #[error("the disk is below its reserve of {reserve_bytes} bytes: free some space or lower `disk_reserve_bytes`")]
    DiskFull {
        /// The configured reserve.
        reserve_bytes: u64,
    },
    /// The memory reserved for messages in transit is exhausted.
    #[error("too many messages are being received right now")]
    Busy,
    /// The message is larger than allowed.
    #[error("the message is larger than {limit_bytes} bytes")]
    TooLarge {
        /// The limit.
        limit_bytes: u64,
    },
    /// The group does not exist on this store.
    #[error("this store has no group {0}")]
    NoGroup(GroupId),
    /// The message does not exist, or no longer.
    #[error("there is no such message")]
    NotFound,
    /// Stored data failed its checksum: an operator must run a scrub.
    #[error("stored data is damaged: {0}")]
    Damaged(String),
    /// A bug in the store.
    #[error("internal error: {0}")]
    Internal(String),
    /// Another node is the group's leader. Clients of remote stores retry there at once, so protocol code never gets
    /// this error.
    #[error("another node leads the group: {}", leader.as_deref().unwrap_or("unknown"))]
    NotLeader {
        /// The name of the leader's node, if known.
        leader: Option<String>,
    },
    /// The request has commands of a newer level than the group's ([`crate::level`]). Only nodes that know such
    /// commands get this error, so older nodes never have to decode it.
    #[error("this needs a newer release on all nodes of the cluster: upgrade {}", nodes_to_upgrade(nodes))]
    NeedsUpgrade {
        /// The nodes that must be upgraded, as far as they are known.
        nodes: Vec<String>,
    },
}

fn nodes_to_upgrade(nodes: &[String]) -> String {
    if nodes.is_empty() { "those that `securanet status` names".to_owned() } else { nodes.join(", ") }
}
