//! A store for unit tests: the real engine on memory, without Raft and without content.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use proptest::test_runner::{Config, RngSeed};
use securanet_engine::Space;
use securanet_kv::{Durability, KeyValue, memory::MemoryStore};
use securanet_model::{
    AccountId, Answer, Command, DomainId, EmailId, Epoch, Execute, Freshness, GroupId, KeyedHash, Query, Reply,
    StoreError, TenantId, UnixMillis,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, PageQuery},
    content::{Ingested, NewMessage, Sealed},
    directory::Quota,
    level::{Level, Levels},
    request::{Proposal, Topic},
};
use tokio::sync::watch;

use crate::{
    client::{self, AccountLocation},
    clock,
    store::{Answered, BoxFuture, Content, ContentSink, Executed, Store},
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
    /// Whether commits fail.
    pub(crate) lacks_majority: AtomicBool,
}

impl Shards {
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
            Ok(Executed { replies: self.apply(request.group, request.commands), index: 1 })
        })
    }

    fn query(&self, group: GroupId, query: Query, _: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        Box::pin(async move {
            self.queries.fetch_add(1, Ordering::Relaxed);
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

    fn levels(&self) -> std::sync::Arc<Levels> {
        Levels::new(vec![Level::NEWEST; 3], Vec::new()).into()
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
