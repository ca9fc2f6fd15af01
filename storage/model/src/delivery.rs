//! Delivery into accounts, and the queue for messages whose recipients are in several groups.
//!
//! A message for accounts of one group is one [`Deliver`] command to that group. A message for several groups is stored
//! as one [`FanOut`] in one queue group. That group's worker delivers to each target group with a [`DeliveryKey`],
//! which the target applies at most once, and then settles the delivery with the target's reply.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, EmailId, GroupId, KeyedHash, MailboxId, ReversePath, Uid, UnixMillis,
    account::{AccountRef, AccountRefusal},
    content::{NewMessage, Sealed},
    level::Level,
    properties::{LocalRecipients, Messages, Properties},
};

/// Identifies one delivery from a queue group to a target group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct DeliveryKey {
    /// The queue group that holds the item.
    pub queue: GroupId,
    /// Number of the delivery from that queue group to the target group: from 1, without gaps.
    pub sequence: u64,
    /// All lower sequences are settled in the queue group: the target group deletes their keys and refuses them.
    pub settled_below: u64,
}

/// Handling of recipients that are over quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum QuotaRule {
    /// The recipient is refused with `OverQuota` (LMTP, one recipient).
    Enforced,
    /// The message is stored: the quota was checked at RCPT, and an acknowledged message must not be lost.
    Admitted,
}

/// One recipient account of a message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeliverTo {
    /// The account.
    pub account: AccountRef,
    /// Folder name from the subaddress, any text; INBOX is used if the folder does not exist.
    pub folder: Option<String>,
    /// The recipient's own header fields, sealed, with CRLFs.
    pub prefix: Sealed,
    /// Bytes of the prefix.
    pub prefix_size_bytes: u64,
    /// Keyed hash of envelope and message for this account, to recognise duplicate submissions; `None`: no duplicate
    /// check.
    pub duplicate_key: Option<KeyedHash>,
}

/// A message for accounts of one group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Deliver {
    /// Present if the delivery comes from a [`FanOut`].
    pub key: Option<DeliveryKey>,
    /// The message.
    pub message: NewMessage,
    /// 1 to [`crate::limits::GROUP_MEMBERS_MAX`] recipient accounts, distinct.
    pub to: Vec<DeliverTo>,
    /// Handling of recipients that are over quota.
    pub quota: QuotaRule,
}

/// Delivery result of one recipient of a [`Deliver`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Delivered {
    /// The message is in the mailbox.
    Stored {
        /// The mailbox.
        mailbox: MailboxId,
        /// The message's UID.
        uid: Uid,
        /// The message's id in the account.
        email: EmailId,
    },
    /// A duplicate submission: the message was already stored.
    Duplicate,
    /// The message was not stored.
    Refused(AccountRefusal),
    /// The account has moved, and the message is queued for its new shard. It counts as delivered.
    Redirected,
}

/// Reply to a [`Deliver`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeliverReply {
    /// One delivery result per recipient, in order.
    Outcomes(Vec<Delivered>),
    /// This key was applied before and every recipient has the message: nothing was done. (If a recipient was refused,
    /// the first `Outcomes` are returned again.)
    AlreadyApplied,
    /// The key is already settled in the queue group, or too far ahead: the sender is late or faulty.
    KeyRefused,
}

impl DeliverReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::KeyRefused => true,
            Self::Outcomes(..) | Self::AlreadyApplied => false,
        }
    }
}

/// A message for accounts of several groups, queued in one group until all have received it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FanOut {
    /// The message.
    pub message: NewMessage,
    /// The envelope's sender.
    pub sender: ReversePath,
    /// The recipients by group; the groups are distinct.
    pub targets: Vec<FanOutTarget>,
}

/// The recipients of a fan-out in one group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FanOutTarget {
    /// The group.
    pub group: GroupId,
    /// The accounts.
    pub to: Vec<DeliverTo>,
}

/// A change to a group's queue of local deliveries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum QueueCommand {
    /// Queues a message; each target group gets the next sequence of its own.
    FanOut(FanOut),
    /// Records a target group's reply and settles the sequence. Refused recipients are put on hold.
    Settle {
        /// The target group.
        target: GroupId,
        /// The sequence.
        sequence: u64,
        /// Refused recipients, with their position in the target's list.
        refused: Vec<(u32, AccountRefusal)>,
    },
    /// Retries the delivery to a recipient on hold, with a new sequence. The queued message is kept until that is
    /// settled.
    Release {
        /// The recipient.
        held: HeldKey,
        /// Another account that gets the message instead: the refusing account may no longer exist.
        to: Option<HeldRedirect>,
    },
    /// Discards the message for a recipient on hold. After the last pending delivery and the last such recipient the
    /// queued message is removed.
    Discard(HeldKey),
}

impl QueueCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::FanOut(fan_out) => Properties::new(Level::FIRST, Messages::One(&fan_out.message)).fanning_out(true),
            Self::Release { .. } => Properties::new(Level::FIRST, Messages::None).fanning_out(true),
            Self::Settle { .. } | Self::Discard(..) => Properties::new(Level::FIRST, Messages::None),
        }
    }

    pub(crate) fn local_recipients(&mut self) -> LocalRecipients<'_> {
        match self {
            Self::FanOut(fan_out) => LocalRecipients::Queued(fan_out),
            Self::Settle { .. } | Self::Release { .. } | Self::Discard(..) => LocalRecipients::None,
        }
    }
}

/// Identifies a recipient on hold. It includes the account, so that an outdated key never matches another recipient.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct HeldKey {
    /// The queued message's number in its queue group.
    pub item: u64,
    /// The group that refused the recipient.
    pub target: GroupId,
    /// Distinguishes recipients on hold with the same message and group.
    pub position: u32,
    /// The recipient's account.
    pub account: AccountId,
}

/// The account that gets the message instead of the recipient on hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeldRedirect {
    /// The account's group.
    pub group: GroupId,
    /// The account.
    pub account: AccountRef,
}

/// A recipient on hold: its group refused it after the message had been acknowledged to the sender.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeldRecipient {
    /// Identifies the recipient.
    pub key: HeldKey,
    /// Reason of the refusal.
    pub refusal: AccountRefusal,
    /// When the queue recorded the refusal.
    pub since: UnixMillis,
    /// When the message was queued.
    pub queued: UnixMillis,
    /// The envelope's sender.
    pub sender: ReversePath,
    /// Bytes of the message, without the recipient's own header fields.
    pub size_bytes: u64,
}

/// Reply to a change to the queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum QueueReply {
    /// The queued message's number in this queue group.
    Queued(u64),
    /// Settled, now or earlier.
    Settled,
    /// Too many unsettled deliveries to this target group: try again later (451).
    WindowFull(GroupId),
    /// Pending again, with this sequence.
    Released(u64),
    /// Discarded.
    Discarded,
    /// No such recipient is on hold: nothing was changed.
    NotHeld,
}

impl QueueReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::WindowFull(..) | Self::NotHeld => true,
            Self::Queued(..) | Self::Settled | Self::Released(..) | Self::Discarded => false,
        }
    }
}

/// A delivery that the queue group's worker has to make.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PendingDelivery {
    /// The target group.
    pub target: GroupId,
    /// The command for the target group, including its key.
    pub deliver: Deliver,
    /// Start of the waiting time: when the message was queued or the recipient on hold was released.
    pub queued: UnixMillis,
}

/// A query about a group's queue of local deliveries.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum QueueQuery {
    /// Unsettled deliveries, oldest first per target.
    Pending {
        /// At most this many (1 to 1,000).
        rows_max: u32,
    },
    /// Queue lengths.
    Depth,
    /// Recipients on hold, by message.
    Held {
        /// The last recipient of the previous page; `None`: the first page.
        after: Option<HeldKey>,
        /// At most this many (1 to 1,000).
        rows_max: u32,
    },
}

/// Answer to a [`QueueQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum QueueAnswer {
    /// To `Pending`.
    Pending(Vec<PendingDelivery>),
    /// To `Depth`.
    Depth {
        /// Unsettled deliveries.
        pending: u64,
        /// Recipients on hold: an operator has to release or discard them.
        held: u64,
        /// When the oldest unsettled delivery was queued.
        oldest: Option<UnixMillis>,
    },
    /// To `Held`: the page; an empty page ends the list.
    Held(Vec<HeldRecipient>),
}
