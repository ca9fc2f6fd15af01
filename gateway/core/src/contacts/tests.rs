//! Searches, and copies of books against the engine.

use securanet_model::{
    Command, Freshness, TenantId,
    contacts::{BookCommand, Condition, DEFAULT_BOOK},
    directory::Quota,
    level::Level,
    request::Recover,
};

use super::*;
use crate::store::{client::StoreClient, test_shards::Shards};

#[test]
fn needle_ignores_case_and_accents_and_knows_its_fields() {
    let mut contact = Contact::default();
    contact.add(Field::Name, "Péter Weiß");
    contact.add(Field::Department, "Sales");
    let index = Index::of(&contact);
    let begins = |text, field| Needle::prefix(&fold(text), &[field]).is_in(&index);
    assert!(begins("PET", Field::Name) && begins("Pe\u{301}ter WEISS", Field::Name) && begins("sa", Field::Department));
    assert!(!begins("sa", Field::Name) && !begins("wei", Field::Name) && Needle::anywhere("wei").is_in(&index));
    assert!(index.values(Field::Name).eq(["peter weiss"]));
}

#[tokio::test]
async fn copy_follows_pages_deletions_and_a_recovery() {
    let shards = Shards::interleaving(Level::NEWEST);
    let place = shards.add_account(1, 1, Quota::default());
    let (books, owner) =
        (AddressBooks::new(StoreClient::new(shards.clone())), BookOwner::Account(place, TenantId::new(1)));
    let open = async || {
        let cards = books.open(owner, DEFAULT_BOOK, Freshness::Now).await.unwrap().entries().count();
        (cards, shards.take_queries().len())
    };
    assert_eq!(open().await, (0, 1));
    let mut commands = Vec::new();
    for name in (0..60).map(|number: u32| number.to_string()) {
        let card = books.prepare(owner, &name, &"x".repeat(10_000)).await.unwrap();
        commands.push(BookCommand::PutCard(name, card, Condition::None));
    }
    books.change_all(owner, DEFAULT_BOOK, commands).await.unwrap();
    assert_eq!([open().await, open().await], [(60, 3), (60, 1)]);
    books.change(owner, DEFAULT_BOOK, BookCommand::DeleteCard("7".to_owned(), Condition::None)).await.unwrap();
    assert_eq!(open().await, (59, 2));
    shards.apply(
        place.group,
        vec![Command::Recover(Recover::Accounts { first: place.account.id, last: place.account.id })],
    );
    assert_eq!(open().await, (59, 5));
    books.change(owner, DEFAULT_BOOK, BookCommand::Delete).await.unwrap();
    assert_eq!(open().await.0, 0);
}

#[test]
fn letters_that_unicode_does_not_decompose_are_folded() {
    for (text, expected) in [
        ("Péter STRAẞE Maß", "peter strasse mass"),
        ("Łukasz Wałęsa", "lukasz walesa"),
        ("Søren ØSTERGÅRD Ǿ", "soren ostergard o"),
        ("Đorđe Guðrún Þór", "dorde gudrun thor"),
        ("Ħamrun Işık Æsa Lebœuf", "hamrun isik aesa leboeuf"),
        ("Σωκράτης 李", "σωκρατησ 李"),
    ] {
        assert_eq!(fold(text), expected);
    }
}

#[test]
fn invisible_characters_are_not_compared() {
    assert_eq!(comparable(Field::Mobile, "\u{202a}+49\u{a0}160 913\u{2011}1\u{202c}"), "+491609131");
    assert_eq!(comparable(Field::Company, "\u{200e}Soft\u{ad}ware\u{200b}"), "software");
}

#[test]
fn search_in_all_fields_finds_a_value_as_it_is_shown() {
    let mut contact = Contact::default();
    contact.add(Field::Name, "Ann  Li");
    contact.add(Field::Phone, "+49 (30) 5550-123");
    contact.add(Field::PostalCode, "00-950");
    let index = Index::of(&contact);
    let finds = |text: &str| Needle::of_search(text).iter().any(|needle| needle.is_in(&index));
    assert!(["", " ann  li ", "+49 (30) 5550-123", "5550-1", "305550", "00-950"].into_iter().all(finds));
    assert!(!["a.nn", "/", "5550-9"].into_iter().any(finds));
}
