//! The test store with one account, a clock that stands still, and injected faults.

use std::{
    ops::Deref,
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;
use securanet_gateway::{
    login::make_verifiers,
    model::{
        Answer, Command, MailboxId, MailboxName, Query, Reply, StoreError, Uid, UnixMillis,
        account::{AccountAnswer, AccountCommand, AccountQuery, AccountRefusal, AccountReply},
        content::{NewMessage, Sealed},
        delivery::{Deliver, DeliverReply, DeliverTo, Delivered, QuotaRule},
        directory::{Account, AccountStatus, Quota, Verifiers},
        limits, record,
    },
    store::client::AccountLocation,
};
use securanet_test_store::{Call, Setup, TestStore};

use super::mime;

/// When the account is created. Its mailboxes get the UIDVALIDITY 1000 (INBOX), 1001 (Archive) and so on to 1005 (Trash).
const CREATED: UnixMillis = UnixMillis::new(1_000_000);
/// The internal date of delivered messages.
const RECEIVED: UnixMillis = UnixMillis::new(1_700_000_000_000);
/// The time of everything after the creation.
const NOW: UnixMillis = UnixMillis::new(1_700_000_100_000);

static SESAME: LazyLock<Verifiers> = LazyLock::new(|| make_verifiers("sesame", true).unwrap());

/// The prefix of delivered messages.
pub(crate) const PREFIX: &str = "Return-Path: <bob@example.net>\r\n";

/// Injected faults.
#[derive(Clone, Default)]
pub(crate) struct Faults {
    /// Result of `accepting`.
    pub(crate) intake: Option<StoreError>,
    /// Result of every change.
    pub(crate) commits: Option<StoreError>,
    /// Reading a message fails after this many bytes.
    pub(crate) reads_end: Option<u64>,
    /// Reading a message never ends.
    pub(crate) reads_hang: bool,
}

impl Faults {
    fn failure(&self, call: Call<'_>) -> Option<StoreError> {
        match call {
            Call::Accepting => self.intake.clone(),
            Call::Execute(_) => self.commits.clone(),
            Call::Read(range) if self.reads_end.is_some_and(|end| range.start >= end) => {
                Some(StoreError::Damaged("as ordered".to_owned()))
            }
            _ => None,
        }
    }
}

/// The account `ann@example.org` with id 7 and the password `sesame`.
pub(crate) struct Memory {
    store: Arc<TestStore>,
    account: Account,
    pub(crate) faults: Arc<Mutex<Faults>>,
}

impl Deref for Memory {
    type Target = Arc<TestStore>;

    fn deref(&self) -> &Self::Target {
        &self.store
    }
}

impl Memory {
    pub(crate) fn new() -> Arc<Self> {
        let time = Arc::new(Mutex::new(CREATED));
        let own = time.clone();
        let store = TestStore::with(Setup {
            clock: Some(Arc::new(move || *own.lock())),
            summarise: |text| Sealed::plain(1, record::encode(&mime::summary(text))),
            // Ranges are always read in pieces.
            read_size_bytes_max: 1000,
            ..Setup::default()
        });
        store.create_domain("example.org");
        let account = store.create_account_with_id(7, "ann@example.org", Some(SESAME.clone()));
        *time.lock() = NOW;
        let faults = Arc::<Mutex<Faults>>::default();
        let own = faults.clone();
        store.fail(move |call| own.lock().failure(call));
        let own = faults.clone();
        store.delay(move |call| match call {
            Call::Read(_) if own.lock().reads_hang => Some(Box::pin(std::future::pending())),
            _ => None,
        });
        Arc::new(Self { store: Arc::new(store), account, faults })
    }

    /// Delivers a message into INBOX, as SMTP would.
    pub(crate) fn deliver(&self, text: &str) -> Uid {
        let to = DeliverTo {
            account: self.place().account,
            folder: None,
            prefix: Sealed::plain(1, PREFIX.into()),
            prefix_size_bytes: PREFIX.len() as u64,
            duplicate_key: None,
        };
        let message = NewMessage { internal_date: Some(RECEIVED), ..self.message(text.as_bytes()) };
        let deliver = Deliver { key: None, message, to: vec![to], quota: QuotaRule::Admitted };
        let reply = self.apply(self.account.group, vec![Command::Deliver(deliver)]).remove(0);
        let Reply::Deliver(DeliverReply::Outcomes(outcomes)) = &reply else { panic!("{reply:?}") };
        let [Delivered::Stored { uid, .. }] = outcomes[..] else { panic!("{reply:?}") };
        uid
    }

    /// Delivers some messages.
    pub(crate) fn fill(&self, count: usize) {
        for at in 0..count {
            self.deliver(&format!("Subject: {at}\r\n\r\nx\r\n"));
        }
    }

    /// Changes the account as another session would.
    pub(crate) fn change(&self, command: AccountCommand) -> AccountReply {
        self.change_account(self.place(), command)
    }

    pub(crate) fn set_quota(&self, quota: Quota) {
        self.change(AccountCommand::SetQuota(quota));
    }

    pub(crate) fn suspend(&self) {
        self.set_status(&self.account, AccountStatus::Suspended);
    }

    /// Refuses requests that move or expunge more messages.
    pub(crate) fn limit_requests(&self, messages_max: usize) {
        let store = Arc::downgrade(&self.store);
        self.script_replies(move |group, command| {
            let Command::Account(
                account,
                AccountCommand::Move { mailbox, uids, .. } | AccountCommand::Expunge { mailbox, uids, .. },
            ) = command
            else {
                return None;
            };
            let query = AccountQuery::States { mailbox: *mailbox, uids: uids.clone(), rows_max: u32::MAX };
            let named = store.upgrade()?.answer(group, &Query::Account(*account, query));
            let Answer::Account(AccountAnswer::States(named)) = named else { panic!("{named:?}") };
            let too_many = AccountRefusal::TooMany(limits::MESSAGES_PER_REQUEST_MAX);
            (named.len() > messages_max).then_some(Reply::Account(AccountReply::Refused(too_many)))
        });
    }

    /// Number of commands that sessions have sent.
    pub(crate) fn commits(&self) -> usize {
        self.commands().len()
    }

    /// Limits the number of rows in a page, as the engine does when rows are large.
    pub(crate) fn set_page_rows(&self, rows: usize) {
        self.edit_answers(move |queried, answer| {
            let Answer::Account(answer) = answer else { return };
            match answer {
                _ if !is_page(&queried.query) => {}
                AccountAnswer::States(states) => states.truncate(rows),
                AccountAnswer::Messages(messages) => messages.truncate(rows),
                AccountAnswer::Changes(changes) if changes.messages.len() > rows => {
                    *answer = AccountAnswer::Refused(AccountRefusal::TooMany(rows as u64));
                }
                _ => {}
            }
        });
    }

    /// Number of page queries.
    pub(crate) fn pages(&self) -> u64 {
        self.count_queries(|queried| is_page(&queried.query))
    }

    pub(crate) fn mailbox(&self, name: &str) -> MailboxId {
        let query = AccountQuery::MailboxByName(MailboxName::parse(name).unwrap());
        match self.answer(self.account.group, &Query::Account(self.place().account, query)) {
            Answer::Account(AccountAnswer::Mailbox(Some(mailbox))) => mailbox.id,
            other => panic!("{other:?}"),
        }
    }

    fn place(&self) -> AccountLocation {
        AccountLocation::of(&self.account)
    }
}

fn is_page(query: &Query) -> bool {
    matches!(query, Query::Account(_, AccountQuery::Page(_)))
}
