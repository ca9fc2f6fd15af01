//! Notices that this store was started on an old copy of its data, with which it could undo votes and acknowledged mail.
//!
//! Nothing in such a copy shows its age, so the other stores remember it: each second in which its log grew, a store sends them
//! the number of its synced writes. Request and response also contain the last number accepted from the other side. A store
//! that started below a number of an earlier process of its own exits. It gives no vote or acknowledgement to a store
//! before it has compared with it. For the last second, it also compares with the groups' leaders when it starts.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    fs,
    hash::{BuildHasher, RandomState},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use futures::future::join_all;
use parking_lot::Mutex;
use securanet_gateway::{
    link::{PeerInfo, level_of},
    model::{ReplicaId, level::Level, report::GroupReport},
};
use securanet_raft::{GroupStatus, PeerClass, Peers};
use securanet_wire::enrolment::proto::{LogMark, LogMarks, membership_client::MembershipClient};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::timeout};
use tonic::{Code, Request, Status};

use super::reports::Reports;
use crate::replace::{Readers, replace};

const FILE: &str = "log-marks.json";
/// Interval between comparisons, and the time for one.
const INTERVAL: Duration = Duration::from_secs(1);
/// The file matters only if all stores crash together.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// How far the log of another store was.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Seen {
    replica: u64,
    process: u64,
    synced: u64,
}

/// Whether the process with this mark started with less than an earlier one had.
fn is_old_copy(mark: &LogMark, seen: &LogMark) -> bool {
    mark.replica == seen.replica && mark.process != seen.process && mark.at_start < seen.synced
}

impl From<Seen> for LogMark {
    fn from(Seen { replica, process, synced }: Seen) -> Self {
        Self { replica, process, synced, at_start: 0 }
    }
}

/// The marks of this store and of the others.
pub(crate) struct OldCopyCheck {
    file: PathBuf,
    started: LogMark,
    synced: Box<dyn Fn() -> u64 + Send + Sync>,
    seen: Mutex<BTreeMap<String, Seen>>,
    /// The content of the file.
    saved: Mutex<BTreeMap<String, Seen>>,
    /// The last own number that each store has received.
    sent: Mutex<BTreeMap<String, u64>>,
    /// The stores whose marks have arrived since the start.
    compared: Mutex<BTreeSet<String>>,
    /// The evidence, once this store is known to run on an old copy.
    evidence: watch::Sender<Option<String>>,
}

impl OldCopyCheck {
    /// Must be called before anything is written to the log.
    pub(crate) fn new(folder: &Path, replica: ReplicaId, synced: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let file = folder.join(FILE);
        // Without the file, the marks arrive again within a second.
        let seen: BTreeMap<_, _> =
            fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
        let process = RandomState::new().hash_one(());
        Self {
            file,
            started: LogMark { replica: replica.get(), process, at_start: synced(), synced: 0 },
            synced: Box::new(synced),
            saved: Mutex::new(seen.clone()),
            seen: Mutex::new(seen),
            sent: Mutex::default(),
            compared: Mutex::default(),
            evidence: watch::Sender::new(None),
        }
    }

    /// The request or response for another store.
    pub(crate) fn marks_for(&self, store: &str) -> LogMarks {
        let own = Some(LogMark { synced: (self.synced)(), ..self.started });
        LogMarks { own, seen: self.seen.lock().get(store).copied().map(LogMark::from) }
    }

    /// Checks the request or response of another store.
    pub(crate) fn receive(&self, store: &str, marks: &LogMarks) {
        if let Some(seen) = marks.seen.filter(|seen| is_old_copy(&self.started, seen)) {
            let lacks = seen.synced - self.started.at_start;
            self.evidence.send_replace(Some(format!(
                "its log lacks {lacks} synced writes that it has reported to node {store}"
            )));
        }
        self.compared.lock().insert(store.to_owned());
        let Some(mark @ LogMark { replica, process, synced, .. }) = marks.own else { return };
        let mut seen = self.seen.lock();
        match seen.get(store).copied().map(LogMark::from) {
            Some(before) if is_old_copy(&mark, &before) => {
                tracing::warn!(node = store, "store refused: it runs on an old copy of its data");
            }
            Some(before) if (before.replica, before.synced) >= (replica, synced) => {}
            _ => drop(seen.insert(store.to_owned(), Seen { replica, process, synced })),
        }
    }

    /// Refuses the votes and appends of a store before the comparison with it.
    pub(crate) fn admit(&self, request: Request<()>) -> Result<Request<()>, Status> {
        let peer = request.extensions().get::<PeerInfo>();
        let is_admitted = peer.is_some_and(|peer| self.may_serve(peer.identity.node.as_str(), level_of(&request)));
        if is_admitted { Ok(request) } else { Err(Status::unavailable("the store is checking the age of its log")) }
    }

    /// Older releases do not compare, and a new log cannot be old.
    fn may_serve(&self, store: &str, level: Level) -> bool {
        let needs_comparison = level >= Level::LIFECYCLE && self.started.at_start > 0;
        (!needs_comparison || self.compared.lock().contains(store)) && self.evidence.borrow().is_none()
    }

    /// Compares with those of these stores that lack the current number.
    pub(crate) async fn compare(&self, peers: &dyn Peers, mut stores: Vec<String>) {
        let synced = (self.synced)();
        stores.retain(|store| self.sent.lock().get(store) != Some(&synced));
        let calls = stores.into_iter().map(async |store| {
            let Some(channel) = peers.channel(&store, PeerClass::Votes) else { return };
            match timeout(INTERVAL, MembershipClient::new(channel).compare_logs(self.marks_for(&store))).await {
                Ok(Ok(reply)) => self.receive(&store, reply.get_ref()),
                // An older release.
                Ok(Err(status)) if status.code() == Code::Unimplemented => {}
                _ => return,
            }
            self.sent.lock().insert(store, synced);
        });
        join_all(calls).await;
    }

    /// Compares the replicas, which must not have received entries yet, with what they have confirmed to their leaders.
    pub(crate) fn compare_with_leaders(&self, replicas: &[GroupStatus], reports: &Reports) {
        for leader in reports.values().flatten().flat_map(|report| &report.groups) {
            if let Some(entry) = replicas.iter().find_map(|own| lost_entry(own, leader)) {
                let evidence =
                    format!("its log of group {} lacks entry {entry}, which it has acknowledged", leader.group);
                self.evidence.send_replace(Some(evidence));
            }
        }
    }

    /// Compares for as long as it is polled.
    pub(crate) async fn keep_comparing(&self, peers: &dyn Peers, stores: impl Fn() -> Vec<String>) -> Infallible {
        let mut saved = Instant::now();
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.compare(peers, stores()).await;
            if saved.elapsed() >= SAVE_INTERVAL {
                saved = Instant::now();
                self.save().await;
                // For a store that has restarted and does not know the address of this one.
                self.sent.lock().clear();
            }
        }
    }

    /// Writes the marks of the others to the file, if they have changed.
    pub(crate) async fn save(&self) {
        let seen = self.seen.lock().clone();
        let file = self.file.clone();
        if std::mem::replace(&mut *self.saved.lock(), seen.clone()) == seen {
            return;
        }
        let write = move || replace(&file, &serde_json::to_string(&seen)?, Readers::Everybody);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(%error, "log marks of other stores not saved");
        }
    }

    /// Why this store is known to run on an old copy.
    pub(crate) fn evidence(&self) -> Option<String> {
        self.evidence.borrow().clone()
    }

    /// Waits for the [`Self::evidence`].
    pub(crate) async fn until_found(&self) -> String {
        // It cannot fail: the sender lives as long as `self`.
        drop(self.evidence.subscribe().wait_for(Option::is_some).await);
        self.evidence().unwrap_or_default()
    }
}

/// An entry that a replica has confirmed and lacks. A leader of an earlier term does not count: its entries may be replaced.
fn lost_entry(own: &GroupStatus, leader: &GroupReport) -> Option<u64> {
    let member = leader.members.iter().find(|member| member.replica.get() == own.replica)?;
    let confirmed = leader.last?.index.checked_sub(member.lag?)?;
    let is_current = leader.group == own.group && leader.is_led() && leader.term >= own.term;
    (is_current && Some(confirmed) > own.last_log.max(own.applied)).then_some(confirmed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{overview::tests::reports, readiness::tests::status};

    /// A process that started with `at_start` synced writes, and has `now`.
    fn process(folder: &Path, replica: u64, (at_start, now): (u64, u64)) -> OldCopyCheck {
        OldCopyCheck {
            synced: Box::new(move || now),
            ..OldCopyCheck::new(folder, ReplicaId::new(replica), move || at_start)
        }
    }

    #[tokio::test]
    async fn old_copy_is_refused_also_after_a_restart_of_the_other_store() {
        let folder = tempfile::tempdir().unwrap();
        let is_refused = |a: &OldCopyCheck, replica, writes| {
            let b = process(&folder.path().join("b"), replica, writes);
            assert_eq!(b.may_serve("a", Level::NEWEST), b.started.at_start == 0, "before the comparison");
            a.receive("b", &b.marks_for("a"));
            b.receive("a", &a.marks_for("b"));
            assert_eq!(b.may_serve("a", Level::NEWEST), b.evidence().is_none());
            b.evidence().is_some()
        };
        let a = process(folder.path(), 1, (0, 0));
        assert!(!is_refused(&a, 2, (10, 50)));
        a.save().await;
        let a = process(folder.path(), 1, (0, 0));
        assert!(is_refused(&a, 2, (49, 49)));
        assert!(is_refused(&a, 2, (49, 90)), "it has written more since its start");
        assert!(!is_refused(&a, 2, (50, 50)), "the right volume again");
        assert!(!is_refused(&a, 3, (0, 5)), "its replacement");
        assert!(is_refused(&a, 3, (4, 4)));
    }

    #[test]
    fn replica_without_an_entry_that_it_confirmed_to_its_leader_is_refused() {
        for (last, term, is_refused) in [(10, 1, false), (9, 1, true), (9, 2, false)] {
            let check = process(Path::new("/nonexistent"), 2, (0, 0));
            let own = GroupStatus { last_log: Some(last), applied: Some(5), term, ..status(1) };
            check.compare_with_leaders(&[own], &reports());
            assert_eq!(check.evidence().is_some(), is_refused, "{last} {term}");
        }
    }
}
