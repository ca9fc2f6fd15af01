//! The test store as the unit tests of this crate set it up, and their sample data.

use std::sync::Arc;

use proptest::test_runner::{Config, RngSeed};
use securanet_model::{
    AccountId, Address, Answer, Command, DomainId, Epoch, GroupId, KeyedHash, Reply, TenantId, UnixMillis,
    account::{AccountAnswer, AccountCommand, AccountRef},
    content::{Ingested, NewMessage, Sealed},
    directory::{Account, DirectoryCommand, DirectoryReply, Quota},
    level::Level,
};

use super::{
    client::AccountLocation,
    test_store::{Call, Queried, TestStore},
};

/// Small pages, so that other sessions can change a mailbox between two of them.
pub(crate) const PAGE_ROWS: usize = 10;

/// All groups.
pub(crate) type Shards = TestStore;

impl Shards {
    /// With pages of [`PAGE_ROWS`] message states. Other tasks run while an answer is on its way.
    pub(crate) fn interleaving(level: Level) -> Arc<Self> {
        let shards = Self::of_level(level);
        shards.edit_answers(|_, answer| {
            if let Answer::Account(AccountAnswer::States(states)) = answer {
                states.truncate(PAGE_ROWS);
            }
        });
        shards.delay(|call| match call {
            Call::Answer(_) => Some(Box::pin(tokio::task::yield_now())),
            _ => None,
        });
        Arc::new(shards)
    }

    /// Like [`Self::interleaving`], with a directory that has the domain example.org and so many accounts.
    pub(crate) fn with_directory(level: Level, accounts: usize) -> (Arc<Self>, Vec<Account>) {
        let shards = Self::interleaving(level);
        shards.create_domain("example.org");
        let create = |number| DirectoryCommand::CreateAccount {
            address: Address::parse(&format!("user{number}@example.org")).unwrap(),
            display_name: String::new(),
            password: None,
            quota: Quota::default(),
        };
        let replies = shards.apply(GroupId::DIRECTORY, (0..accounts).map(create).map(Command::Directory).collect());
        let account = |reply| match reply {
            Reply::Directory(DirectoryReply::Account(account)) => account,
            other => panic!("{other:?}"),
        };
        (shards, replies.into_iter().map(account).collect())
    }

    /// Creates an account in a shard only.
    pub(crate) fn add_account(&self, id: u64, group: u32, quota: Quota) -> AccountLocation {
        let account = AccountRef { id: AccountId::new(id), epoch: Epoch::new(1) };
        let place = AccountLocation { group: GroupId::new(group), account };
        self.change_account(
            place,
            AccountCommand::Provision { tenant: TenantId::new(1), domain: DomainId::new(1), quota },
        );
        place
    }

    /// The queries since the last call.
    pub(crate) fn take_queries(&self) -> Vec<Queried> {
        std::mem::take(&mut self.records().queries)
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
