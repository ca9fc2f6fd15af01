//! The state machine that openraft drives: applies entries in order, and installs snapshots.
//!
//! An entry that cannot be applied (an unknown record, an inconsistent state, unreadable rows) stops the replica: skipping
//! it would let replicas diverge. openraft then refuses all requests for this group, and `status` shows the reason. A
//! failed write ends the process instead ([`crate::FatalHook`]), because it affects all groups: they share the store.
//!
//! Entries are applied on the runtime's threads, not on a thread of their own: they nearly always read from memory, and
//! a switch to another thread and back would cost as much as applying a small command. Only if the store makes writers
//! wait, because flushes or compactions are behind, a blocking thread writes the change: otherwise the heartbeats of all
//! groups would wait too.

use std::{io, sync::Arc};

use futures::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    entry::RaftEntry,
    storage::{EntryResponder, RaftStateMachine, Snapshot},
};
use securanet_engine::Applied;
use securanet_kv::WriteBatch;
use securanet_model::{
    Reply,
    level::Level,
    outbound::OutboundReply,
    record,
    request::{Proposal, Topic},
};

use crate::{
    RaftError,
    format::{self, LogIdRow, MembershipRow},
    runtime,
    state::{Position, Replica, SnapshotData, TakenSnapshot},
    types::{Entry, LogId, Membership, Proposed, Replies, SnapshotMeta, TypeConfig},
};

/// A snapshot in openraft's type.
type RaftSnapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// The only writer of a [`Replica`].
pub(crate) struct StateMachine {
    replica: Arc<Replica>,
    applied_key: Vec<u8>,
}

/// The result of applying one entry.
#[derive(Default)]
struct Change {
    batch: WriteBatch,
    replies: Replies,
    touched: Vec<Topic>,
    membership: Option<Membership>,
    fan_out: bool,
    /// The group's new level.
    level: Option<Level>,
}

impl StateMachine {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        let applied_key = format::applied_key(replica.group());
        Self { replica, applied_key }
    }

    async fn apply_entry(&self, entry: &Entry) -> io::Result<Replies> {
        let id = entry.log_id();
        let mut change = match &entry.payload {
            EntryPayload::Blank => Change::default(),
            EntryPayload::Normal(proposed) => self.apply_proposal(proposed)?,
            EntryPayload::Membership(members) => self.apply_membership(id, members),
        };
        change.batch.put(self.applied_key.as_slice(), record::encode(&LogIdRow::from(id)));
        let bytes = change.batch.size_bytes();
        if let Some(batch) = self.replica.try_write(change.batch)? {
            let replica = self.replica.clone();
            blocking(move || replica.write(batch)).await?;
        }
        self.replica.advance(id, change.membership, bytes);
        let effects = self.replica.effects();
        effects.watches.changed(&change.touched, id.index);
        if change.fan_out {
            effects.fan_out.notify_one();
        }
        if let Some(level) = change.level {
            effects.levels.raise(self.replica.group(), level);
        }
        Ok(change.replies)
    }

    fn apply_proposal(&self, proposed: &Proposed) -> Result<Change, RaftError> {
        let group = self.replica.group();
        let proposal = proposed.proposal().map_err(|error| RaftError::Row { group, row: "proposal", error })?;
        let Applied { batch, replies, touched, recalled } =
            securanet_engine::apply(&**self.replica.kv(), self.replica.space(), proposal)
                .map_err(|error| RaftError::Engine { group, error })?;
        self.replica.rare_events().applied(recalled, replies.iter().flatten().filter(|reply| is_fenced(reply)).count());
        let raised = |reply: &Reply| if let Reply::Level(level) = reply { Some(*level) } else { None };
        let level = replies.iter().flatten().filter_map(raised).max();
        let is_redirected = replies.iter().flatten().any(securanet_model::request::is_redirected);
        Ok(Change {
            batch,
            replies: Replies(replies),
            touched,
            fan_out: is_redirected || fans_out(proposal),
            level,
            ..Change::default()
        })
    }

    fn apply_membership(&self, id: LogId, members: &openraft::Membership<u64, crate::types::Member>) -> Change {
        let membership = Membership::new(Some(id), members.clone());
        let mut batch = WriteBatch::new();
        let row = record::encode(&MembershipRow::from(&membership));
        batch.put(format::membership_key(self.replica.group()), row);
        Change { batch, membership: Some(membership), ..Change::default() }
    }
}

/// Whether the request of a worker was refused because its lease had expired.
fn is_fenced(reply: &Reply) -> bool {
    let Reply::Outbound(reply) = reply else { return false };
    match reply {
        OutboundReply::LeaseEnded => true,
        OutboundReply::SendingAllowed(may) => may.contains(&false),
        _ => false,
    }
}

/// Whether the proposal may have added an item to the group's queue.
fn fans_out(proposal: &Proposal) -> bool {
    let mut commands = proposal.requests.iter().flat_map(|request| &request.commands);
    commands.any(|command| command.properties().fans_out)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        let position = self.replica.position();
        Ok((position.applied, position.membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let replies = self.apply_entry(&entry).await.inspect_err(|error| {
                tracing::error!(%error, index = entry.index(), "entry not applied, replica stopped; restart the node");
            })?;
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        // A forced snapshot while nothing is applied: it only has the position before all entries.
        if force && let Some(taken) = self.take_snapshot() {
            return Some(Builder { replica: self.replica.clone(), snapshot: Built::Now(taken) });
        }
        let flushed = self.replica.flushed_position();
        if flushed.applied.is_none() && !force {
            return None;
        }
        Some(Builder { replica: self.replica.clone(), snapshot: Built::Flushed(flushed) })
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        Builder { replica: self.replica.clone(), snapshot: Built::Flushed(self.replica.flushed_position()) }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let staged = snapshot.into_staged(&self.replica, meta)?;
        let replica = self.replica.clone();
        blocking(move || staged.install(&replica)).await?;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<RaftSnapshot>, io::Error> {
        // Taken anew, except while one is being sent: it costs nothing, and an old one would keep deleted rows on disk.
        let taken = self.replica.held_snapshot().or_else(|| self.take_snapshot());
        Ok(taken.map(|taken| Snapshot { meta: taken.meta().clone(), snapshot: taken.into() }))
    }
}

impl StateMachine {
    /// The current state; none when nothing was applied yet. Nothing is applied meanwhile: openraft makes one call at a
    /// time.
    fn take_snapshot(&self) -> Option<TakenSnapshot> {
        let Position { applied, membership } = self.replica.position();
        let (view, space) = self.replica.view();
        Some(TakenSnapshot::new(view, space, applied?, membership))
    }
}

/// Reports the durable position to openraft, which purges no further than the last snapshot that it knows of. It gets
/// the rows themselves with [`RaftStateMachine::get_current_snapshot`].
pub(crate) struct Builder {
    replica: Arc<Replica>,
    snapshot: Built,
}

enum Built {
    /// The position that is already durable.
    Flushed(Position),
    /// The state when the builder was made, which is made durable first.
    Now(TakenSnapshot),
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<RaftSnapshot, io::Error> {
        let taken = match &self.snapshot {
            Built::Flushed(Position { applied, membership }) => {
                let meta = SnapshotMeta { last_log_id: *applied, last_membership: membership.clone() };
                return Ok(Snapshot { meta, snapshot: SnapshotData::PositionOnly });
            }
            Built::Now(taken) => taken.clone(),
        };
        let replica = self.replica.clone();
        let meta = taken.meta().clone();
        blocking(move || replica.flush()).await?;
        let position = Position { applied: meta.last_log_id, membership: meta.last_membership.clone() };
        self.replica.set_flushed(position);
        Ok(Snapshot { meta, snapshot: taken.into() })
    }
}

/// Runs work that waits for the disk on a blocking thread.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, RaftError> + Send + 'static) -> io::Result<T> {
    Ok(runtime::spawn_blocking(work).await.map_err(io::Error::other)??)
}

#[cfg(test)]
mod tests;
