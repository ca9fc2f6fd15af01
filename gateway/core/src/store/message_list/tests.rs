//! Cached lists compared with the engine's rows, and the queries that they cost.

use std::sync::Arc;

use proptest::{collection::vec, prelude::*};
use securanet_model::{
    Answer, Command, Flags, MailboxName, Query, Reply,
    account::{AccountAnswer, AccountCommand, AccountQuery, AppendMessage, FlagChange, PageQuery, UidSet},
    directory::Quota,
    level::Level,
    request::Recover,
};

use super::*;
use crate::store::{
    client::{AccountLocation, StoreClient},
    test_shards::{PAGE_ROWS, Shards, ingested, seeded},
};

const NAMES: [&str; 3] = ["INBOX", "a", "b"];

/// What another session or an operator does to a mailbox.
#[derive(Clone, Debug)]
enum Change {
    Append(usize, SystemFlags),
    Store(UidSet, SystemFlags),
    Expunge(UidSet),
    Move(UidSet, usize),
    /// The target is deleted first, and the old name is created again.
    Rename(usize),
    DeleteAndCreate,
    Recover,
}

struct Fixture {
    shards: Arc<Shards>,
    client: StoreClient,
    place: AccountLocation,
    lists: Arc<MessageLists>,
}

fn name(mailbox: usize) -> MailboxName {
    MailboxName::parse(NAMES[mailbox]).unwrap()
}

fn uids(first: u32, last: u32) -> UidSet {
    UidSet::from_ranges([(Uid::new(first), Uid::new(last))])
}

impl Fixture {
    /// Three mailboxes with this many messages each.
    fn new(messages: usize, size_bytes_max: usize) -> Self {
        let shards = Shards::interleaving(Level::NEWEST);
        let (client, place) = (StoreClient::new(shards.clone()), shards.add_account(1, 1, Quota::default()));
        let fixture = Self { shards, client, place, lists: Arc::new(MessageLists::new(size_bytes_max)) };
        for mailbox in 0..NAMES.len() {
            fixture.run(AccountCommand::CreateMailbox { name: name(mailbox), special_use: None });
            fixture.change(mailbox, Change::Append(messages, SystemFlags::NONE));
        }
        fixture
    }

    fn run(&self, command: AccountCommand) {
        self.shards.apply(self.place.group, vec![Command::Account(self.place.account, command)]);
    }

    fn query(&self, query: AccountQuery) -> AccountAnswer {
        let answer = self.shards.answer(self.place.group, &Query::Account(self.place.account, query));
        let Answer::Account(answer) = answer else { panic!("{answer:?}") };
        answer
    }

    fn row(&self, mailbox: usize) -> MailboxInfo {
        let AccountAnswer::Mailbox(Some(row)) = self.query(AccountQuery::MailboxByName(name(mailbox))) else {
            panic!("no mailbox")
        };
        *row
    }

    fn change(&self, number: usize, change: Change) {
        let mailbox = self.row(number).id;
        let create = AccountCommand::CreateMailbox { name: name(number), special_use: None };
        self.run(match change {
            Change::Append(count, flags) => {
                let message = AppendMessage { message: ingested(None).message, flags: Flags::new(flags, []) };
                AccountCommand::Append { mailbox, messages: vec![message; count] }
            }
            Change::Store(uids, flags) => {
                let (change, flags) = (FlagChange::Replace, Flags::new(flags, []));
                AccountCommand::StoreFlags { mailbox, uids, change, flags, unchanged_since: None }
            }
            Change::Expunge(uids) => AccountCommand::Expunge { mailbox, uids, deleted_only: false },
            Change::Move(uids, to) => AccountCommand::Move { mailbox, uids, to: self.row(to).id },
            Change::Rename(to) => {
                self.run(AccountCommand::DeleteMailbox { name: name(to) });
                self.run(AccountCommand::RenameMailbox { from: name(number), to: name(to) });
                create
            }
            Change::DeleteAndCreate => {
                self.run(AccountCommand::DeleteMailbox { name: name(number) });
                create
            }
            Change::Recover => return self.recover(),
        });
    }

    fn recover(&self) {
        let id = self.place.account.id;
        let replies =
            self.shards.apply(self.place.group, vec![Command::Recover(Recover::Accounts { first: id, last: id })]);
        assert!(matches!(replies[..], [Reply::Recovered { mailboxes: 3.. }]), "{replies:?}");
    }

    async fn open(&self, mailbox: usize) -> Result<MessageList, OpenError> {
        if let Some((list, _)) = self.lists.reopen(&self.client, self.place, &name(mailbox)).await? {
            return Ok(list);
        }
        Ok(self.lists.open(&self.client, self.place, self.row(mailbox)).await?.0)
    }

    /// Opens a mailbox and compares the list with its rows. Returns the number of all queries, and of those for pages.
    async fn check(&self, mailbox: usize) -> (u64, u64) {
        self.costs();
        let list = self.open(mailbox).await.unwrap();
        let all = AccountQuery::States { mailbox: self.row(mailbox).id, uids: UidSet::all(), rows_max: u32::MAX };
        let AccountAnswer::States(states) = self.query(all) else { panic!("no states") };
        assert_eq!(Vec::from_iter(list.entries().iter_from(0)), Vec::from_iter(states.iter().map(Entry::of)));
        assert!(list.uids().iter_from(0).eq(states.iter().map(|state| state.uid)));
        assert_eq!(list.first_unseen(), first_unseen(&states));
        self.costs()
    }

    fn costs(&self) -> (u64, u64) {
        let queries = self.shards.take_queries();
        let is_page = |query: &Query| matches!(query, Query::Account(_, AccountQuery::Page(PageQuery::States { .. })));
        (queries.len() as u64, queries.iter().filter(|queried| is_page(&queried.query)).count() as u64)
    }

    /// What a session does that has the mailbox selected since this row.
    async fn synchronise(&self, row: &MailboxInfo) {
        if let Ok(Some(changes)) = self.client.changes(self.place, row.id, row.highest_modseq).await {
            self.lists.apply(self.place.account, row.highest_modseq, &changes);
        }
    }
}

fn any_change() -> impl Strategy<Value = Change> {
    let flags = || prop::sample::select(vec![SystemFlags::NONE, SystemFlags::SEEN, SystemFlags::DELETED]);
    let some = || (0..40_u32, 0..12_u32).prop_map(|(last, more)| uids(last.saturating_sub(more).max(1), last + 1));
    prop_oneof![
        6 => (1..12_usize, flags()).prop_map(|(count, flags)| Change::Append(count, flags)),
        10 => (some(), flags()).prop_map(|(uids, flags)| Change::Store(uids, flags)),
        4 => some().prop_map(Change::Expunge),
        4 => (some(), 0..NAMES.len()).prop_map(|(uids, to)| Change::Move(uids, to)),
        1 => (1..NAMES.len()).prop_map(Change::Rename),
        1 => Just(Change::DeleteAndCreate),
        1 => Just(Change::Recover),
    ]
}

async fn run_steps(fixture: Fixture, steps: Vec<(usize, Change, u8)>) {
    for (mailbox, change, observer) in steps {
        let before = fixture.row(mailbox);
        let change = async { fixture.change(mailbox, change) };
        match observer {
            0 => change.await,
            // The change arrives between two queries of the session that opens the mailbox.
            1 => drop(futures::join!(fixture.open(mailbox), change)),
            2 => futures::join!(change, fixture.synchronise(&before)).0,
            _ => futures::join!(change, fixture.check(mailbox)).0,
        }
    }
    for mailbox in 0..NAMES.len() {
        fixture.check(mailbox).await;
    }
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn list_equals_a_fresh_read_after_any_changes(
        steps in vec((0..NAMES.len(), any_change(), 0..5_u8), 1..60),
        cached_messages in 0..300_u64,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(run_steps(Fixture::new(25, size_bytes(cached_messages)), steps));
    }
}

#[tokio::test]
async fn cached_mailbox_costs_a_single_query_whether_changed_or_not() {
    let fixture = Fixture::new(3 * PAGE_ROWS, usize::MAX);
    assert_eq!(fixture.check(0).await, (3, 3));
    for change in [
        Change::Store(uids(1, 2), SystemFlags::SEEN),
        Change::Expunge(uids(3, 3)),
        Change::Append(1, SystemFlags::NONE),
    ] {
        fixture.change(0, change);
        assert_eq!([fixture.check(0).await, fixture.check(0).await], [(1, 0), (1, 0)]);
    }
    let row = fixture.row(0);
    fixture.change(0, Change::Store(uids(4, 4), SystemFlags::SEEN));
    fixture.synchronise(&row).await;
    fixture.costs();
    fixture.lists.open(&fixture.client, fixture.place, fixture.row(0)).await.unwrap();
    assert_eq!(fixture.costs(), (0, 0), "another session has read the change");
    fixture.recover();
    assert_eq!(fixture.check(0).await, (4, 3));
}

#[tokio::test]
async fn list_from_before_the_horizon_is_read_again() {
    let fixture = Fixture::new(3, usize::MAX);
    fixture.check(0).await;
    fixture.change(0, Change::Expunge(uids(1, 1)));
    let row = MailboxInfo { horizon: fixture.row(0).highest_modseq, ..fixture.row(0) };
    let (list, _) = fixture.lists.open(&fixture.client, fixture.place, row).await.unwrap();
    assert_eq!((list.uids().len(), fixture.costs()), (2, (1, 1)));
}

#[tokio::test]
async fn changes_that_a_recovery_lost_leave_the_list() {
    let lost = Fixture::new(3, usize::MAX);
    lost.change(0, Change::Expunge(uids(1, 1)));
    lost.check(0).await;
    let survivor = Fixture { lists: lost.lists, ..Fixture::new(3, 0) };
    survivor.change(0, Change::Expunge(uids(2, 2)));
    survivor.recover();
    assert_eq!(survivor.check(0).await, (2, 1));
}

#[tokio::test]
async fn concurrent_sessions_read_once_and_share_the_list() {
    let fixture = Fixture::new(3 * PAGE_ROWS, usize::MAX);
    for pages in [3, 0] {
        let lists = futures::future::try_join_all((0..50).map(|_| fixture.open(0))).await.unwrap();
        assert!(lists.iter().all(|list| list.uids().is_shared_with(lists[0].uids())));
        assert_eq!(fixture.costs().1, pages);
        fixture.change(0, Change::Append(1, SystemFlags::NONE));
    }
}

#[tokio::test]
async fn least_recently_used_list_is_dropped() {
    let fixture = Fixture::new(3, 2 * size_bytes(3));
    for (mailbox, pages) in [(0, 1), (1, 1), (0, 0), (2, 1), (0, 0), (1, 1)] {
        assert_eq!(fixture.check(mailbox).await.1, pages, "mailbox {mailbox}");
    }
    fixture.change(2, Change::Append(4 * PAGE_ROWS, SystemFlags::NONE));
    for (mailbox, pages) in [(2, 5), (2, 5), (0, 0), (1, 0)] {
        assert_eq!(fixture.check(mailbox).await.1, pages, "a list above the limit displaces none");
    }
}
