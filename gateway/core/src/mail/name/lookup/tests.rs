//! Lookups in a directory with a few addresses, one of which is the catch-all of its domain.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use securanet_model::{
    AccountId, Answer, DomainId, DomainName, EmailId, Epoch, Execute, GroupId, Query, TenantId, UnixMillis,
    account::AccountRef,
    directory::{Account, AccountStatus, Destinations, Domain, LocalRecipient, Quota},
    request::Topic,
};
use tokio::sync::watch;

use super::*;
use crate::store::{Answered, BoxFuture, Content, ContentSink, Executed, Store};

/// Accounts by canonical address.
struct Directory {
    accounts: BTreeMap<String, u64>,
    catch_all: Option<Address>,
    queries: AtomicUsize,
}

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

/// Accounts 1, 2 ... with these addresses; the catch-all is one of them.
fn client(accounts: &[&str], catch_all: Option<&str>) -> (StoreClient, Arc<Directory>) {
    let accounts = (1..).zip(accounts).map(|(id, text)| (address(text).canonical(), id)).collect();
    let directory = Directory { accounts, catch_all: catch_all.map(address), queries: AtomicUsize::new(0) };
    let directory = Arc::new(directory);
    (StoreClient::new(directory.clone()), directory)
}

impl Directory {
    fn find(&self, address: &Address) -> Option<u64> {
        let base = address.local_canonical().split('+').next().map(|base| format!("{base}@{}", address.domain()));
        self.accounts.get(&address.canonical()).or_else(|| self.accounts.get(&base?)).copied()
    }

    fn answer(&self, query: &DirectoryQuery) -> DirectoryAnswer {
        let domain = DomainName::parse("example.org").unwrap();
        match query {
            DirectoryQuery::Resolve(wanted) if *wanted.domain() != domain => {
                DirectoryAnswer::Resolution(Resolution::Foreign)
            }
            DirectoryQuery::Resolve(wanted) => {
                let caught = || self.find(self.catch_all.as_ref()?);
                let found = self.find(wanted).or_else(caught);
                DirectoryAnswer::Resolution(found.map_or(Resolution::Unknown, |id| Resolution::Local(destination(id))))
            }
            DirectoryQuery::AccountByAddress(wanted) => DirectoryAnswer::Account(self.find(wanted).map(account)),
            DirectoryQuery::SenderPermission(account, wanted) => {
                let own = self.find(wanted) == Some(account.get());
                DirectoryAnswer::SenderPermission(if own { SenderPermission::Own } else { SenderPermission::Refused })
            }
            DirectoryQuery::Domain(_) => {
                let (id, tenant) = (DomainId::new(1), TenantId::new(1));
                let catch_all = self.catch_all.clone();
                DirectoryAnswer::Domain(Some(Domain { id, tenant, name: domain, catch_all, quota: Quota::default() }))
            }
            other => panic!("unexpected query {other:?}"),
        }
    }
}

fn account(id: u64) -> Account {
    Account {
        id: AccountId::new(id),
        tenant: TenantId::new(1),
        domain: DomainId::new(1),
        address: address("main@example.org"),
        display_name: String::new(),
        status: AccountStatus::Active,
        quota: Quota::default(),
        group: GroupId::new(1),
        epoch: Epoch::new(0),
        credential_version: 1,
        created: UnixMillis::new(0),
    }
}

fn destination(id: u64) -> Destinations {
    let Account { tenant, domain, group, epoch, address, .. } = account(id);
    let account = AccountId::new(id);
    let (folder, list_owner) = (None, None);
    vec![LocalRecipient { account, tenant, domain, group, epoch, address, folder, list_owner }].into()
}

impl Store for Directory {
    fn execute(&self, _: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        Box::pin(async { Err(StoreError::Internal("a lookup changes nothing".to_owned())) })
    }

    fn query(&self, _: GroupId, query: Query, _: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        self.queries.fetch_add(1, Ordering::SeqCst);
        let Query::Directory(query) = query else { panic!("unexpected query") };
        Box::pin(async move { Ok(Answered { answer: Answer::Directory(self.answer(&query)), index: 0 }) })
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

async fn resolved(client: &StoreClient, text: &str) -> Option<u64> {
    match client.resolve(DirectoryQuery::Resolve(address(text)), |_| true).await.unwrap() {
        Resolution::Local(found) => Some(found.accounts[0].account.get()),
        _ => None,
    }
}

#[tokio::test]
async fn exact_name_takes_precedence_over_normalised_one() {
    // 1 and 2 were created by an earlier release; 3 has the normalised name of 2.
    let accounts = ["jose\u{301}@example.org", "\" ann\"@example.org", "ann@example.org", "rené@example.org"];
    for catch_all in [None, Some("ann@example.org"), Some("\" ann\"@example.org")] {
        let caught = catch_all.map(|address| if address.starts_with('"') { 2 } else { 3 });
        let (client, _) = client(&accounts, catch_all);
        for (typed, account) in [
            ("jose\u{301}@example.org", Some(1)),
            ("\" ann\"@example.org", Some(2)),
            ("ann@example.org", Some(3)),
            ("ａｎｎ@example.org", Some(3)),
            ("rene\u{301}@example.org", Some(4)),
            ("RENE\u{301}+Post@example.org", Some(4)),
            ("jose\u{301}+Post@example.org", Some(1)),
            ("josé@example.org", caught),
            ("zoe\u{308}@example.org", caught),
            ("\u{430}nn@example.org", caught),
            ("rene\u{301}@remote.example", None),
        ] {
            assert_eq!(resolved(&client, typed).await, account, "{typed:?} with catch-all {catch_all:?}");
        }
    }
}

#[tokio::test]
async fn ordinary_name_is_looked_up_once() {
    let (client, directory) = client(&["ann@example.org", "rené@example.org"], Some("ann@example.org"));
    for typed in ["ann@example.org", "ANN+x@example.org", "nobody@example.org", "rené@example.org"] {
        let before = directory.queries.load(Ordering::SeqCst);
        resolved(&client, typed).await;
        assert_eq!(directory.queries.load(Ordering::SeqCst) - before, 1, "{typed}");
    }
}

#[tokio::test]
async fn account_can_send_as_any_spelling_of_its_name() {
    let accounts = ["rené@example.org", "ann@example.org", "\" ann\"@example.org"];
    let (client, _) = client(&accounts, Some("ann@example.org"));
    for (account, typed, right) in [
        (1, "rené@example.org", SenderPermission::Own),
        (1, "rene\u{301}@example.org", SenderPermission::Own),
        (1, "ＲＥＮÉ+a@example.org", SenderPermission::Own),
        (2, "rene\u{301}@example.org", SenderPermission::Refused),
        (2, "\" ann\"@example.org", SenderPermission::Refused),
        (3, "\" ann\"@example.org", SenderPermission::Own),
        (3, "ann@example.org", SenderPermission::Refused),
        (2, "ａnn@example.org", SenderPermission::Own),
    ] {
        let found = client.sender_right(AccountId::new(account), &address(typed)).await.unwrap();
        assert_eq!(found, right, "{account} as {typed:?}");
    }
}

#[tokio::test]
async fn stored_form_is_the_one_in_the_directory() {
    let (client, _) = client(&["jose\u{301}@example.org", "rené@example.org"], Some("rené@example.org"));
    for (typed, stored) in [
        ("jose\u{301}@example.org", "jose\u{301}@example.org"),
        ("rene\u{301}@example.org", "rené@example.org"),
        ("zoe\u{308}@example.org", "zoë@example.org"),
        ("rene\u{301}@remote.example", "rene\u{301}@remote.example"),
    ] {
        assert_eq!(client.stored_form(&address(typed)).await.unwrap().to_string(), stored, "{typed:?}");
    }
}
