//! What the code under test has sent to the store.

use parking_lot::MutexGuard;
use securanet_model::{Command, Execute, Freshness, GroupId, Query, TenantId};
use tokio::sync::watch;

use super::TestStore;

/// The calls so far, each kind in order.
#[derive(Debug, Default)]
pub struct Records {
    /// All requests, also retries and those that failed.
    pub requests: Vec<Execute>,
    /// Number of requests that got replies.
    pub commits: u64,
    /// All queries, also those that failed.
    pub queries: Vec<Queried>,
    /// The messages that were written completely.
    pub puts: Vec<Put>,
    /// The groups for which messages were begun.
    pub put_groups: Vec<GroupId>,
    /// The clients that began a message.
    pub origins: Vec<String>,
    /// How many of them did not need to wait for memory at the beginning.
    pub deferred_puts: usize,
}

/// A query as the store received it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Queried {
    /// The group.
    pub group: GroupId,
    /// The query.
    pub query: Query,
    /// The required freshness.
    pub freshness: Freshness,
}

/// A message that was written to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    /// Its owner.
    pub tenant: TenantId,
    /// The fields that precede the content.
    pub trace: String,
    /// The data.
    pub content: Vec<u8>,
    /// The size in bytes that the client announced.
    pub announced: Option<u64>,
}

/// Counters of message reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reads {
    /// Messages that are currently open.
    pub open: u64,
    /// Messages that were opened.
    pub opened: u64,
    /// Bytes that were read.
    pub bytes: u64,
}

impl TestStore {
    /// The records. The store blocks while the guard exists.
    pub fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock()
    }

    /// The commands of all requests, in order.
    #[must_use]
    pub fn commands(&self) -> Vec<Command> {
        self.records().requests.iter().flat_map(|request| request.commands.clone()).collect()
    }

    /// The data of all messages that were written completely, in order.
    #[must_use]
    pub fn contents(&self) -> Vec<Vec<u8>> {
        self.records().puts.iter().map(|put| put.content.clone()).collect()
    }

    /// Number of the recorded queries of one kind.
    pub fn count_queries(&self, is_counted: impl Fn(&Queried) -> bool) -> u64 {
        self.records().queries.iter().filter(|queried| is_counted(queried)).count() as u64
    }

    /// The counters of reads, for whose changes a test can wait.
    #[must_use]
    pub fn reads(&self) -> watch::Receiver<Reads> {
        self.reads.subscribe()
    }
}
