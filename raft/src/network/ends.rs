//! Derives where the logs of other replicas end from their votes, so that a new leader need not search for it.
//!
//! openraft starts a leader's replication with a search for the last entry that a replica has in common with it: again
//! and again, it sends eight entries from the middle of the remaining range. For a log of some thousand entries that
//! takes ten round trips, and nothing is committed meanwhile. But a vote response says where the voter's log ends, and
//! if this log has that very entry, both logs are identical up to there (Raft's Log Matching property). So this module
//! answers the search without a round trip until little is left. From there openraft streams, and the replica receives
//! some entries that it already has.
//!
//! A vote response holds for its term: until the next term nobody but this leader changes that log, and its content was
//! synced with the vote. Nothing is committed because of these answers: a commit needs an entry of this leader on the
//! replica. They do not count as a sign that the replica is alive either: openraft ignores an answer that confirms
//! nothing it has sent.

use std::{collections::HashMap, sync::Arc};

use openraft::{
    impls::leader_id_adv::LeaderId,
    raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult},
};
use parking_lot::Mutex;

use crate::{
    log::GroupLog,
    types::{LogId, TypeConfig, Vote},
};

type Request = AppendEntriesRequest<TypeConfig>;
type Answer = StreamAppendResult<TypeConfig>;

/// Where the other logs of a group end. Clones share their state.
#[derive(Clone)]
pub(super) struct Ends {
    log: GroupLog,
    searches: Arc<Mutex<Searches>>,
}

/// By replica.
type Searches = HashMap<u64, Search>;

/// openraft's search in a replica's log in one term.
struct Search {
    vote: Vote,
    /// Where the log ends; none when that is not known, and when the search is over.
    end: Option<LogId>,
    /// The last entry that the replica is known to have.
    found: Option<LogId>,
    /// Matching entries lie before this index.
    until: u64,
}

/// Starts a search, unless there is one in this term: a search that started without a vote continues without it.
fn begin(searches: &mut Searches, replica: u64, search: Search) {
    if searches.get(&replica).is_none_or(|begun| begun.vote.leader_id != search.vote.leader_id) {
        searches.insert(replica, search);
    }
}

impl Ends {
    pub(super) fn new(log: GroupLog) -> Self {
        Self { log, searches: Arc::default() }
    }

    /// Notes where a replica's log ends, as its vote for this replica says. This replica's log ends at `last`.
    pub(super) fn note(&self, replica: u64, vote: Vote, last: Option<LogId>, end: Option<LogId>) {
        let until = last.map_or(0, |last| last.index + 1);
        begin(&mut self.searches.lock(), replica, Search { vote, end, found: None, until });
    }

    /// The response to the first request of a stream to a replica; none when the replica itself must answer.
    pub(super) fn answer(&self, replica: u64, request: &Request) -> Option<Answer> {
        let mut searches = self.searches.lock();
        begin(&mut searches, replica, Search { vote: request.vote, end: None, found: None, until: 0 });
        let search = searches.get_mut(&replica)?;
        let end = search.end.filter(|_| !request.entries.is_empty())?;
        // A replica whose last entry is purged here receives a snapshot, and then has more than its vote said.
        let is_search = |before: &LogId| before.index < search.until && self.log.has(end);
        let Some(before) = request.prev_log_id.filter(is_search) else {
            search.end = None;
            return None;
        };
        // A repeated request for the same entries means that openraft no longer halves the range.
        let has = before <= end && search.found != Some(before);
        if has {
            search.found = Some(before);
        } else {
            search.until = end.index.min(before.index) + 1;
        }
        if search.found.is_some_and(|found| found.index + 1 >= search.until) {
            search.end = None;
        }
        Some(if has { Ok(Some(before)) } else { lacks(search.until) })
    }
}

/// Reports a conflict from this index on. It names the very first leader, or openraft might take it for the response to
/// an entry.
fn lacks(index: u64) -> Answer {
    Err(StreamAppendError::Conflict(LogId::new(LeaderId { term: 0, node_id: 0 }, index)))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use openraft::{
        EntryPayload,
        entry::RaftEntry,
        storage::{RaftLogStorage, RaftLogStorageExt},
    };
    use securanet_kv::memory::MemoryStore;
    use securanet_model::GroupId;

    use super::*;
    use crate::{log::LogStore, types::Entry};

    /// In these tests the first 1000 entries are from the leader of term 1, and all others from the leader of term 3.
    fn id(index: u64) -> LogId {
        LogId::new(Vote::new(if index < 1000 { 1 } else { 3 }, 1).leader_id, index)
    }

    fn entries(indexes: Range<u64>) -> Vec<Entry> {
        indexes.map(|index| Entry::new(id(index), EntryPayload::Blank)).collect()
    }

    /// The log of the leader of term 3. Replica 2 has voted for it and said that its log ends at `end`.
    async fn voted(end: LogId) -> Ends {
        let store = LogStore::open(Arc::new(MemoryStore::new()), 1000, Arc::new(|_| ())).unwrap();
        let mut log = store.group(GroupId::new(1)).unwrap();
        log.blocking_append(entries(0..1001)).await.unwrap();
        let ends = Ends::new(log);
        ends.note(2, Vote::new(3, 1), Some(id(999)), Some(end));
        ends
    }

    /// The answer to a request with these entries.
    fn answer(ends: &Ends, replica: u64, asked: Range<u64>) -> String {
        let (vote, prev_log_id) = (Vote::new_committed(3, 1), asked.start.checked_sub(1).map(id));
        let request = Request { vote, prev_log_id, entries: entries(asked), leader_commit: None };
        match ends.answer(replica, &request) {
            None => "ask it".to_owned(),
            Some(Ok(has)) => format!("has {}", has.unwrap().index),
            Some(Err(StreamAppendError::Conflict(at))) => format!("lacks {}", at.index),
            Some(Err(other)) => format!("{other:?}"),
        }
    }

    /// openraft's search: eight entries from the middle of the remaining range, in steps of eight.
    #[tokio::test]
    async fn search_is_answered_without_the_replica_until_shortly_before_the_end() {
        for end in [999, 998, 997, 871, 743, 700, 500, 499, 495, 30, 16, 15] {
            let ends = voted(id(end)).await;
            let (mut from, mut until, mut steps) = (0, 1000, 0);
            while from < until {
                let middle = from + (until - from) / 16 * 8;
                match answer(&ends, 2, middle..middle + 8).split_once(' ').unwrap() {
                    ("has", index) => from = index.parse::<u64>().unwrap() + 1,
                    ("lacks", index) => until = index.parse().unwrap(),
                    other => panic!("{end}: {other:?} at {middle}"),
                }
                assert!(from <= until, "{end}: {from} {until}");
                steps += 1;
            }
            assert!(from <= end + 1 && from + 16 > end, "{end}: openraft streams from {from} on");
            assert!(steps < 20, "{end}: {steps}");
            // It holds for any first request of the stream, and wherever the next stream starts.
            assert_eq!(answer(&ends, 2, from..from), "ask it", "{end}: it streams");
            assert_eq!(answer(&ends, 2, 1000..1001), "ask it", "{end}: it streams");
        }
    }

    #[tokio::test]
    async fn openraft_searches_when_no_vote_tells_the_end() {
        for (end, why) in [
            (LogId::new(Vote::new(2, 3).leader_id, 999), "its last entry is of another leader"),
            (id(1001), "it has more than this log"),
        ] {
            let ends = voted(end).await;
            assert_eq!(answer(&ends, 2, 500..508), "ask it", "{why}");
        }
        let ends = voted(id(998)).await;
        assert_eq!(answer(&ends, 3, 500..508), "ask it", "it has not voted");
        ends.note(3, Vote::new(3, 1), Some(id(999)), Some(id(998)));
        assert_eq!(answer(&ends, 3, 700..708), "ask it", "its vote came when the search had begun");
        assert_eq!(answer(&ends, 2, 500..500), "ask it", "a heartbeat");
        assert_eq!(answer(&ends, 2, 500..508), "has 499");
        ends.note(2, Vote::new(2, 1), Some(id(999)), Some(id(998)));
        assert_eq!(answer(&ends, 2, 500..508), "ask it", "a vote of another term");
        let ends = voted(id(300)).await;
        assert_eq!(answer(&ends, 2, 500..508), "lacks 301");
        assert_eq!(answer(&ends, 2, 500..508), "ask it", "it got a snapshot");
        assert_eq!(answer(&ends, 2, 200..208), "ask it", "so it has more than it said");
        let mut ends = voted(id(300)).await;
        ends.log.purge(id(400)).await.unwrap();
        assert_eq!(answer(&ends, 2, 500..508), "ask it", "it will get a snapshot");
        let ends = voted(id(998)).await;
        assert_eq!(answer(&ends, 2, 0..8), "ask it", "nothing to search");
        assert_eq!(answer(&ends, 2, 8..16), "ask it");
    }
}
