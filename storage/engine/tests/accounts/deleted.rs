//! Deleted mail and removed accounts in a shard that retains them.

use securanet_model::{
    AccountId, Answer, Command, EmailId, MailboxId, Query, Reply, UnixMillis,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRefusal, AccountReply, AppendMessage, UidSet},
    deleted::{Amount, DeletedCommand, DeletedReply, DeletedTotals, Retained, Selection, Terms},
    directory::Quota,
    queries::{self, TypedQuery},
    request::Recover,
};

use crate::world::{World, account_ref, blob, flags, message_with, name, provision};

const ANN: AccountId = AccountId::new(1);
const INBOX: MailboxId = MailboxId::new(1);

fn started() -> World {
    let mut world = World::with_account();
    assert_eq!(run(&mut world, DeletedCommand::Start), DeletedReply::Done);
    world
}

fn run(world: &mut World, command: DeletedCommand) -> DeletedReply {
    match world.run(Command::Deleted(command)) {
        Reply::Deleted(reply) => reply,
        other => panic!("{other:?}"),
    }
}

fn read<T>(world: &World, query: TypedQuery<Query, T>) -> T {
    (query.unpack)(world.answer(&query.query)).unwrap()
}

/// Appends messages of 100 bytes that refer to these blobs.
fn append(world: &mut World, mailbox: MailboxId, count: usize, blobs: &[u8]) {
    let one = AppendMessage { message: message_with(100, blobs, &[1]), flags: flags("\\Seen \\Deleted $Work") };
    let reply = world.change(1, AccountCommand::Append { mailbox, messages: vec![one; count] });
    assert!(matches!(reply, AccountReply::Uids(_)), "{reply:?}");
}

fn expunge(world: &mut World) {
    world.change(1, AccountCommand::Expunge { mailbox: INBOX, uids: UidSet::all(), deleted_only: true });
}

fn recover(world: &mut World, emails: &[u64]) -> DeletedReply {
    let emails = emails.iter().copied().map(EmailId::new).collect();
    run(world, DeletedCommand::Recover { account: account_ref(1), emails, into: None })
}

fn handled(emails: u32, messages: u64) -> DeletedReply {
    DeletedReply::Handled { emails, amount: Amount { messages, bytes: 100 * messages } }
}

#[test]
fn mail_of_a_deleted_mailbox_is_invisible_until_it_is_recovered() {
    let mut world = started();
    world.change(1, AccountCommand::CreateMailbox { name: name("Work/Old"), special_use: None });
    let mailbox = world.id(1, "Work/Old");
    append(&mut world, mailbox, 1, &[7]);
    let before = world.messages(1, mailbox, true).remove(0);
    let content = |world: &World| world.query(1, AccountQuery::Content(before.state.email));
    let stored = content(&world);
    world.pass_millis(1000);
    for mailbox in ["Work/Old", "Work"] {
        assert_eq!(world.change(1, AccountCommand::DeleteMailbox { name: name(mailbox) }), AccountReply::Done);
    }
    assert_eq!(content(&world), AccountAnswer::Content(None));
    assert_eq!((world.quota(1).bytes, read(&world, queries::totals()).bytes), (0, 0));
    assert_eq!(read(&world, queries::blobs_reachable(vec![blob(7)])), [true]);

    assert_eq!(recover(&mut world, &[1, 1, 9]), handled(3, 1));
    let mailbox = world.mailbox(1, "Work/Old");
    let after = world.messages(1, mailbox.id, true).remove(0);
    assert!(mailbox.subscribed);
    assert_eq!(after.state.flags, flags("\\Seen $Work"));
    assert_eq!((after.internal_date, after.saved_date), (before.internal_date, before.saved_date));
    assert_eq!(content(&world), stored);
    assert_eq!(world.quota(1).bytes, 100);
    assert_eq!(read(&world, queries::retained()), Some(Retained::default()));
}

#[test]
fn recovery_stops_at_the_quota() {
    let mut world = started();
    append(&mut world, INBOX, 3, &[]);
    expunge(&mut world);
    world.change(1, AccountCommand::SetQuota(Quota { bytes_max: Some(250), messages_max: None }));
    assert_eq!(recover(&mut world, &[1, 2, 3]), handled(2, 2));
    assert_eq!(recover(&mut world, &[3]), DeletedReply::AccountRefused(AccountRefusal::OverQuota));
    assert_eq!(world.uids(1, "INBOX"), [4, 5]);
}

#[test]
fn late_purge_spares_a_message_that_was_deleted_again() {
    let mut world = started();
    append(&mut world, INBOX, 1, &[7]);
    expunge(&mut world);
    let purge = |deleted| DeletedCommand::Purge { account: ANN, emails: vec![(EmailId::new(1), deleted)] };
    let first = world.now;
    world.pass_millis(1);
    recover(&mut world, &[1]);
    world.change(1, AccountCommand::Expunge { mailbox: INBOX, uids: UidSet::all(), deleted_only: false });
    assert_eq!(run(&mut world, purge(first)), handled(1, 0));
    assert_eq!(run(&mut world, purge(first.plus_millis(1))), handled(1, 1));
    assert_eq!(read(&world, queries::blobs_reachable(vec![blob(7)])), [false]);
    assert_eq!(read(&world, queries::accounts_with_deleted(None)), []);
}

#[test]
fn long_list_is_read_in_pages() {
    let mut world = started();
    append(&mut world, INBOX, 2001, &[]);
    expunge(&mut world);
    let first = read(&world, queries::deleted_messages(ANN, Selection::default(), None, true));
    let last = read(&world, queries::deleted_messages(ANN, Selection::default(), first.next, true));
    assert_eq!((first.messages.len(), last.messages.len(), last.next), (2000, 1, None));
}

#[test]
fn limit_is_twice_the_quota_or_the_usage_above_it() {
    let limit = |bytes_max, quota_bytes, used_bytes_peak| {
        let totals = DeletedTotals { amount: Amount::default(), oldest: UnixMillis::new(0), used_bytes_peak };
        Terms { keep_millis: 1, bytes_max, quota_bytes }.limit_bytes(&totals)
    };
    assert_eq!(limit(None, Some(100), 90), 200);
    assert_eq!(limit(None, Some(1), 90), 180);
    assert_eq!(limit(None, None, 90), 20 << 30);
    assert_eq!(limit(Some(0), Some(100), 90), 0);
}

#[test]
fn removed_account_is_purged_in_steps_and_leaves_no_row() {
    let mut world = started();
    append(&mut world, INBOX, 1, &[1]);
    expunge(&mut world);
    append(&mut world, INBOX, 101, &Vec::from_iter(0..200));
    assert_eq!(world.change(1, AccountCommand::Remove), AccountReply::Done);
    assert_eq!(world.query(1, AccountQuery::Mailboxes), AccountAnswer::Refused(AccountRefusal::NoAccount));
    assert_eq!(world.answer(&Query::DomainUsage), Answer::DomainUsage(Vec::new()));
    assert_eq!(run(&mut world, DeletedCommand::PurgeAccount(ANN)), DeletedReply::More);
    assert_eq!(world.change(1, provision(Quota::default())), AccountReply::Refused(AccountRefusal::NoAccount));
    assert_eq!(run(&mut world, DeletedCommand::PurgeAccount(ANN)), DeletedReply::Done);
    assert_eq!(read(&world, queries::retained()), Some(Retained::default()));
    assert_eq!(world.rows().into_keys().collect::<Vec<_>>(), [[0x53], [0x58]], "only rows of the group are left");
}

#[test]
fn recovery_of_the_group_includes_removed_accounts() {
    let mut world = started();
    append(&mut world, INBOX, 1, &[]);
    let before = world.mailbox(1, "INBOX").uid_validity;
    world.change(1, AccountCommand::Remove);
    assert_eq!(securanet_engine::accounts(&world.store, world.space, AccountId::new(0), 10), Ok(vec![ANN]));
    world.run(Command::Recover(Recover::Accounts { first: ANN, last: ANN }));
    assert_eq!(world.query(1, AccountQuery::Quota), AccountAnswer::Refused(AccountRefusal::NoAccount));
    assert_eq!(world.change(1, provision(Quota::default())), AccountReply::Done);
    assert!(world.mailbox(1, "INBOX").uid_validity > before);
    assert_eq!((world.uids(1, "INBOX"), read(&world, queries::totals()).bytes), (vec![1], 100));
}
