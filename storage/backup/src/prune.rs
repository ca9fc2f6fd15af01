//! Deletes chains that have expired.
//!
//! The age of a chain is that of its newest object, by the storage's clock: a writer that lies about times cannot make
//! another chain expire. The newest chain that covers a group is never deleted.

use std::time::Duration;

use securanet_model::{GroupId, UnixMillis};

use crate::{
    BackupError,
    destination::Object,
    format::names::ChainName,
    parallel,
    read::{Cluster, Repository},
};

/// What happens to a chain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision {
    /// The chain.
    pub name: ChainName,
    /// When its newest object was stored; none if it has no objects.
    pub stored: Option<UnixMillis>,
    /// The size of its objects.
    pub size_bytes: u64,
    /// Why it stays; none if it has expired.
    pub stays: Option<Stays>,
}

/// Why a chain stays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stays {
    /// It is within the retention.
    Recent,
    /// No newer chain covers this group.
    LastOf(GroupId),
    /// It cannot be read, and no newer chain that can be read replaces it.
    Unreadable,
}

/// Decides about all chains. The retention ends at `now`, or at the newest object if backups have stopped.
///
/// # Errors
/// Those of the destination.
pub fn decide(repository: &Repository, keep: Duration, now: UnixMillis) -> Result<Vec<Decision>, BackupError> {
    let mut decisions = Vec::new();
    for cluster in repository.clusters()? {
        let readable = cluster.chains.iter().map(|chain| (chain.name(), last_of(&cluster, chain.name())));
        let unreadable = cluster.unreadable.iter().map(|chain| {
            (&chain.name, (chain.error.is_some() && !is_replaced(&cluster, &chain.name)).then_some(Stays::Unreadable))
        });
        for (name, stays) in readable.chain(unreadable) {
            let objects = objects(repository, name)?;
            let stored = objects.iter().map(|object| object.stored).max();
            let size_bytes = objects.iter().map(|object| object.size_bytes).sum();
            decisions.push(Decision { name: name.clone(), stored, size_bytes, stays });
        }
    }
    let end = decisions.iter().filter_map(|decision| decision.stored).max().unwrap_or(now).min(now);
    let start = end.minus_millis(u64::try_from(keep.as_millis()).unwrap_or(u64::MAX));
    for decision in decisions.iter_mut().filter(|decision| decision.stored.is_none_or(|stored| stored >= start)) {
        decision.stays = Some(Stays::Recent);
    }
    Ok(decisions)
}

/// Whether newer readable chains cover all groups that the destination should have.
fn is_replaced(cluster: &Cluster, name: &ChainName) -> bool {
    cluster.expected_groups().into_iter().all(|group| {
        cluster.periods(group).any(|(chain, period)| chain.name().id > name.id && period.times().is_some())
    })
}

/// A group for which no other chain is newer.
fn last_of(cluster: &Cluster, name: &ChainName) -> Option<Stays> {
    let is_last = |group: &GroupId| {
        let covering = cluster.periods(*group).filter_map(|(chain, period)| Some((period.times()?.1, chain.name())));
        covering.max_by_key(|(until, name)| (*until, &name.id)).is_some_and(|(_, last)| last == name)
    };
    (0..=cluster.shards()).map(GroupId::new).find(is_last).map(Stays::LastOf)
}

fn objects(repository: &Repository, name: &ChainName) -> Result<Vec<Object>, BackupError> {
    let mut objects = repository.destination.list(&name.packs())?;
    objects.extend(repository.destination.list(&name.manifests())?);
    Ok(objects)
}

/// Deletes a chain, and reports the size of each deleted object.
///
/// The newest object is first: its lock ends last, so a chain that is still locked stays whole. Manifests follow before
/// packs, so an interruption leaves no manifest whose packs are gone.
///
/// # Errors
/// [`BackupError::Protected`], and the other errors of the destination.
pub fn delete(repository: &Repository, name: &ChainName, deleted: &(dyn Fn(u64) + Sync)) -> Result<(), BackupError> {
    let mut objects = objects(repository, name)?;
    objects.sort_by_key(|object| (object.stored, name.number_of(&object.name)));
    let delete = |object: &Object| repository.destination.delete(&object.name).inspect(|()| deleted(object.size_bytes));
    objects.pop().as_ref().map(delete).transpose()?;
    objects.sort_by_key(|object| std::cmp::Reverse(name.number_of(&object.name)));
    let (manifests, packs) = objects.split_at(objects.partition_point(|object| name.number_of(&object.name).is_some()));
    for batch in manifests.chunks(64).chain(packs.chunks(64)) {
        parallel::map(batch, delete).into_iter().collect::<Result<(), _>>()?;
    }
    repository.destination.delete_folder(&format!("{name}/"))
}
