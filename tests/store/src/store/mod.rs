//! The groups of the test store: their state, levels, clock and watches.

// A panic here is the failure of a test.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod calls;
mod content;
mod directory;
mod hooks;
mod placements;
mod records;

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use securanet_engine::Space;
use securanet_gateway::{
    clock,
    store::{
        Executed,
        client::{self, StoreClient},
    },
};
use securanet_kv::{Durability, KeyValue, memory::MemoryStore};
use securanet_model::{
    Answer, Command, Execute, GroupId, Query, Reply, UnixMillis,
    content::Sealed,
    directory::DirectoryCommand,
    level::{Level, Levels},
    limits::{BLOB_CHUNK_SIZE_BYTES_MAX, COMMIT_TIMEOUT_MILLIS},
    request::{Proposal, Topic},
};
use tokio::{sync::watch, time::Instant};

pub use self::{
    hooks::Call,
    records::{Put, Queried, Reads, Records},
};

/// A source of the current time.
pub type Clock = Arc<dyn Fn() -> UnixMillis + Send + Sync>;

/// A clock that begins at `start` and follows tokio's time, which tests can pause and advance.
#[must_use]
pub fn paused_clock(start: UnixMillis) -> Clock {
    let began = Instant::now();
    Arc::new(move || start.plus_millis(u64::try_from(began.elapsed().as_millis()).unwrap()))
}

/// The properties of a new store.
#[derive(Clone)]
pub struct Setup {
    /// The level of all groups; the newest by default.
    pub level: Level,
    /// Number of shards, which are the groups from 1 on; two by default.
    pub shards: u32,
    /// The clock of the groups, if it is not the wall clock. Gateways compute deadlines by the wall clock, so with
    /// another one each request gets a new deadline, and a retry is applied again.
    pub clock: Option<Clock>,
    /// Creates the summary of a message; an empty one by default, because the MIME parser belongs to the real store.
    pub summarise: fn(&[u8]) -> Sealed,
    /// The most that one read of content returns.
    pub read_size_bytes_max: usize,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            level: Level::NEWEST,
            shards: 2,
            clock: None,
            summarise: |_| Sealed::plain(1, Vec::new()),
            read_size_bytes_max: BLOB_CHUNK_SIZE_BYTES_MAX,
        }
    }
}

/// A cluster in memory. Its own methods bypass the hooks and are not recorded; those of the trait `Store` are.
pub struct TestStore {
    setup: Setup,
    groups: Mutex<Groups>,
    watches: Mutex<BTreeMap<Topic, watch::Sender<u64>>>,
    hooks: Arc<hooks::Hooks>,
    records: Arc<Mutex<Records>>,
    reads: watch::Sender<Reads>,
    /// A group whose commits fail with an internal error.
    pub broken: Mutex<Option<GroupId>>,
}

struct Groups {
    rows: MemoryStore,
    levels: Arc<Levels>,
    /// Number of entries that each group has applied.
    indexes: BTreeMap<GroupId, u64>,
}

const fn space(group: GroupId) -> Space {
    Space { group, generation: 0 }
}

impl Default for TestStore {
    fn default() -> Self {
        Self::new()
    }
}

impl TestStore {
    /// An initialised cluster of the newest level with two shards, without domains.
    #[must_use]
    pub fn new() -> Self {
        Self::with(Setup::default())
    }

    /// A cluster of an older level, for tests of upgrades.
    #[must_use]
    pub fn of_level(level: Level) -> Self {
        Self::with(Setup { level, ..Setup::default() })
    }

    /// An initialised cluster with these properties.
    #[must_use]
    pub fn with(setup: Setup) -> Self {
        let levels = Levels::new(vec![Level::FIRST; setup.shards as usize + 1], Vec::new());
        let store = Self {
            setup,
            groups: Mutex::new(Groups { rows: MemoryStore::new(), levels: Arc::new(levels), indexes: BTreeMap::new() }),
            watches: Mutex::default(),
            hooks: Arc::default(),
            records: Arc::default(),
            reads: watch::Sender::default(),
            broken: Mutex::default(),
        };
        store.raise_level(store.setup.level);
        store.change_directory(DirectoryCommand::Initialise {
            cluster: [1; 16],
            content_key: [2; 32],
            login_key: [3; 32],
            shards: store.setup.shards,
        });
        store
    }

    /// A client for the code under test.
    #[must_use]
    pub fn client(self: &Arc<Self>) -> StoreClient {
        StoreClient::new(self.clone())
    }

    /// Raises the level of all groups, like the end of an upgrade.
    pub fn raise_level(&self, level: Level) {
        for group in (0..=self.setup.shards).map(GroupId::new) {
            self.apply(group, vec![Command::RaiseLevel(level)]);
        }
    }

    /// The time by the clock of the groups.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        self.setup.clock.as_ref().map_or_else(clock::now, |clock| clock())
    }

    /// Commits commands as one request, and notifies watchers.
    pub fn apply(&self, group: GroupId, commands: Vec<Command>) -> Vec<Reply> {
        self.commit(client::request(group, commands)).replies
    }

    /// The engine's answer to a query.
    #[must_use]
    pub fn answer(&self, group: GroupId, query: &Query) -> Answer {
        securanet_engine::answer(&self.groups.lock().rows, space(group), query).unwrap()
    }

    /// Notifies watchers without a change, for a test whose scripted answers have changed.
    pub fn notify(&self, topic: Topic) {
        self.watchers(topic).send_modify(|changes| *changes += 1);
    }

    fn watchers(&self, topic: Topic) -> watch::Sender<u64> {
        self.watches.lock().entry(topic).or_default().clone()
    }

    fn index(&self, group: GroupId) -> u64 {
        self.groups.lock().indexes.get(&group).copied().unwrap_or(0)
    }

    fn commit(&self, mut request: Execute) -> Executed {
        let group = request.group;
        let stamp = self.now();
        if self.setup.clock.is_some() {
            request.deadline = stamp.plus_millis(COMMIT_TIMEOUT_MILLIS);
        }
        let mut groups = self.groups.lock();
        let proposal = Proposal { stamp, requests: vec![request] };
        let mut applied = securanet_engine::apply(&groups.rows, space(group), &proposal).unwrap();
        groups.rows.write(applied.batch, Durability::Volatile).unwrap();
        let level = securanet_engine::level(&groups.rows, space(group)).unwrap();
        Arc::make_mut(&mut groups.levels).raise(group, level);
        *groups.indexes.entry(group).or_default() += 1;
        let index = groups.indexes[&group];
        drop(groups);
        applied.touched.into_iter().for_each(|topic| self.notify(topic));
        Executed { replies: applied.replies.remove(0), index }
    }
}
