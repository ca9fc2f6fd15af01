//! Address books against a model, and their limits.

use std::collections::BTreeMap;

use securanet_model::{
    AccountId, Answer, Command, DomainId, Epoch, Query, Reply, TenantId,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, AccountRefusal},
    contacts::*,
    directory::Quota,
    level::Level,
    request::Recover,
};

use crate::{
    frozen::message,
    harness::{Group, Noise},
};

const ANN: AccountRef = AccountRef { id: AccountId::new(1), epoch: Epoch::new(0) };

fn shard(bytes_max: Option<u64>) -> Group {
    let (mut group, quota) = (Group::new(1), Quota { bytes_max, messages_max: None });
    group.run(Command::RaiseLevel(Level::FIFTH));
    group.run(Command::Account(
        ANN,
        AccountCommand::Provision { tenant: TenantId::new(7), domain: DomainId::new(1), quota },
    ));
    group
}

fn card(uid: &str, tag: u8, has_photo: bool) -> Box<NewCard> {
    let photo = has_photo.then(|| Photo { offset: 2, size_bytes: 90, content: message() });
    Box::new(Card { uid: uid.to_owned(), tag: CardTag([tag; 16]), text: "0123456789".to_owned(), photo, domain: None })
}

fn command(book: &str, command: BookCommand) -> Command {
    Command::Contacts(Owner::Account(ANN), book.to_owned(), command)
}

fn run(group: &mut Group, book: &str, change: BookCommand) -> BookReply {
    let Reply::Contacts(reply) = group.run(command(book, change)) else { panic!("another reply") };
    reply
}

fn put(name: &str, tag: u8, has_photo: bool) -> BookCommand {
    BookCommand::PutCard(name.to_owned(), card(name, tag, has_photo), Condition::None)
}

fn changes(group: &Group, after: u64) -> (Book, Vec<CardChange>) {
    match group.query(&Query::Contacts(Owner::Account(ANN), BookQuery::Changes(DEFAULT_BOOK.to_owned(), after))) {
        Answer::Contacts(BookAnswer::Changes { book, changes, .. }) => (book, changes),
        other => panic!("{other:?}"),
    }
}

fn used_bytes(group: &Group) -> u64 {
    let Answer::Account(AccountAnswer::Quota(usage)) = group.query(&Query::Account(ANN, AccountQuery::Quota)) else {
        panic!("no quota")
    };
    usage.bytes
}

fn has_blob(group: &Group) -> bool {
    group.query(&Query::BlobsReachable(vec![message().blobs[0].id])) == Answer::BlobsReachable(vec![true])
}

#[test]
fn reader_that_follows_the_changes_has_all_cards() {
    let (mut group, mut noise) = (shard(None), Noise(5));
    let (mut expected, mut copy, mut seen) = (BTreeMap::new(), BTreeMap::new(), 0);
    run(&mut group, DEFAULT_BOOK, BookCommand::Put { is_new: true, title: None, description: None });
    for _ in 0..400 {
        let (name, tag) = (noise.below(12).to_string(), u8::try_from(noise.below(4)).unwrap());
        if noise.below(3) == 0 {
            let reply = run(&mut group, DEFAULT_BOOK, BookCommand::DeleteCard(name.clone(), Condition::None));
            assert_eq!(reply == BookReply::Changed, expected.remove(&name).is_some());
        } else {
            let reply = run(&mut group, DEFAULT_BOOK, put(&name, tag, tag == 0));
            assert_eq!(reply == BookReply::Unchanged, expected.insert(name, tag) == Some(tag));
        }
        assert_eq!(used_bytes(&group), expected.values().map(|tag| if *tag == 0 { 100 } else { 10 }).sum());
        assert_eq!(has_blob(&group), expected.values().any(|tag| *tag == 0));
        if noise.below(4) == 0 {
            let (book, changed) = changes(&group, seen);
            copy.extend(changed.into_iter().map(|change| (change.name, change.card.map(|card| card.tag.0[0]))));
            assert!(copy.iter().filter_map(|(name, tag)| Some((name, tag.as_ref()?))).eq(&expected));
            assert_eq!(book.cards, expected.len() as u64);
            seen = book.last_change;
        }
    }
    assert_eq!(group.replayed().rows(), group.rows());
}

#[test]
fn conditions_uids_names_and_quota_are_enforced() {
    let mut group = shard(Some(115));
    run(&mut group, DEFAULT_BOOK, put("a", 1, false));
    let conditional =
        |name: &str, uid, condition| BookCommand::PutCard(name.to_owned(), card(uid, 2, false), condition);
    for (book, change, refusal) in [
        (DEFAULT_BOOK, conditional("a", "a", Condition::Absent), BookRefusal::ConditionFailed),
        (DEFAULT_BOOK, conditional("b", "b", Condition::Present), BookRefusal::ConditionFailed),
        (DEFAULT_BOOK, conditional("a", "a", Condition::Tagged(vec![CardTag([2; 16])])), BookRefusal::ConditionFailed),
        (DEFAULT_BOOK, conditional("b", "a", Condition::None), BookRefusal::UidConflict("a".to_owned())),
        (DEFAULT_BOOK, BookCommand::DeleteCard("a".to_owned(), Condition::Absent), BookRefusal::ConditionFailed),
        ("other", put("b", 1, false), BookRefusal::NoBook),
        (COMPANY_BOOK, BookCommand::Put { is_new: false, title: None, description: None }, BookRefusal::BookExists),
    ] {
        assert_eq!(run(&mut group, book, change), BookReply::Refused(refusal));
    }
    for name in ["", "..", "a/b", "a\n", &"n".repeat(256)] {
        assert!(matches!(
            run(&mut group, DEFAULT_BOOK, put(name, 1, false)),
            BookReply::Refused(BookRefusal::Invalid(_))
        ));
    }
    assert_eq!(run(&mut group, DEFAULT_BOOK, put("b", 1, true)), BookReply::Created);
    assert_eq!(run(&mut group, DEFAULT_BOOK, put("c", 1, false)), BookReply::Refused(AccountRefusal::OverQuota.into()));
    group.run(Command::Account(ANN, AccountCommand::SetQuota(Quota { bytes_max: Some(1), messages_max: None })));
    assert_eq!(run(&mut group, DEFAULT_BOOK, put("b", 2, false)), BookReply::Changed, "it shrinks");
}

#[test]
fn photo_is_readable_until_its_book_or_account_is_deleted() {
    for removal in [command(DEFAULT_BOOK, BookCommand::Delete), Command::Account(ANN, AccountCommand::Remove)] {
        let mut group = shard(None);
        run(&mut group, DEFAULT_BOOK, put("a", 1, true));
        let photo = changes(&group, 0).1.remove(0).card.unwrap().photo.unwrap().content;
        let is_readable = |group: &Group| {
            let answer = group.query(&Query::Account(ANN, AccountQuery::Content(photo)));
            matches!(answer, Answer::Account(AccountAnswer::Content(Some(content))) if content.recipe == message().recipe)
        };
        assert!(is_readable(&group) && has_blob(&group));
        group.run(removal);
        assert!(!is_readable(&group) && !has_blob(&group));
        assert!(matches!(group.query(&Query::Totals), Answer::Totals(totals) if totals.bytes == 0));
    }
}

#[test]
fn horizon_passes_old_deletions_and_lost_changes() {
    let mut group = shard(None);
    let steps = (0..=TOMBSTONES_MAX).flat_map(|number| {
        [put(&number.to_string(), 1, false), BookCommand::DeleteCard(number.to_string(), Condition::None)]
    });
    let request = group.request(steps.map(|step| command(DEFAULT_BOOK, step)).collect());
    group.propose(vec![request]);
    let (book, changed) = changes(&group, 0);
    assert_eq!((book.horizon, changed[0].number), (3, 5));
    group.run(Command::Recover(Recover::Accounts { first: ANN.id, last: ANN.id }));
    assert!(changes(&group, 0).0.horizon > book.last_change + 1_000_000);
}
