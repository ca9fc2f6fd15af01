//! The test store with one account and its INBOX, and a gate that holds commits back.

use std::{
    ops::Deref,
    sync::{Arc, LazyLock},
};

use securanet_gateway::{
    clock,
    login::make_verifiers,
    model::{
        Answer, Command, Flags, MailboxId, MailboxName, Query, Uid,
        account::{AccountAnswer, AccountCommand, AccountQuery, AppendMessage, UidSet},
        directory::{Account, AccountStatus, Verifiers},
        limits::MESSAGES_PER_STEP,
    },
    store::client::AccountLocation,
};
use securanet_test_store::{Call, Setup, TestStore, paused_clock};
use tokio::sync::Semaphore;

static SESAME: LazyLock<Verifiers> = LazyLock::new(|| make_verifiers("sesame", false).unwrap());

/// The account `ann@example.org` with id 0x1f and the password `sesame`.
pub(crate) struct Maildrop {
    store: Arc<TestStore>,
    account: Account,
}

impl Deref for Maildrop {
    type Target = Arc<TestStore>;

    fn deref(&self) -> &Self::Target {
        &self.store
    }
}

impl Maildrop {
    /// With these messages (UID, email id, content), by ascending UID.
    pub(crate) fn new(messages: &[(u32, u64, &[u8])]) -> Self {
        let maildrop = Self::empty();
        // The engine assigns both numbers in sequence. So all emails are created in Trash, where the UID equals the
        // email id, and each is copied to INBOX until it has its UID.
        let emails = messages.iter().map(|(_, email, _)| *email).max().unwrap_or(0);
        let content_of = |wanted| messages.iter().find(|(_, email, _)| *email == wanted).map(|(.., content)| *content);
        let contents: Vec<_> = (1..=emails).map(|email| content_of(email).unwrap_or(b"unused")).collect();
        maildrop.append("Trash", &contents);
        let trash = maildrop.mailbox("Trash");
        let inbox = maildrop.mailbox("INBOX");
        let mut last = 0;
        for &(uid, email, _) in messages {
            for next in last + 1..=uid {
                let uids = UidSet::from_uids([Uid::new(u32::try_from(email).unwrap())]);
                maildrop.change(AccountCommand::Copy { mailbox: trash, uids, to: inbox });
                if next < uid {
                    maildrop.expunge(next);
                }
            }
            last = uid;
        }
        maildrop.change(AccountCommand::Expunge { mailbox: trash, uids: UidSet::all(), deleted_only: false });
        maildrop
    }

    /// With so many equal messages, whose UIDs and email ids count from 1.
    pub(crate) fn filled(count: usize, content: &[u8]) -> Self {
        let maildrop = Self::empty();
        maildrop.append("INBOX", &vec![content; count]);
        maildrop
    }

    fn empty() -> Self {
        let group_clock = paused_clock(clock::now());
        let store = TestStore::with(Setup { clock: Some(group_clock.clone()), ..Setup::default() });
        // A session computes the end of its lock by the wall clock, which tests cannot advance.
        store.edit_commands(move |command| {
            if let Command::Account(_, AccountCommand::LockMaildrop { until, .. }) = command {
                *until = group_clock().plus_millis(until.millis_since(clock::now()));
            }
        });
        store.create_domain("example.org");
        let account = store.create_account_with_id(0x1f, "ann@example.org", Some(SESAME.clone()));
        Self { store: Arc::new(store), account }
    }

    pub(crate) fn uids(&self) -> Vec<u32> {
        match self.ask(AccountQuery::States { mailbox: self.mailbox("INBOX"), uids: UidSet::all(), rows_max: 1000 }) {
            AccountAnswer::States(states) => states.iter().map(|state| state.uid.get()).collect(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn is_locked(&self) -> bool {
        match self.ask(AccountQuery::MaildropLock { now: self.now() }) {
            AccountAnswer::MaildropLock(holder) => holder.is_some(),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn suspend(&self) {
        self.set_status(&self.account, AccountStatus::Suspended);
    }

    pub(crate) fn move_account(&self) {
        self.announce_move(self.account.id);
    }

    /// Removes a message from INBOX, as an IMAP session would.
    pub(crate) fn expunge(&self, uid: u32) {
        let uids = UidSet::from_uids([Uid::new(uid)]);
        self.change(AccountCommand::Expunge { mailbox: self.mailbox("INBOX"), uids, deleted_only: false });
    }

    /// From now on each commit waits for a permit of the returned gate.
    pub(crate) fn hold_commits(&self) -> Arc<Semaphore> {
        let gate = Arc::new(Semaphore::new(0));
        let own = gate.clone();
        self.delay(move |call| {
            let Call::Execute(_) = call else { return None };
            let gate = own.clone();
            Some(Box::pin(async move { gate.acquire().await.unwrap().forget() }))
        });
        gate
    }

    fn append(&self, mailbox: &str, contents: &[&[u8]]) {
        let message = |content: &&[u8]| AppendMessage { message: self.message(content), flags: Flags::default() };
        for step in contents.chunks(MESSAGES_PER_STEP as usize) {
            let messages = step.iter().map(message).collect();
            self.change(AccountCommand::Append { mailbox: self.mailbox(mailbox), messages });
        }
    }

    fn mailbox(&self, name: &str) -> MailboxId {
        match self.ask(AccountQuery::MailboxByName(MailboxName::parse(name).unwrap())) {
            AccountAnswer::Mailbox(Some(mailbox)) => mailbox.id,
            other => panic!("{other:?}"),
        }
    }

    fn change(&self, command: AccountCommand) {
        self.change_account(AccountLocation::of(&self.account), command);
    }

    fn ask(&self, query: AccountQuery) -> AccountAnswer {
        let place = AccountLocation::of(&self.account);
        match self.answer(place.group, &Query::Account(place.account, query)) {
            Answer::Account(answer) => answer,
            other => panic!("{other:?}"),
        }
    }
}
