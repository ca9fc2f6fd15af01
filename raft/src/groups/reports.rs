//! Describes this store's replicas for the allocation of shards.

use securanet_engine::Space;
use securanet_kv::Read;
use securanet_model::{
    Answer, Query, ReplicaId, StoreError,
    deleted::{DeletedAnswer, DeletedQuery},
    placement::ReplicaReport,
    request::Totals,
};

use super::Groups;
use crate::{RaftError, group::Group};

impl Groups {
    /// The replicas of this store, ascending by group. One that cannot be read is logged and left out, so that it counts
    /// as missing. May block on the disk.
    #[must_use]
    pub fn replica_reports(&self) -> Vec<ReplicaReport> {
        let mut reports = Vec::new();
        for group in self.0.router.all() {
            match self.report(&group) {
                Ok(report) => reports.push(report),
                Err(error) => tracing::error!(group = %group.id(), %error, "replica not readable; check the disk"),
            }
        }
        reports
    }

    fn report(&self, group: &Group) -> Result<ReplicaReport, StoreError> {
        let id = group.id();
        let marker = self.0.log.identity(id)?.and_then(|identity| identity.marker);
        let (view, space) = group.replica.view();
        let level = securanet_engine::level(&*view, space).map_err(|error| RaftError::Engine { group: id, error })?;
        let (accounts, size_bytes) = match answer(&*view, space, &Query::Totals)? {
            Answer::Totals(Totals { accounts, bytes, .. }) => (accounts, bytes + deleted_bytes(&*view, space)?),
            Answer::WrongGroup => (0, 0),
            other => return Err(unexpected(&other)),
        };
        Ok(ReplicaReport {
            group: id,
            replica: ReplicaId::new(group.replica_id()),
            placement: marker.and_then(|marker| marker.placement),
            is_leader: group.raft.is_leader(),
            is_voter: group.voters().contains(&group.replica_id()),
            is_complete: group.is_ready() && !group.replica.is_missing_blobs() && !group.has_stopped(),
            applied: group.replica.applied().map(|applied| applied.index),
            level,
            accounts,
            size_bytes,
        })
    }
}

fn deleted_bytes(view: &dyn Read, space: Space) -> Result<u64, StoreError> {
    let (mut bytes, mut after) = (0, None);
    loop {
        let page = match answer(view, space, &Query::Deleted(DeletedQuery::Accounts(after)))? {
            Answer::Deleted(DeletedAnswer::Accounts(page)) => page,
            Answer::WrongGroup => return Ok(0),
            other => return Err(unexpected(&other)),
        };
        let Some((last, _)) = page.last() else { return Ok(bytes) };
        after = Some(*last);
        bytes += page.iter().map(|(_, totals)| totals.amount.bytes).sum::<u64>();
    }
}

fn answer(view: &dyn Read, space: Space, query: &Query) -> Result<Answer, RaftError> {
    securanet_engine::answer(view, space, query).map_err(|error| RaftError::Engine { group: space.group, error })
}

fn unexpected(answer: &Answer) -> StoreError {
    StoreError::Internal(format!("unexpected reply from the engine: {answer:?}"))
}
