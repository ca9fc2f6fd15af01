//! Lookups in a directory with a few addresses, one of which is the catch-all of its domain.

use std::sync::Arc;

use securanet_model::{AccountId, DomainName, directory::DirectoryCommand};

use super::*;
use crate::store::test_store::TestStore;

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

/// Accounts 1, 2 ... with these addresses; the catch-all is one of them.
fn client(accounts: &[&str], catch_all: Option<&str>) -> (StoreClient, Arc<TestStore>) {
    let store = Arc::new(TestStore::new());
    store.create_domain("example.org");
    for account in accounts {
        store.create_account(account, None);
    }
    let name = DomainName::parse("example.org").unwrap();
    store.change_directory(DirectoryCommand::UpdateDomain {
        name,
        catch_all: Some(catch_all.map(address)),
        quota: None,
    });
    (store.client(), store)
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
        let before = directory.records().queries.len();
        resolved(&client, typed).await;
        assert_eq!(directory.records().queries.len() - before, 1, "{typed}");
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
