//! Splits changes of many messages into steps, each a log entry small enough not to delay other clients.
//!
//! A store refuses a request that would change too many messages at once. Operations that need not be atomic (MOVE,
//! STORE, EXPUNGE, deleting a mailbox or an account) are split into several requests here. Each step is complete in
//! itself: if a gateway stops between two of them, some messages are changed and others are not, and repeating the
//! command does the rest.

use securanet_model::{
    MailboxId, MailboxName, StoreError,
    account::{AccountCommand, AccountRefusal, AccountReply, UidSet},
    directory::{Account, AccountStatus, DirectoryCommand},
    limits::{self, MESSAGES_PER_REQUEST_MAX},
    queries,
};

use crate::store::client::{AccountLocation, StoreClient};

/// Messages per step.
pub const MESSAGES_PER_STEP: usize = limits::MESSAGES_PER_STEP as usize;

/// The remaining messages of a change.
#[derive(Clone, Debug)]
pub struct Steps {
    /// In reverse order.
    left: Vec<UidSet>,
}

impl Steps {
    /// One step for each set, in order.
    #[must_use]
    pub fn new(mut sets: Vec<UidSet>) -> Self {
        sets.reverse();
        Self { left: sets }
    }

    /// Splits a step into halves, if it has more than one message.
    fn divide(&mut self, uids: &UidSet) -> bool {
        let halves = uids.pieces(uids.count().div_ceil(2));
        let divided = halves.len() > 1;
        if divided {
            self.left.extend(halves.into_iter().rev());
        }
        divided
    }
}

/// Whether a store refused a request because it changes too many messages at once.
#[must_use]
pub fn is_too_large(reply: &AccountReply) -> bool {
    *reply == AccountReply::Refused(AccountRefusal::TooMany(MESSAGES_PER_REQUEST_MAX))
}

impl StoreClient {
    /// Executes the next step; `None` after the last one. A refusal is returned as a reply, and the caller must stop.
    ///
    /// # Errors
    /// [`StoreError`]: the result of this step is unknown.
    pub async fn step(
        &self,
        place: AccountLocation,
        steps: &mut Steps,
        command: impl Fn(UidSet) -> AccountCommand + Send + Sync,
    ) -> Result<Option<AccountReply>, StoreError> {
        while let Some(uids) = steps.left.pop() {
            let reply = self.account(place, command(uids.clone())).await?;
            if !(is_too_large(&reply) && steps.divide(&uids)) {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }

    /// Deletes a mailbox of any size. A large one is emptied first.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn delete_mailbox(&self, place: AccountLocation, name: &MailboxName) -> Result<AccountReply, StoreError> {
        loop {
            let reply = self.account(place, AccountCommand::DeleteMailbox { name: name.clone() }).await?;
            if !is_too_large(&reply) {
                return Ok(reply);
            }
            if let Ok(Some(mailbox)) = self.read_account(place, queries::mailbox_by_name(name.clone())).await? {
                self.empty_mailbox(place, mailbox.id).await?;
            }
        }
    }

    /// Renames a mailbox and its children. The messages of a large INBOX, which move into a new mailbox, are moved in
    /// steps.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn rename_mailbox(
        &self,
        place: AccountLocation,
        from: &MailboxName,
        to: &MailboxName,
    ) -> Result<AccountReply, StoreError> {
        let rename = AccountCommand::RenameMailbox { from: from.clone(), to: to.clone() };
        let reply = self.account(place, rename).await?;
        if !is_too_large(&reply) || !from.is_inbox() {
            return Ok(reply);
        }
        let create = AccountCommand::CreateMailbox { name: to.clone(), special_use: None };
        let to = match self.account(place, create).await? {
            AccountReply::Created(mailbox) => mailbox,
            refused => return Ok(refused),
        };
        let Ok(Some(inbox)) = self.read_account(place, queries::mailbox_by_name(from.clone())).await? else {
            return Ok(AccountReply::Refused(AccountRefusal::NoMailbox));
        };
        let moved =
            self.each_page(place, inbox.id, |uids| AccountCommand::Move { mailbox: inbox.id, uids, to }).await?;
        Ok(moved.unwrap_or(AccountReply::Done))
    }

    /// Removes an account of any size: large mailboxes are emptied first.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn remove_account(&self, place: AccountLocation) -> Result<AccountReply, StoreError> {
        loop {
            let reply = self.account(place, AccountCommand::Remove).await?;
            if !is_too_large(&reply) {
                return Ok(reply);
            }
            let Ok(mailboxes) = self.read_account(place, queries::mailboxes()).await? else {
                continue;
            };
            for mailbox in mailboxes.iter().filter(|mailbox| mailbox.messages > 0) {
                self.empty_mailbox(place, mailbox.id).await?;
            }
        }
    }

    /// Suspends an account, removes its mail and deletes it from the directory. Repeat it after an interruption.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal of the shard is a reply, not an error.
    pub async fn delete_account(&self, account: &Account) -> Result<AccountReply, StoreError> {
        let status = Some(AccountStatus::Suspended);
        // The directory refuses only if the account is gone already.
        self.directory(DirectoryCommand::UpdateAccount {
            account: account.id,
            display_name: None,
            status,
            quota: None,
        })
        .await?;
        if self.restrictions(account).await?.suspicion.is_some() {
            // A later account with this address must be able to forward mail.
            crate::protection::measures::hold_new_mail(self, account, false).await?;
        }
        match self.remove_account(AccountLocation::of(account)).await? {
            AccountReply::Refused(refusal) if refusal != AccountRefusal::NoAccount => {
                return Ok(AccountReply::Refused(refusal));
            }
            _ => self.directory(DirectoryCommand::DeleteAccount { account: account.id }).await?,
        };
        Ok(AccountReply::Done)
    }

    async fn empty_mailbox(&self, place: AccountLocation, mailbox: MailboxId) -> Result<(), StoreError> {
        let expunge = |uids| AccountCommand::Expunge { mailbox, uids, deleted_only: false };
        // A mailbox that was deleted meanwhile counts as empty.
        self.each_page(place, mailbox, expunge).await.map(drop)
    }

    /// Executes a command for all messages of a mailbox, in steps; returns a refusal that ended it early.
    async fn each_page(
        &self,
        place: AccountLocation,
        mailbox: MailboxId,
        command: impl Fn(UidSet) -> AccountCommand + Send + Sync,
    ) -> Result<Option<AccountReply>, StoreError> {
        let mut rest = UidSet::all();
        loop {
            let query = queries::states(mailbox, rest, limits::MESSAGES_PER_STEP);
            let states = match self.read_account(place, query).await? {
                Ok(states) => states,
                Err(refusal) => return Ok(Some(AccountReply::Refused(refusal))),
            };
            let (Some(first), Some(last)) = (states.first(), states.last()) else { return Ok(None) };
            let mut steps = Steps::new(vec![UidSet::from_ranges([(first.uid, last.uid)])]);
            while let Some(reply) = self.step(place, &mut steps, &command).await? {
                if matches!(reply, AccountReply::Refused(_)) {
                    return Ok(Some(reply));
                }
            }
            rest = UidSet::from_ranges([(last.uid.next(), securanet_model::Uid::new(u32::MAX))]);
        }
    }
}
