//! Computes the state of the backups and their problems from the stores' reports, without any I/O.

use std::collections::{BTreeMap, BTreeSet};

use securanet_admin::{BackupGroup, BackupStatus, BackupWriter};
use securanet_gateway::model::UnixMillis;
use securanet_wire::enrolment::proto;

use super::shards;

/// The same limit as that of the alert.
pub(super) const AGE_MINUTES_MAX: u64 = 15;
const PAUSED: &str = "purging of deleted mail, backups and synchronisation are paused, as after a restore: check the \
                      data, then run `securanet backup resume` on a store";

/// The reports of all stores; none for a store that did not respond.
pub(super) type Reports = BTreeMap<String, Option<proto::BackupReport>>;

/// `expected` has the writers that this node knows of; the reports may name more.
pub(super) fn status(reports: &Reports, mut expected: BTreeSet<String>, now: UnixMillis) -> BackupStatus {
    let mut silent_stores = Vec::new();
    for (store, report) in reports {
        match report {
            Some(report) => {
                expected.extend(report.stores.iter().cloned());
                expected.extend(report.writer.as_ref().map(|_| store.clone()));
            }
            None => silent_stores.push(store.clone()),
        }
    }
    let writers: Vec<BackupWriter> = expected.into_iter().map(|store| writer(store, reports)).collect();
    let is_paused = reports.values().flatten().any(|report| report.is_paused);
    let mut problems = Vec::from_iter(is_paused.then(|| PAUSED.to_owned()));
    problems.extend(writers.iter().flat_map(|writer| problems_of(writer, is_paused, now)));
    let listed = shards::listed(reports);
    let of_shards: Vec<_> = listed.iter().map(|shard| shards::review(shard, &writers)).collect();
    problems.extend(shards::problems(&listed, &of_shards, !writers.is_empty() && !is_paused));
    BackupStatus { writers, shards: of_shards, silent_stores, is_paused, problems }
}

fn writer(store: String, reports: &Reports) -> BackupWriter {
    let why = match reports.get(&store) {
        Some(Some(proto::BackupReport { writer: Some(writer), .. })) => return from_wire(store, writer),
        Some(Some(_)) => {
            "backup.stores of another node names it, but its own node file does not, or it was not restarted, or its \
             release is too old"
        }
        Some(None) => "it does not respond",
        None => "backup.stores names it, but the cluster has no such store",
    };
    BackupWriter { store, protection: "unknown".to_owned(), error: Some(why.to_owned()), ..BackupWriter::default() }
}

pub(super) fn from_wire(store: String, writer: &proto::BackupWriter) -> BackupWriter {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let (is_immutable, lock_days) = match writer.protection.as_str() {
        "compliance" => (Some(true), Some(writer.lock_days)),
        "governance" => (Some(false), Some(writer.lock_days)),
        "unlocked" => (Some(false), None),
        _ => (None, None),
    };
    let time = |millis: u64| (millis > 0).then_some(millis);
    let groups = writer.groups.iter().map(|group| BackupGroup {
        group: group.group,
        from_unix_millis: time(group.from_unix_millis),
        until_unix_millis: time(group.until_unix_millis),
    });
    BackupWriter {
        store,
        groups: groups.collect(),
        is_reported: true,
        restorable_until_unix_millis: Some(writer.restorable_until_unix_millis).filter(|until| *until > 0),
        protection: writer.protection.clone(),
        protection_note: text(&writer.protection_note),
        is_immutable,
        lock_days,
        lock_days_needed: writer.lock_days_needed,
        is_lock_too_short: lock_days.is_some_and(|days| days < writer.lock_days_needed),
        is_full_pending: writer.is_full_pending,
        is_chain_overdue: writer.is_chain_overdue,
        groups_waiting: writer.groups_waiting,
        stored_bytes: writer.stored_bytes,
        lost_blobs: writer.lost_blobs,
        damage: text(&writer.damage),
        error: text(&writer.error),
    }
}

/// Worst first. A first backup that is still being written is no problem.
fn problems_of(writer: &BackupWriter, is_paused: bool, now: UnixMillis) -> Vec<String> {
    let minutes = writer.restorable_until_unix_millis.map(|until| now.millis_since(UnixMillis::new(until)) / 60_000);
    let old = minutes.filter(|minutes| *minutes >= AGE_MINUTES_MAX && !is_paused);
    let short_lock = writer.lock_days.filter(|_| writer.is_lock_too_short);
    let problems = [
        writer.error.as_ref().map(|error| format!("fails: {error}")),
        old.map(|minutes| format!("is {minutes} min old: newer mail cannot be restored")),
        writer.damage.as_ref().map(|damage| {
            format!(
                "is damaged: {damage}; a new chain is being written; check the storage with `securanet backup verify`"
            )
        }),
        (writer.lost_blobs > 0)
            .then(|| format!("lacks {} message parts that no store has: run `securanet scrub`", writer.lost_blobs)),
        writer.is_chain_overdue.then(|| "has no new chain, which is overdue: old ones cannot expire".to_owned()),
        short_lock.map(|days| {
            let needed = writer.lock_days_needed;
            format!("is locked for only {days} days: set the bucket's default retention to {needed} days or more")
        }),
    ];
    problems.into_iter().flatten().map(|problem| format!("backup of {} {problem}", writer.store)).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use securanet_backup::{destination::Protection, writer::Status};

    use super::*;
    use crate::backup::local::to_wire;

    const NOW: UnixMillis = UnixMillis::new(1_000_000_000);

    fn healthy() -> Status {
        let protection = Some(Protection::Compliance { days: 60 });
        Status { restorable_until: Some(NOW.minus_millis(899_000)), protection, ..Status::default() }
    }

    fn review(of_writer: Status, is_paused: bool) -> BackupStatus {
        let writer = Some(to_wire(of_writer, None, Duration::from_secs(59 * 86_400 + 1)));
        let report = proto::BackupReport { stores: Vec::new(), writer, is_paused, shards: Vec::new() };
        status(&Reports::from([("a".to_owned(), Some(report))]), BTreeSet::new(), NOW)
    }

    #[test]
    fn each_fault_of_a_writer_is_one_problem() {
        let old = || Status { restorable_until: Some(NOW.minus_millis(900_000)), ..healthy() };
        for (of_writer, is_paused, expected) in [
            (Status { error: Some("no route".to_owned()), ..healthy() }, false, "backup of a fails: no route"),
            (old(), false, "is 15 min old"),
            (old(), true, "securanet backup resume"),
            (Status { damage: Some("packs/1".to_owned()), ..healthy() }, false, "is damaged: packs/1"),
            (Status { lost_blobs: 2, ..healthy() }, false, "lacks 2 message parts"),
            (Status { is_chain_overdue: true, ..healthy() }, false, "overdue"),
            (Status { protection: Some(Protection::Governance { days: 59 }), ..healthy() }, false, "to 60 days"),
        ] {
            let problems = review(of_writer, is_paused).problems;
            assert!(problems.len() == 1 && problems[0].contains(expected), "{expected}: {problems:?}");
        }
        assert!(review(healthy(), false).problems.is_empty());
        assert!(review(Status::default(), false).problems.is_empty(), "the first backup is being written");
    }

    #[test]
    fn only_compliance_mode_is_immutable() {
        for (protection, expected) in [
            (Protection::Compliance { days: 60 }, Some(true)),
            (Protection::Governance { days: 60 }, Some(false)),
            (Protection::Unlocked, Some(false)),
            (Protection::Directory, None),
            (Protection::Unknown("access denied".to_owned()), None),
        ] {
            let status = review(Status { protection: Some(protection), ..healthy() }, false);
            assert_eq!(status.writers[0].is_immutable, expected, "{status:?}");
            assert!(status.problems.is_empty(), "{status:?}");
        }
    }

    #[test]
    fn named_store_without_a_writer_is_a_problem() {
        let naming = proto::BackupReport { stores: vec!["b".to_owned(), "c".to_owned()], ..Default::default() };
        let reports = [("a", Some(naming)), ("b", Some(proto::BackupReport::default())), ("c", None), ("d", None)];
        let reports = Reports::from(reports.map(|(store, report)| (store.to_owned(), report)));
        let status = status(&reports, BTreeSet::from(["typo".to_owned()]), NOW);
        assert_eq!(status.silent_stores, ["c", "d"]);
        assert_eq!(status.problems.len(), 3, "{status:?}");
        for (problem, expected) in status.problems.iter().zip(["its own node file", "not respond", "no such store"]) {
            assert!(problem.contains(expected), "{problem}");
        }
    }
}
