//! Tests that the cards follow the directory without reading all of it.

use securanet_model::{
    Command, Query,
    directory::{Alias, DirectoryCommand as C, DirectoryQuery, List},
    source::SourceQuery,
};

use super::*;
use crate::store::test_shards::Shards;

async fn texts(books: &AddressBooks, book: &str) -> Vec<String> {
    let copy = books.open(BookOwner::Company, book, Freshness::Now).await.unwrap();
    let mut texts: Vec<_> = copy.entries().map(|entry| entry.card.text.clone()).collect();
    texts.sort();
    texts
}

/// Number of queries for pages of all accounts and lists.
fn count_scans(shards: &Shards) -> u64 {
    shards.count_queries(|queried| {
        matches!(queried.query, Query::Directory(DirectoryQuery::Source(SourceQuery::Local(_))))
    })
}

#[tokio::test]
async fn changes_give_the_cards_of_a_complete_run_without_one() {
    let (shards, accounts) = Shards::with_directory(Level::NEWEST, 3);
    let books = AddressBooks::new(StoreClient::new(shards.clone()));
    let mut progress = run(&books, None).await.unwrap();
    let (first, second) = (accounts[0].id, accounts[1].id);
    let list = List {
        address: Address::parse("All@example.org").unwrap(),
        owner: None,
        members: vec![accounts[2].address.clone()],
    };
    let mut details = Contact::default();
    details.add(Field::Surname, "Example");
    let put_details = CompanyCard::new(&account_card_name(first), &details, None).put();
    let commands = [
        Command::Directory(C::UpdateAccount {
            account: first,
            display_name: Some("Ann".into()),
            status: None,
            quota: None,
        }),
        Command::Directory(C::PutList(list.clone())),
        Command::Contacts(securanet_model::contacts::Owner::Company, DETAILS_BOOK.to_owned(), put_details),
        Command::Directory(C::DeleteList { address: list.address }),
        Command::Directory(C::DeleteAccount { account: second }),
    ];
    for command in commands {
        let (before, scans) = (texts(&books, COMPANY_BOOK).await, count_scans(&shards));
        shards.apply(GroupId::DIRECTORY, vec![command.clone()]);
        progress = run(&books, progress).await.unwrap();
        assert_eq!(count_scans(&shards), scans, "{command:?}");
        let after = texts(&books, COMPANY_BOOK).await;
        assert_ne!(after, before, "{command:?}");
        update_all(&books).await.unwrap();
        assert_eq!(texts(&books, COMPANY_BOOK).await, after, "{command:?}");
    }
    assert_eq!(texts(&books, DETAILS_BOOK).await.len(), 1);
    shards.apply(GroupId::DIRECTORY, vec![Command::Directory(C::DeleteAccount { account: first })]);
    run(&books, progress).await.unwrap();
    assert_eq!((texts(&books, DETAILS_BOOK).await.len(), texts(&books, COMPANY_BOOK).await.len()), (0, 1));
}

#[tokio::test]
async fn card_follows_the_aliases_of_its_account() {
    let (shards, accounts) = Shards::with_directory(Level::NEWEST, 2);
    let books = AddressBooks::new(StoreClient::new(shards.clone()));
    let mut progress = run(&books, None).await.unwrap();
    let address = Address::parse("sales@example.org").unwrap();
    let create = |target: &str| {
        let target = Address::parse(target).unwrap();
        C::CreateAliasAnywhere(Alias { address: address.clone(), target })
    };
    let delete = C::DeleteAlias { address: address.clone() };
    let details =
        C::UpdateAccount { account: accounts[0].id, display_name: Some("A".into()), status: None, quota: None };
    for (commands, expected, scans) in [
        (vec![create("user0@example.org")], vec!["user0@example.org"], 0),
        (vec![details], vec!["user0@example.org"], 0),
        (vec![delete.clone(), create("user1+sales@example.org")], vec!["user1@example.org"], 1),
        (vec![delete], vec![], 1),
    ] {
        let scans_before = count_scans(&shards);
        shards.apply(GroupId::DIRECTORY, commands.into_iter().map(Command::Directory).collect());
        progress = run(&books, progress).await.unwrap();
        let copy = books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await.unwrap();
        let found =
            copy.entries().map(|entry| entry.contact()).filter(|card| card.get(Field::Alias) == "sales@example.org");
        assert_eq!(Vec::from_iter(found.map(|card| card.get(Field::Email).to_owned())), expected);
        assert_eq!(count_scans(&shards) - scans_before, scans, "{expected:?}");
    }
}

#[tokio::test]
async fn only_cards_of_removed_sources_are_found() {
    let (shards, _) = Shards::with_directory(Level::NEWEST, 2);
    let books = AddressBooks::new(StoreClient::new(shards.clone()));
    run(&books, None).await.unwrap();
    let mut contact = Contact::default();
    contact.add(Field::Name, "Ann");
    let names = ["source-a_1", "source-b_1", "source-b_2", "source-bb_1", "source-c_1", "team"];
    let puts = names.map(|name| CompanyCard::new(name, &contact, None).put());
    assert_eq!(books.change_company(puts.into()).await.unwrap(), None);
    let copy = books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await.unwrap();
    let removed = cards_of_removed_sources(&copy, &["source-b_".to_owned(), "source-c_".to_owned()]);
    assert_eq!(removed, ["source-a_1.vcf", "source-bb_1.vcf"]);
}
