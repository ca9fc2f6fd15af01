//! Judges the backup of each shard over all writers, without any I/O.

use std::collections::BTreeMap;

use securanet_admin::{BackupGroup, BackupShard, BackupStatus, BackupWriter};
use securanet_gateway::model::{GroupId, UnixMillis};
use securanet_wire::enrolment::proto;

use super::review::{AGE_MINUTES_MAX, Reports};

/// The shards that any store knows. One waits only if no store has seen it restored.
pub(super) fn listed(reports: &Reports) -> Vec<proto::BackupShard> {
    let mut shards: BTreeMap<u32, proto::BackupShard> = BTreeMap::new();
    for shard in reports.values().flatten().flat_map(|report| &report.shards) {
        shards.entry(shard.group).or_insert_with(|| shard.clone()).is_waiting &= shard.is_waiting;
    }
    shards.into_values().collect()
}

/// How far a writer has a group; none if it does not back it up.
fn coverage(writer: &BackupWriter, group: u32) -> Option<BackupGroup> {
    if writer.is_reported && writer.groups.is_empty() {
        let until = writer.restorable_until_unix_millis;
        return Some(BackupGroup { group, from_unix_millis: until, until_unix_millis: until });
    }
    let at = writer.groups.binary_search_by_key(&group, |covered| covered.group).ok()?;
    writer.groups.get(at).copied()
}

pub(super) fn review(shard: &proto::BackupShard, writers: &[BackupWriter]) -> BackupShard {
    let covering = || writers.iter().filter_map(|writer| Some((writer, coverage(writer, shard.group)?)));
    BackupShard {
        shard: shard.group,
        stores: covering().map(|(writer, _)| writer.store.clone()).collect(),
        restorable_until_unix_millis: covering().filter_map(|(_, covered)| covered.until_unix_millis).max(),
        is_waiting: shard.is_waiting,
    }
}

/// Names the shards that wait for a restore and, with `expects_backups`, those without a writer.
pub(super) fn problems(listed: &[proto::BackupShard], shards: &[BackupShard], expects_backups: bool) -> Vec<String> {
    let mut waiting = Vec::new();
    let mut unwritten: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (listed, shard) in listed.iter().zip(shards) {
        if shard.is_waiting {
            waiting.push(shard.shard.to_string());
        } else if shard.stores.is_empty() && expects_backups {
            unwritten.entry(listed.restricted_placement.as_str()).or_default().push(shard.shard.to_string());
        }
    }
    let waiting = waiting.join(",");
    let waits = (!waiting.is_empty()).then(|| {
        format!(
            "shards {waiting} wait for their restore, and their mail is unavailable: stop a store that has joined, and \
             run `securanet backup restore-shards --shards {waiting}` there, or with some of them"
        )
    });
    let lacking = unwritten.into_iter().map(|(placement, shards)| {
        let why = match placement {
            "" => "no responding store with a replica writes one; add such a store to backup.stores".to_owned(),
            _ => format!(
                "placement {placement} is restricted; a responding store with a replica must be in backup.stores, and \
                 its backup.site must be one of the placement's sites"
            ),
        };
        format!("no backup of shard {}: {why}", shards.join(", "))
    });
    waits.into_iter().chain(lacking).collect()
}

/// The shards that no store backs up, or whose newest backup is old. None while no backup is configured.
pub(super) fn uncovered(status: &BackupStatus, now: UnixMillis) -> usize {
    let is_old = |until: u64| now.millis_since(UnixMillis::new(until)) / 60_000 >= AGE_MINUTES_MAX;
    let lacks = |shard: &&BackupShard| !shard.is_waiting && shard.restorable_until_unix_millis.is_none_or(is_old);
    if status.writers.is_empty() || status.is_paused { 0 } else { status.shards.iter().filter(lacks).count() }
}

/// Whether each backup of a shard can restore this time; true if it has none for certain.
pub(crate) fn is_backed_up(status: &BackupStatus, shard: GroupId, time: UnixMillis) -> bool {
    let mut covering = status.writers.iter().filter_map(|writer| coverage(writer, shard.get())).peekable();
    if covering.peek().is_none() {
        // A silent store may be its only writer.
        return status.silent_stores.is_empty();
    }
    covering.all(|covered| covered.until_unix_millis >= Some(time.get()))
}

/// Whether `store` backs up a shard, one of the `others` is to continue that, and none of them does so yet.
pub(crate) fn is_needed(status: &BackupStatus, shard: GroupId, store: &str, others: &[String]) -> bool {
    let Some(own) = status.writers.iter().find(|writer| writer.store == store) else { return false };
    let until = coverage(own, shard.get()).and_then(|covered| covered.until_unix_millis);
    if own.is_reported && until.is_none() {
        return false;
    }
    let successors = || status.writers.iter().filter(|writer| others.contains(&writer.store));
    let covered = || successors().filter_map(|writer| coverage(writer, shard.get()));
    // A writer that fails may never reach the start of its successor.
    let follows = |from: u64| own.error.is_some() || until >= Some(from);
    // A member that responds and does not list the shard may not write it at its site.
    let may_follow = covered().next().is_some()
        || successors().any(|writer| !writer.is_reported && status.silent_stores.contains(&writer.store));
    may_follow && !covered().any(|covered| covered.from_unix_millis.is_some_and(follows))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: GroupId = GroupId::new(2);

    fn writer(store: &str, group: u32, times: Option<(u64, u64)>) -> BackupWriter {
        let (from_unix_millis, until_unix_millis) = times.unzip();
        let groups = vec![BackupGroup { group, from_unix_millis, until_unix_millis }];
        BackupWriter { store: store.to_owned(), is_reported: true, groups, ..BackupWriter::default() }
    }

    #[test]
    fn replica_stays_until_its_successor_overlaps_it() {
        for (other, expected) in [
            (writer("b", 2, None), true),
            (writer("b", 2, Some((60, 70))), true),
            (writer("b", 2, Some((50, 70))), false),
            (writer("b", 1, None), false),
            (writer("c", 2, None), false),
        ] {
            let status = BackupStatus { writers: vec![writer("a", 2, Some((1, 50))), other], ..Default::default() };
            assert_eq!(is_needed(&status, SHARD, "a", &["b".to_owned()]), expected, "{status:?}");
        }
    }

    #[test]
    fn only_the_writers_of_a_shard_count_for_it() {
        let writers = vec![writer("a", 1, Some((1, 5))), writer("b", 2, Some((1, 50)))];
        let shard = |group, placement: &str, is_waiting| proto::BackupShard {
            group,
            restricted_placement: placement.to_owned(),
            is_waiting,
        };
        let listed = [shard(2, "", false), shard(3, "europe", false), shard(4, "", true)];
        let shards: Vec<_> = listed.iter().map(|shard| review(shard, &writers)).collect();
        let found = problems(&listed, &shards, true);
        assert!(found.len() == 2 && found[0].contains("restore-shards --shards 4`"), "{found:?}");
        assert!(found[1].contains("shard 3: placement europe is restricted"), "{found:?}");
        let status = BackupStatus { writers, shards, ..Default::default() };
        assert_eq!([50, 51].map(|time| is_backed_up(&status, SHARD, UnixMillis::new(time))), [true, false]);
        assert_eq!([50, 1_000_000].map(|now| uncovered(&status, UnixMillis::new(now))), [1, 2]);
    }
}
