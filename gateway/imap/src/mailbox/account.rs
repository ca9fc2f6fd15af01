//! Queries and changes of a session's account, with refusals as IMAP responses.

use securanet_gateway::{
    login::Login,
    model::{
        AccountId, MailboxId, MailboxName, ModSeq, StoreError, TenantId,
        account::{
            AccountCommand, AccountQuery, AccountRefusal, AccountReply, Changes, MailboxInfo, Message, MessageState,
            QuotaUsage, UidSet,
        },
        level::Level,
        queries::{self, TypedQuery},
    },
    store::{client::StoreClient, message_list::OpenError, steps::Steps},
};

use crate::response::CommandError;

/// The account of a session.
#[derive(Clone)]
pub(crate) struct Account {
    pub(crate) store: StoreClient,
    pub(crate) login: Login,
}

impl Account {
    pub(crate) fn id(&self) -> AccountId {
        self.login.account.id
    }

    pub(crate) fn tenant(&self) -> TenantId {
        self.login.account.tenant
    }

    /// Whether the account's group has reached a level, so that the commands of this level may be used.
    pub(crate) fn has_level(&self, level: Level) -> bool {
        self.store.store().level(self.login.place.group) >= level
    }

    /// Reads from the account; returns refusals as errors.
    async fn read<T>(&self, query: TypedQuery<AccountQuery, Result<T, AccountRefusal>>) -> Result<T, CommandError> {
        Ok(self.store.read_account(self.login.place, query).await??)
    }

    /// Changes the account; returns refusals as errors.
    pub(crate) async fn change(&self, command: AccountCommand) -> Result<AccountReply, CommandError> {
        accepted(self.store.account(self.login.place, command).await?)
    }

    /// Executes the next step of a change of many messages; `None` if all are done. Returns refusals as errors.
    pub(crate) async fn step(
        &self,
        steps: &mut Steps,
        command: impl Fn(UidSet) -> AccountCommand + Send + Sync,
    ) -> Result<Option<AccountReply>, CommandError> {
        self.store.step(self.login.place, steps, command).await?.map(accepted).transpose()
    }

    /// Deletes a mailbox of any size; returns refusals as errors.
    pub(crate) async fn delete_mailbox(&self, name: &MailboxName) -> Result<(), CommandError> {
        accepted(self.store.delete_mailbox(self.login.place, name).await?).map(drop)
    }

    /// Renames a mailbox, also an INBOX of any size; returns refusals as errors.
    pub(crate) async fn rename_mailbox(&self, from: &MailboxName, to: &MailboxName) -> Result<(), CommandError> {
        accepted(self.store.rename_mailbox(self.login.place, from, to).await?).map(drop)
    }

    /// All mailboxes, sorted by name.
    pub(crate) async fn mailboxes(&self) -> Result<Vec<MailboxInfo>, CommandError> {
        self.read(queries::mailboxes()).await
    }

    /// Subscribed names without a mailbox, sorted.
    pub(crate) async fn dangling_subscriptions(&self) -> Result<Vec<MailboxName>, CommandError> {
        self.read(queries::dangling_subscriptions()).await
    }

    /// One mailbox. `None` is reliable: if it is not found, the query is repeated on current data, because another
    /// session may have just created it.
    pub(crate) async fn mailbox(&self, name: &MailboxName) -> Result<Option<MailboxInfo>, CommandError> {
        match self.mailbox_as_seen(name).await? {
            None => {
                self.store.refresh();
                self.mailbox_as_seen(name).await
            }
            found => Ok(found),
        }
    }

    async fn mailbox_as_seen(&self, name: &MailboxName) -> Result<Option<MailboxInfo>, CommandError> {
        Ok(self.read(queries::mailbox_by_name(name.clone())).await?.map(|mailbox| *mailbox))
    }

    /// The mailbox that a session has selected.
    pub(crate) async fn open_mailbox(&self, mailbox: MailboxId) -> Result<MailboxInfo, CommandError> {
        Ok(*self.read(queries::mailbox_by_id(mailbox)).await?.ok_or(AccountRefusal::NoMailbox)?)
    }

    /// Changes in a mailbox after a mod-sequence; `None` if they do not fit into one response.
    pub(super) async fn changes(&self, mailbox: MailboxId, since: ModSeq) -> Result<Option<Changes>, CommandError> {
        Ok(self.store.changes(self.login.place, mailbox, since).await?)
    }

    /// Flags of messages, ascending, as many as fit into one response. Empty only if there are none.
    pub(crate) async fn states(&self, mailbox: MailboxId, uids: UidSet) -> Result<Vec<MessageState>, CommandError> {
        self.read(queries::page_of_states(mailbox, uids)).await
    }

    /// Messages, ascending, as many as fit into one response. Empty only if there are none.
    pub(crate) async fn messages(
        &self,
        mailbox: MailboxId,
        uids: UidSet,
        with_summary: bool,
    ) -> Result<Vec<Message>, CommandError> {
        self.read(queries::page_of_messages(mailbox, uids, with_summary)).await
    }

    /// Usage and quota of the account.
    pub(crate) async fn quota(&self) -> Result<QuotaUsage, CommandError> {
        self.read(queries::quota()).await
    }
}

impl From<OpenError> for CommandError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Refused(refusal) => refusal.into(),
            OpenError::Store(error) => error.into(),
        }
    }
}

fn accepted(reply: AccountReply) -> Result<AccountReply, CommandError> {
    if let AccountReply::Refused(refusal) = reply { Err(refusal.into()) } else { Ok(reply) }
}

/// The store sent a reply of another type than the query requires.
pub(crate) fn unexpected_reply() -> CommandError {
    StoreError::Internal("unexpected reply from the store".to_owned()).into()
}
