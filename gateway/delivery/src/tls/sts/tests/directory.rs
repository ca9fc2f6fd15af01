//! MTA-STS policies in the directory group of the real engine.

use securanet_gateway::model::{StoreError, UnixMillis, directory::DirectoryCommand, sts::StsPolicyRow};
use securanet_test_store::{Call, TestStore};

use super::{Answer as Said, *};

/// A directory group that can be made unavailable.
struct Directory(Arc<TestStore>);

impl Directory {
    fn new() -> Self {
        Self(Arc::new(TestStore::new()))
    }

    fn make_unavailable(&self) {
        self.0.fail(|call| match call {
            Call::Execute(_) => Some(StoreError::Draining),
            _ => Some(StoreError::Unavailable("away".to_owned())),
        });
    }

    fn written(&self) -> u64 {
        self.0.records().commits
    }

    /// A new process's view of the stored policies.
    fn memory(&self) -> Arc<DirectoryMemory> {
        Arc::new(DirectoryMemory::new(self.0.client(), 10))
    }

    fn put(&self, fetched: UnixMillis, policy: &str) {
        let domain = DomainName::parse("example.test").unwrap();
        let row =
            StsPolicyRow { domain, id: "1".to_owned(), text: policy.to_owned(), fetched, max_age_seconds: 86_400 };
        self.0.change_directory(DirectoryCommand::PutStsPolicy(row));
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
    directory.make_unavailable();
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
