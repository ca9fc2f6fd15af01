//! A store for unit tests: the real engine on memory, without Raft and without content.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use parking_lot::Mutex;
use proptest::test_runner::{Config, RngSeed};
use securanet_engine::Space;
use securanet_kv::{Durability, KeyValue, memory::MemoryStore};
use securanet_model::{
    AccountId, Address, Answer, Command, DomainId, DomainName, EmailId, Epoch, Execute, Freshness, GroupId, KeyedHash,
    Query, Reply, StoreError, TenantId, UnixMillis,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, PageQuery},
    content::{Ingested, NewMessage, Sealed},
    directory::{Account, DirectoryCommand, DirectoryQuery, DirectoryReply, Quota},
    level::{Level, Levels},
    request::{Proposal, Topic},
    source::SourceQuery,
};
use tokio::sync::watch;

use crate::{
    clock,
    store::{
        Answered, BoxFuture, Content, ContentSink, Executed, Store,
        client::{self, AccountLocation},
    },
};

/// Small pages, so that other sessions can change a mailbox between two of them.
pub(crate) const PAGE_ROWS: usize = 10;

/// All shards.
#[derive(Default)]
pub(crate) struct Shards {
    state: MemoryStore,
    /// Number of queries for pages of message states.
    pub(crate) pages: AtomicU64,
    /// Number of all queries.
    pub(crate) queries: AtomicU64,
    /// Number of queries that need the leader's read index.
    pub(crate) read_indexes: AtomicU64,
    /// Number of queries for pages of all accounts and lists.
    pub(crate) scans: AtomicU64,
    /// The level of all groups, if it is not the newest.
    level: Option<Level>,
    /// Whether commits fail.
    pub(crate) lacks_majority: AtomicBool,
    /// A group whose commits fail.
    pub(crate) broken: Mutex<Option<GroupId>>,
}

impl Shards {
    /// With a directory of this level that has the domain example.org and so many accounts.
    pub(crate) fn with_directory(level: Level, accounts: usize) -> (Arc<Self>, Vec<Account>) {
        use DirectoryCommand as C;
        let shards = Self { level: Some(level), ..Self::default() };
        let first = [
            C::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 2 },
            C::CreateDomain { tenant: TenantId::new(1), name: DomainName::parse("example.org").unwrap() },
        ];
        let create = |number| C::CreateAccount {
            address: Address::parse(&format!("user{number}@example.org")).unwrap(),
            display_name: String::new(),
            password: None,
            quota: Quota::default(),
        };
        shards.apply(GroupId::DIRECTORY, vec![Command::RaiseLevel(level)]);
        shards.apply(GroupId::DIRECTORY, first.map(Command::Directory).into());
        let replies = shards.apply(GroupId::DIRECTORY, (0..accounts).map(create).map(Command::Directory).collect());
        let account = |reply| match reply {
            Reply::Directory(DirectoryReply::Account(account)) => account,
            other => panic!("{other:?}"),
        };
        (Arc::new(shards), replies.into_iter().map(account).collect())
    }

    pub(crate) fn apply(&self, group: GroupId, commands: Vec<Command>) -> Vec<Reply> {
        let proposal = Proposal { stamp: clock::now(), requests: vec![client::request(group, commands)] };
        let mut applied = securanet_engine::apply(&self.state, Space { group, generation: 0 }, &proposal).unwrap();
        self.state.write(applied.batch, Durability::Volatile).unwrap();
        applied.replies.remove(0)
    }

    pub(crate) fn answer(&self, group: GroupId, query: &Query) -> Answer {
        securanet_engine::answer(&self.state, Space { group, generation: 0 }, query).unwrap()
    }

    pub(crate) fn add_account(&self, id: u64, group: u32, quota: Quota) -> AccountLocation {
        let (group, account) = (GroupId::new(group), AccountRef { id: AccountId::new(id), epoch: Epoch::new(1) });
        let provision = AccountCommand::Provision { tenant: TenantId::new(1), domain: DomainId::new(1), quota };
        self.apply(group, vec![Command::Account(account, provision)]);
        AccountLocation { group, account }
    }
}

impl Store for Shards {
    fn execute(&self, request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        Box::pin(async move {
            if self.lacks_majority.load(Ordering::Relaxed) {
                return Err(StoreError::Unavailable("no majority".to_owned()));
            }
            if *self.broken.lock() == Some(request.group) {
                return Err(StoreError::Internal("the group has failed".to_owned()));
            }
            Ok(Executed { replies: self.apply(request.group, request.commands), index: 1 })
        })
    }

    fn query(&self, group: GroupId, query: Query, as_of: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        Box::pin(async move {
            self.queries.fetch_add(1, Ordering::Relaxed);
            self.read_indexes.fetch_add(u64::from(as_of == Freshness::Now), Ordering::Relaxed);
            if matches!(query, Query::Directory(DirectoryQuery::Source(SourceQuery::Local(_)))) {
                self.scans.fetch_add(1, Ordering::Relaxed);
            }
            if matches!(query, Query::Account(_, AccountQuery::Page(PageQuery::States { .. }))) {
                self.pages.fetch_add(1, Ordering::Relaxed);
            }
            let mut answer = self.answer(group, &query);
            if let Answer::Account(AccountAnswer::States(states)) = &mut answer {
                states.truncate(PAGE_ROWS);
            }
            tokio::task::yield_now().await;
            Ok(Answered { answer, index: 1 })
        })
    }

    fn watch(&self, _: Topic) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn put(&self, _: TenantId, _: Vec<u8>, _: Option<u64>) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(async { Err(StoreError::Busy) })
    }

    fn open(&self, _: GroupId, _: AccountRef, _: EmailId) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn open_outbound(&self, _: GroupId, _: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn levels(&self) -> Arc<Levels> {
        Levels::new(vec![self.level.unwrap_or(Level::NEWEST); 3], Vec::new()).into()
    }

    fn accepting(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// A message of ten bytes.
pub(crate) fn ingested(message_id: Option<&str>) -> Ingested {
    let sealed = Sealed::plain(1, Vec::new());
    Ingested {
        message: NewMessage {
            size_bytes: 10,
            recipe: sealed.clone(),
            blobs: Vec::new(),
            summary: sealed,
            thread_keys: Vec::new(),
            internal_date: None,
        },
        received_count: 0,
        duplicate_key: KeyedHash([7; 16]),
        message_id: message_id.map(str::to_owned),
        delivered_to: Vec::new(),
        lease_until: UnixMillis::new(0),
    }
}

/// Settings of a property test that runs the same cases each time.
pub(crate) fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}
