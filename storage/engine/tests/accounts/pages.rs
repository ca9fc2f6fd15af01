//! Answers with a limited page size.

use securanet_model::{
    MailboxId, ModSeq, Uid,
    account::{
        AccountAnswer, AccountCommand, AccountQuery, AccountRefusal, AccountReply, AppendMessage, FlagChange, Message,
        MessageState, PageQuery, UidSet,
    },
    content::{NewMessage, Sealed},
    limits::PAGE_SIZE_BYTES_MAX,
    record,
};

use crate::world::{World, flags, message, name};

const INBOX: MailboxId = MailboxId::new(1);

fn append(world: &mut World, count: usize, message: &NewMessage, words: &str) {
    let messages = vec![AppendMessage { message: message.clone(), flags: flags(words) }; count];
    let reply = world.change(1, AccountCommand::Append { mailbox: INBOX, messages });
    assert!(matches!(reply, AccountReply::Uids(_)), "{reply:?}");
}

/// The maximum number of keywords of a message, each with the maximum length: 8 KB.
fn long_keywords() -> String {
    (0..64).map(|n| format!("{n:03}{} ", "k".repeat(125))).collect()
}

fn page(world: &World, query: PageQuery) -> AccountAnswer {
    let answer = world.query(1, AccountQuery::Page(query));
    let size = record::encode(&answer).len();
    assert!(size < 2 * PAGE_SIZE_BYTES_MAX, "{size} bytes");
    answer
}

/// Reads all pages. Returns their number and all rows.
fn read_all<T>(mut next: impl FnMut(UidSet) -> Vec<T>, uid: impl Fn(&T) -> Uid) -> (usize, Vec<T>) {
    let (mut pages, mut all, mut rest) = (0, Vec::new(), UidSet::all());
    loop {
        let rows = next(rest.clone());
        let Some(last) = rows.last() else { return (pages, all) };
        rest = rest.above(uid(last));
        all.extend(rows);
        pages += 1;
    }
}

#[test]
fn states_with_many_long_keywords_are_paged() {
    let mut world = World::with_account();
    append(&mut world, 200, &message(1), &long_keywords());
    let next = |uids| match page(&world, PageQuery::States { mailbox: INBOX, uids }) {
        AccountAnswer::States(states) => states,
        other => panic!("{other:?}"),
    };
    let (pages, states) = read_all(next, |state: &MessageState| state.uid);
    assert!(pages > 4, "{pages}");
    assert_eq!(states, world.states(1, INBOX));
}

#[test]
fn messages_have_their_own_rows_whatever_the_order_of_email_ids() {
    let mut world = World::with_account();
    for size_bytes in 1..=300 {
        append(&mut world, 1, &NewMessage { size_bytes, ..message(1) }, "");
    }
    let uids = |numbers: &[u32]| UidSet::from_uids(numbers.iter().copied().map(Uid::new));
    let mut expected: Vec<u32> = (1..=300).collect();
    // Ids with small and with large gaps, repeated ones and descending ones.
    for copied in [(1..300).step_by(3).collect(), (1..300).step_by(20).collect(), vec![9], vec![9], vec![8]] {
        world.change(1, AccountCommand::Copy { mailbox: INBOX, uids: uids(&copied), to: INBOX });
        expected.extend(copied);
    }
    for with_summary in [false, true] {
        let answer = page(&world, PageQuery::Messages { mailbox: INBOX, uids: UidSet::all(), with_summary });
        let AccountAnswer::Messages(messages) = answer else { panic!("{answer:?}") };
        assert!(messages.iter().map(|message| message.size_bytes).eq(expected.iter().copied().map(u64::from)));
    }
}

#[test]
fn messages_with_large_summaries_are_paged_with_at_least_one() {
    let mut world = World::with_account();
    let large = NewMessage { summary: Sealed::plain(1, vec![7; PAGE_SIZE_BYTES_MAX + 5]), ..message(1) };
    append(&mut world, 3, &large, "");
    append(&mut world, 50, &NewMessage { summary: Sealed::plain(1, vec![7; 20_000]), ..message(1) }, "");
    let next = |uids| match page(&world, PageQuery::Messages { mailbox: INBOX, uids, with_summary: true }) {
        AccountAnswer::Messages(messages) => messages,
        other => panic!("{other:?}"),
    };
    let (pages, messages) = read_all(next, |message: &Message| message.state.uid);
    assert_eq!(pages, 3 + 4);
    assert_eq!(messages, world.messages(1, INBOX, true));
}

#[test]
fn changes_are_complete_or_refused() {
    let mut world = World::with_account();
    append(&mut world, 1000, &message(1), "");
    let since = world.mailbox(1, "INBOX").highest_modseq;
    let ask = |world: &World, since| page(world, PageQuery::Changes { mailbox: INBOX, since });
    append(&mut world, 20, &message(1), "\\Seen");
    assert_eq!(ask(&world, since), AccountAnswer::Changes(Box::new(world.changes(1, INBOX, since))));
    for _ in 0..9 {
        append(&mut world, 1000, &message(1), "");
    }
    let refused = |answer| matches!(answer, AccountAnswer::Refused(AccountRefusal::TooMany(_)));
    assert!(refused(ask(&world, ModSeq::ZERO)));
    assert!(!refused(ask(&world, world.mailbox(1, "INBOX").highest_modseq)));
    let keywords = AccountCommand::StoreFlags {
        mailbox: INBOX,
        uids: UidSet::from_ranges([(Uid::FIRST, Uid::new(100))]),
        change: FlagChange::Add,
        flags: flags(&long_keywords()),
        unchanged_since: None,
    };
    let since = world.mailbox(1, "INBOX").highest_modseq;
    world.change(1, keywords);
    assert!(refused(ask(&world, since)), "100 messages with 8 KB of keywords each");
}

#[test]
fn mailbox_list_has_no_keywords() {
    let mut world = World::with_account();
    for at in 0..20 {
        let mailbox = name(&format!("Box {at}"));
        let AccountReply::Created(id) =
            world.change(1, AccountCommand::CreateMailbox { name: mailbox, special_use: None })
        else {
            panic!("not made")
        };
        let messages = vec![AppendMessage { message: message(1), flags: flags(&long_keywords()) }];
        world.change(1, AccountCommand::Append { mailbox: id, messages });
    }
    assert_eq!(world.mailbox(1, "Box 7").keywords.len(), 64);
    let answer = world.query(1, AccountQuery::Mailboxes);
    assert!(record::encode(&answer).len() < 5000, "{} bytes", record::encode(&answer).len());
}
