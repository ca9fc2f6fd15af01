//! Conversion of cards, searches, and copies of books against the engine.

use securanet_model::{
    Command, Freshness, TenantId,
    contacts::{BookCommand, Condition, DEFAULT_BOOK},
    directory::Quota,
    level::Level,
    request::Recover,
};

use super::{
    vcard::{VCard, Version},
    *,
};
use crate::store::{client::StoreClient, test_shards::Shards};

fn convert(lines: &str, from: &str, to: Version) -> String {
    let text = format!("BEGIN:VCARD\r\nVERSION:{from}\r\n{}\r\nEND:VCARD\r\n", lines.replace('|', "\r\n"));
    let converted = VCard::parse(&text).unwrap().into_text(to);
    let lines: Vec<_> = converted.lines().collect();
    lines[2..lines.len() - 1].join("|")
}

#[test]
fn other_version_has_only_what_it_can_express() {
    for (four, three) in [
        (
            "N;ALTID=1;SORT-AS=a:Li;Wei;;;;Two;Jr|N;ALTID=1;PHONETIC=ipa:li;wei;;;|N;ALTID=1;LANGUAGE=de:L;W;;;",
            "N:Li;Wei;;;",
        ),
        (
            "GENDER:F|ANNIVERSARY:20200101|BDAY:--0412|PRONOUNS:she|KIND:group|X-A:b",
            "X-ADDRESSBOOKSERVER-KIND:group|X-A:b|N:;;;;",
        ),
        ("TEL;VALUE=uri;PREF=1;TYPE=cell:tel:+1-2|BDAY:19850412", "TEL;TYPE=CELL,PREF:+1-2|BDAY:1985-04-12|N:;;;;"),
        ("PHOTO:data:image/jpeg;base64,/9j/4A==", "PHOTO;ENCODING=b;TYPE=JPEG:/9j/4A==|N:;;;;"),
        ("PHOTO:https://x.example/a.png", "PHOTO;VALUE=URI:https://x.example/a.png|N:;;;;"),
    ] {
        assert_eq!(convert(four, "4.0", Version::Three), three);
    }
    for (three, four) in [
        ("EMAIL;TYPE=INTERNET,WORK,pref:a@x.example|LABEL:x|CLASS:PUBLIC", "EMAIL;TYPE=WORK;PREF=1:a@x.example"),
        (
            "PHOTO;ENCODING=b;TYPE=JPEG:/9j/4A==|BDAY:1985-04-12",
            "PHOTO:data:image/jpeg;base64\\,/9j/4A==|BDAY:19850412",
        ),
    ] {
        assert_eq!(convert(three, "3.0", Version::Four), four);
    }
}

#[test]
fn text_must_be_exactly_one_card() {
    let card = "BEGIN:VCARD\r\nVERSION:3.0\r\nFN:a\r\nEND:VCARD\r\n";
    let many = card.replace("FN:a\r\n", &"X-A:b\r\n".repeat(2000));
    for text in ["", "FN:a", &card[..30], &card.repeat(2), &card.replace("VCARD", "VCALENDAR"), &many] {
        assert!(VCard::parse(text).is_err(), "{text:.40}");
    }
}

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
