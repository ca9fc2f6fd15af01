//! Tests of open sessions with the real engine, and the number of queries that a sweep takes.

use futures::FutureExt;
use securanet_model::{
    Command, Freshness,
    changes::{APP_PASSWORDS_POLICY, CHANGES_MAX, Cursor},
    directory::DirectoryCommand,
    level::Level,
    policy::Scope,
    request::Recover,
};

use super::*;
use crate::store::test_shards::Shards;

/// A gateway at which each account has a session.
struct Gateway {
    shards: Arc<Shards>,
    logins: Arc<OpenSessions>,
    accounts: Vec<Account>,
    sessions: Vec<Session>,
    cursor: Option<Cursor>,
}

impl Gateway {
    fn new(level: Level, accounts: usize, proof: Proof) -> Self {
        let (shards, accounts) = Shards::with_directory(level, accounts);
        let logins = Arc::<OpenSessions>::default();
        let sessions = accounts.iter().map(|account| logins.open(account, proof, 0).unwrap()).collect();
        Self { shards, logins, accounts, sessions, cursor: None }
    }

    fn change(&self, command: DirectoryCommand) {
        self.shards.apply(GroupId::DIRECTORY, vec![Command::Directory(command)]);
    }

    fn change_password(&self, at: usize) {
        self.change(DirectoryCommand::SetPassword { account: self.accounts[at].id, password: None });
    }

    fn allow_app_passwords(&self, scope: Scope, is_allowed: bool) {
        let (key, value) = (APP_PASSWORDS_POLICY.to_owned(), Some(is_allowed.to_string()));
        self.change(DirectoryCommand::SetPolicy { key, scope, value });
    }

    /// Returns the number of queries.
    async fn sweep(&mut self) -> u64 {
        self.sweep_as(self.logins.begin_sweep(0)).await
    }

    async fn sweep_as(&mut self, number: SweepNumber) -> u64 {
        let (client, before) = (&StoreClient::new(self.shards.clone()), self.shards.count_queries(|_| true));
        let sweep = Sweep { client, logins: &self.logins, credential_cache: &CredentialCache::default(), number };
        self.cursor = sweep.run(self.cursor).await;
        self.shards.count_queries(|_| true) - before
    }

    fn ended(&self) -> Vec<usize> {
        (0..self.sessions.len()).filter(|at| self.sessions[*at].ended().now_or_never().is_some()).collect()
    }
}

#[tokio::test]
async fn sweep_of_2000_accounts_takes_at_most_two_queries() {
    let mut gateway = Gateway::new(Level::NEWEST, 2000, Proof::AppPassword);
    gateway.change_password(1999);
    assert_eq!((gateway.sweep().await, gateway.ended()), (2, vec![1999]), "without a cursor");
    gateway.change_password(7);
    gateway.change(DirectoryCommand::DeleteAccount { account: gateway.accounts[8].id });
    gateway.allow_app_passwords(Scope::Account(gateway.accounts[9].id), false);
    assert_eq!((gateway.sweep().await, gateway.ended()), (1, vec![7, 8, 9, 1999]));
    gateway.allow_app_passwords(Scope::Cluster, false);
    assert_eq!(gateway.sweep().await, 2);
    assert!(gateway.sessions.iter().all(|session| *session.0.ended.borrow()));
}

#[tokio::test]
async fn change_that_left_the_table_still_ends_its_session() {
    let mut gateway = Gateway::new(Level::NEWEST, 3, Proof::Password);
    gateway.sweep().await;
    gateway.change_password(0);
    (0..CHANGES_MAX).for_each(|_| gateway.change_password(1));
    assert_eq!((gateway.sweep().await, gateway.ended()), (2, vec![0, 1]));
    gateway.change_password(2);
    gateway.shards.apply(GroupId::DIRECTORY, vec![Command::Recover(Recover::Directory { lost: Vec::new() })]);
    assert_eq!((gateway.sweep().await, gateway.ended()), (2, vec![0, 1, 2]), "after a recovery");
}

#[tokio::test]
async fn login_that_is_registered_after_its_change_was_read_ends() {
    let mut gateway = Gateway::new(Level::NEWEST, 1, Proof::Password);
    gateway.sweep().await;
    gateway.change_password(0);
    gateway.sweep().await;
    gateway.sessions = vec![gateway.logins.open(&gateway.accounts[0], Proof::Password, 0).unwrap()];
    gateway.sweep().await;
    assert_eq!(gateway.ended(), [0]);
}

#[tokio::test(start_paused = true)]
async fn login_from_a_stale_replica_ends_without_another_change() {
    let gateway = Gateway::new(Level::NEWEST, 1, Proof::Password);
    let (client, cache) = (StoreClient::new(gateway.shards.clone()), Arc::<CredentialCache>::default());
    let (changes, receiver) = watch::channel(0);
    tokio::spawn(super::watch(client, receiver, gateway.logins.clone(), Arc::downgrade(&cache)));
    gateway.change_password(0);
    changes.send_replace(1);
    gateway.sessions[0].ended().await;
    let stale = gateway.logins.open(&gateway.accounts[0], Proof::Password, 1).unwrap();
    tokio::time::timeout(2 * EXPIRY_PERIOD, stale.ended()).await.unwrap();
    let queries = gateway.shards.count_queries(|_| true);
    tokio::time::sleep(10 * EXPIRY_PERIOD).await;
    assert!(gateway.shards.count_queries(|_| true) <= queries + 1, "an idle gateway sends no queries");
}

#[tokio::test]
async fn login_is_not_ended_by_a_sweep_that_began_before_it() {
    let mut gateway = Gateway::new(Level::NEWEST, 1, Proof::Password);
    let number = gateway.logins.begin_sweep(0);
    let newer = Account { credential_version: 2, ..gateway.accounts[0].clone() };
    gateway.sessions.push(gateway.logins.open(&newer, Proof::Password, 0).unwrap());
    gateway.sweep_as(number).await;
    assert!(gateway.ended().is_empty());
}

#[tokio::test]
async fn new_session_does_not_join_those_that_a_policy_has_ended() {
    let mut gateway = Gateway::new(Level::NEWEST, 1, Proof::AppPassword);
    gateway.allow_app_passwords(Scope::Cluster, false);
    gateway.sweep().await;
    gateway.allow_app_passwords(Scope::Cluster, true);
    gateway.sessions.push(gateway.logins.open(&gateway.accounts[0], Proof::AppPassword, 0).unwrap());
    gateway.sweep().await;
    assert_eq!(gateway.ended(), [0]);
}

#[tokio::test]
async fn sweep_below_the_level_takes_one_read_index() {
    let mut gateway = Gateway::new(Level::PROTECTION, 60, Proof::AppPassword);
    gateway.change_password(3);
    gateway.allow_app_passwords(Scope::Account(gateway.accounts[4].id), false);
    gateway.sweep().await;
    assert_eq!(
        (gateway.shards.count_queries(|queried| queried.freshness == Freshness::Now), gateway.ended()),
        (1, vec![3, 4])
    );
}

#[test]
fn account_with_too_many_sessions_gets_another_when_one_ends() {
    let Gateway { accounts, logins, .. } = &Gateway::new(Level::NEWEST, 2, Proof::Password);
    let open = |at: usize| logins.open(&accounts[at], Proof::Password, 0);
    let mut sessions: Vec<_> = (1..SESSIONS_MAX).map(|_| open(0).unwrap()).collect();
    assert!(open(0).is_none() && open(0).is_none());
    assert!(open(1).is_some(), "another account");
    sessions.pop();
    assert!(open(0).is_some());
}
