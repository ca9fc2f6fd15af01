//! The types for openraft: content of a log entry, result of applying it, callback.
//!
//! A proposal is encoded once, by the node that proposes it. The log row, the frames to other replicas and the cache of
//! recent entries share this record in one allocation. It is decoded only where it is applied, and not even there on
//! the leader, which still has the decoded value.
//!
//! Invariant: the blobs listed next to a record are exactly those that its commands name, ascending and distinct. They
//! are listed so that the gate and the garbage collection can see which blobs an entry needs without knowing its
//! commands.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use openraft::{
    OptionalSend, RaftTypeConfig,
    raft::responder::Responder,
    type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf},
};
use securanet_model::{
    BlobId, Reply,
    record::{self, RecordError},
    request::Proposal,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::format::byte_string;

/// The parameters of openraft: 64-bit terms and replica ids, several leaders per term in a total order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Proposed;
    type R = Replies;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Payload = openraft::EntryPayload<Proposed, u64, Member>;
    type Entry = openraft::Entry<Self::LeaderId, Self::Payload>;
    #[allow(deprecated, reason = "under its new path the same runtime is one more crate to pin")]
    type AsyncRuntime = openraft::TokioRuntime;
    type Responder<T>
        = Callback<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// The position of an entry in its group's log.
pub(crate) type LogId = LogIdOf<TypeConfig>;
/// An entry of a group's log.
pub(crate) type Entry = EntryOf<TypeConfig>;
/// A leader in one term.
pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
/// A replica's vote.
pub(crate) type Vote = VoteOf<TypeConfig>;
/// A membership and its position in the log.
pub(crate) type Membership = StoredMembershipOf<TypeConfig>;
/// The position of a snapshot.
pub(crate) type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// The node that holds a replica. The directory has its address.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Member {
    /// The node's name.
    pub node: String,
}

/// The proposal of one log entry, encoded once. Cheap to clone.
#[derive(Clone)]
pub struct Proposed(Arc<Inner>);

struct Inner {
    record: Bytes,
    blobs: Vec<BlobId>,
    decoded: OnceLock<Proposal>,
}

impl Proposed {
    /// Combines a proposal with its record, which must be `record::encode(&proposal)`.
    #[must_use]
    pub(crate) fn new(proposal: Proposal, record: Bytes) -> Self {
        let blobs = blobs_named(&proposal);
        Self(Arc::new(Inner { record, blobs, decoded: OnceLock::from(proposal) }))
    }

    /// Uses a record from a log or a peer; it is decoded when it is applied.
    #[must_use]
    pub fn from_record(record: Bytes, blobs: Vec<BlobId>) -> Self {
        Self(Arc::new(Inner { record, blobs, decoded: OnceLock::new() }))
    }

    /// The encoded proposal.
    #[must_use]
    pub fn record(&self) -> &Bytes {
        &self.0.record
    }

    /// The blobs that its commands name, ascending, distinct.
    #[must_use]
    pub fn blobs(&self) -> &[BlobId] {
        &self.0.blobs
    }

    /// The proposal, decoded at most once.
    ///
    /// # Errors
    /// [`RecordError`] when the record is damaged or of a newer release. The replica must stop then.
    pub fn proposal(&self) -> Result<&Proposal, RecordError> {
        if let Some(proposal) = self.0.decoded.get() {
            return Ok(proposal);
        }
        let proposal: Proposal = record::decode(&self.0.record)?;
        Ok(self.0.decoded.get_or_init(|| proposal))
    }
}

/// The blobs that the commands of a proposal name, ascending, distinct.
#[must_use]
pub(crate) fn blobs_named(proposal: &Proposal) -> Vec<BlobId> {
    let mut blobs = BTreeSet::new();
    for command in proposal.requests.iter().flat_map(|request| &request.commands) {
        blobs.extend(command.blobs().map(|blob| blob.id));
    }
    blobs.into_iter().collect()
}

impl fmt::Debug for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposed({} bytes, {} blobs)", self.0.record.len(), self.0.blobs.len())
    }
}

impl fmt::Display for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl PartialEq for Proposed {
    fn eq(&self, other: &Self) -> bool {
        self.0.record == other.0.record && self.0.blobs == other.0.blobs
    }
}

/// Required by openraft's serde bounds; our own rows and frames do not use it.
#[derive(Serialize, Deserialize)]
struct Wire {
    blobs: Vec<BlobId>,
    #[serde(with = "byte_string")]
    record: Bytes,
}

impl Serialize for Proposed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Wire { blobs: self.0.blobs.clone(), record: self.0.record.clone() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Proposed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Wire::deserialize(deserializer).map(|wire| Self::from_record(wire.record, wire.blobs))
    }
}

/// Replies by request, then by command; empty for entries without requests.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Replies(pub Vec<Vec<Reply>>);

/// Called with a result, or with `None` when openraft drops it without one (when it is shutting down).
///
/// It runs on openraft's own tasks, so that no other task has to be woken to notify the waiters.
pub struct Callback<T>(Option<Box<dyn FnOnce(Option<T>) + Send>>);

impl<T> Callback<T> {
    /// `then` runs exactly once. It must not block.
    #[must_use]
    pub fn new(then: impl FnOnce(Option<T>) + Send + 'static) -> Self {
        Self(Some(Box::new(then)))
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for Callback<T> {
    fn on_complete(mut self, result: T) {
        if let Some(then) = self.0.take() {
            then(Some(result));
        }
    }
}

impl<T> Drop for Callback<T> {
    fn drop(&mut self) {
        if let Some(then) = self.0.take() {
            then(None);
        }
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::{
        AccountId, Command, Epoch, Execute, Flags, GroupId, KeyedHash, MailboxId, RequestId, TenantId, UnixMillis,
        account::{AccountCommand, AccountRef, AppendMessage},
        content::{BlobRef, NewMessage, Sealed},
    };

    use super::*;

    #[test]
    fn entry_of_any_command_that_stores_mail_names_its_blobs() {
        let blob = BlobId { tenant: TenantId::new(0), hash: [7; 32] };
        let message = NewMessage {
            size_bytes: 20_000,
            recipe: Sealed::plain(1, Vec::new()),
            blobs: vec![BlobRef { id: blob, size_bytes: 20_000 }],
            summary: Sealed::plain(1, Vec::new()),
            thread_keys: Vec::new(),
            internal_date: None,
        };
        let (mailbox, key) = (MailboxId::new(1), KeyedHash([1; 16]));
        let append = AppendMessage { message: message.clone(), flags: Flags::default() };
        for command in [
            AccountCommand::Append { mailbox, messages: vec![append.clone()] },
            AccountCommand::Import { mailbox, message: Box::new(append), key },
            AccountCommand::KeepSent { message: Box::new(message), key },
        ] {
            let account = AccountRef { id: AccountId::new(1), epoch: Epoch::new(0) };
            let request = Execute {
                group: GroupId::new(1),
                request: RequestId::new([1; 16]),
                deadline: UnixMillis::new(1),
                commands: vec![Command::Account(account, command.clone())],
            };
            let proposal = Proposal { stamp: UnixMillis::new(1), requests: vec![request] };
            assert_eq!(blobs_named(&proposal), [blob], "{command:?}");
        }
    }
}
