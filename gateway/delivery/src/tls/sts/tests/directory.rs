//! MTA-STS policies in the directory group of the real engine.

use securanet_engine::Space;
use securanet_gateway::{
    model::{
        Command, EmailId, Execute, Freshness, GroupId, Query, StoreError, TenantId, UnixMillis,
        account::AccountRef,
        directory::{DirectoryCommand, DirectoryQuery},
        request::{Proposal, Topic},
        sts::StsPolicyRow,
    },
    store::{Answered, BoxFuture, Content, ContentSink, Executed, Store, client::StoreClient},
};
use securanet_kv::{Durability, KeyValue, memory::MemoryStore};
use tokio::sync::watch;

use super::{Answer as Said, *};

const SPACE: Space = Space { group: GroupId::DIRECTORY, generation: 0 };

/// An in-memory directory group that can be made unavailable.
struct Directory {
    rows: parking_lot::Mutex<MemoryStore>,
    away: std::sync::atomic::AtomicBool,
    written: std::sync::atomic::AtomicUsize,
}

impl Directory {
    fn new() -> Arc<Self> {
        let directory =
            Arc::new(Self { rows: parking_lot::Mutex::new(MemoryStore::new()), away: false.into(), written: 0.into() });
        let initialise =
            DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 1 };
        directory.apply(Execute {
            group: GroupId::DIRECTORY,
            request: securanet_gateway::store::client::request_id(),
            deadline: clock::now().plus_millis(1000),
            commands: vec![Command::Directory(initialise)],
        });
        directory
    }

    fn apply(&self, request: Execute) -> Vec<securanet_gateway::model::Reply> {
        let rows = self.rows.lock();
        let proposal = Proposal { stamp: clock::now(), requests: vec![request] };
        let applied = securanet_engine::apply(&*rows, SPACE, &proposal).unwrap();
        rows.write(applied.batch, Durability::Volatile).unwrap();
        applied.replies.into_iter().next().unwrap()
    }

    fn set_away(&self, away: bool) {
        self.away.store(away, std::sync::atomic::Ordering::Relaxed);
    }

    fn written(&self) -> usize {
        self.written.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// A new process's view of the stored policies.
    fn memory(self: &Arc<Self>) -> Arc<DirectoryMemory> {
        Arc::new(DirectoryMemory::new(StoreClient::new(self.clone()), 10))
    }

    fn put(&self, fetched: UnixMillis, policy: &str) {
        let domain = DomainName::parse("example.test").unwrap();
        let (id, text) = ("1".to_owned(), policy.to_owned());
        let row = StsPolicyRow { domain, id, text, fetched, max_age_seconds: 86_400 };
        self.apply(Execute {
            group: GroupId::DIRECTORY,
            request: securanet_gateway::store::client::request_id(),
            deadline: clock::now().plus_millis(1000),
            commands: vec![Command::Directory(DirectoryCommand::PutStsPolicy(row))],
        });
    }
}

impl Store for Directory {
    fn execute(&self, request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        Box::pin(async move {
            if self.away.load(std::sync::atomic::Ordering::Relaxed) {
                return Err(StoreError::Draining);
            }
            self.written.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            Ok(Executed { replies: self.apply(request), index: 0 })
        })
    }

    fn query(&self, _: GroupId, query: Query, _: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        Box::pin(async move {
            if self.away.load(std::sync::atomic::Ordering::Relaxed) {
                return Err(StoreError::Unavailable("away".to_owned()));
            }
            assert!(matches!(query, Query::Directory(DirectoryQuery::StsPolicy(_))), "{query:?}");
            Ok(Answered { answer: securanet_engine::answer(&*self.rows.lock(), SPACE, &query).unwrap(), index: 0 })
        })
    }

    fn watch(&self, _: Topic) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn put(&self, _: TenantId, _: Vec<u8>, _: Option<u64>) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn open(&self, _: GroupId, _: AccountRef, _: EmailId) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn open_outbound(&self, _: GroupId, _: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async { Err(StoreError::NotFound) })
    }

    fn accepting(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

#[tokio::test]
async fn rfc_8461_10_2_new_process_knows_stored_policy() {
    let directory = Directory::new();
    let mut fixture = fixture("mta-sts.example.test").await;
    fixture.restart_with(directory.memory());
    let known = fixture.policy().await;
    assert!(known.is_some());
    for _ in 0..3 {
        fixture.forget_dns();
        fixture.policy().await;
    }
    assert_eq!(directory.written(), 1, "an unchanged policy is not written again");
    fixture.suppress();
    fixture.restart_with(directory.memory());
    assert_eq!(fixture.policy().await, known);
    fixture.restart_with(Arc::new(ProcessMemory::new(10)));
    assert_eq!(fixture.policy().await, None, "without the directory group the policy is lost");
}

#[tokio::test]
async fn changed_policy_is_shared() {
    let directory = Directory::new();
    let mut fixture = fixture("mta-sts.example.test").await;
    fixture.restart_with(directory.memory());
    fixture.policy().await;
    let second = POLICY.replace("enforce", "testing");
    *fixture.answer.lock() = http(&second);
    fixture.dns_server.answers("_mta-sts.example.test TXT", Said::records(&["TXT \"v=STSv1; id=2;\""]));
    fixture.forget_dns();
    fixture.policy_at_last().await;
    fixture.suppress();
    fixture.restart_with(directory.memory());
    assert_eq!(fixture.policy().await, StsPolicy::parse(second.as_bytes()));
}

#[tokio::test]
async fn policy_cache_works_without_the_directory_group() {
    let directory = Directory::new();
    let mut fixture = fixture("mta-sts.example.test").await;
    fixture.restart_with(directory.memory());
    directory.set_away(true);
    let known = fixture.policy().await;
    assert!(known.is_some(), "the policy is fetched and applied");
    fixture.suppress();
    assert_eq!(fixture.policy().await, known);
}

#[tokio::test]
async fn rfc_8461_3_3_policy_is_fetched_again_after_half_its_lifetime() {
    let directory = Directory::new();
    let half_over = clock::now().get() - 43_201_000;
    directory.put(UnixMillis::new(half_over), POLICY);
    let mut fixture = fixture("mta-sts.example.test").await;
    fixture.restart_with(directory.memory());
    assert!(fixture.policy_at_last().await.is_some());
    assert_eq!((fixture.asked(), directory.written()), (1, 1), "the same id is fetched and written again");
    fixture.policy().await;
    assert_eq!((fixture.asked(), directory.written()), (1, 1));
}

#[tokio::test]
async fn expired_stored_policy_is_ignored() {
    let directory = Directory::new();
    directory.put(UnixMillis::new(clock::now().get() - 86_401_000), POLICY);
    let mut fixture = fixture("mta-sts.example.test").await;
    fixture.suppress();
    fixture.restart_with(directory.memory());
    assert_eq!(fixture.policy().await, None);
}
