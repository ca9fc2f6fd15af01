//! Queries and changes of a session's account, with refusals as IMAP responses.

use securanet_gateway::{
    login::Login,
    model::{
        AccountId, MailboxId, MailboxName, ModSeq, StoreError, TenantId,
        account::{
            AccountAnswer, AccountCommand, AccountQuery, AccountRefusal, AccountReply, Changes, MailboxInfo, Message,
            MessageState, PageQuery, QuotaUsage, UidSet,
        },
        level::Level,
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

    async fn query(&self, query: AccountQuery) -> Result<AccountAnswer, CommandError> {
        match self.store.query_account(self.login.place, query).await? {
            AccountAnswer::Refused(refusal) => Err(refusal.into()),
            answer => Ok(answer),
        }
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
        match self.query(AccountQuery::Mailboxes).await? {
            AccountAnswer::Mailboxes(mailboxes) => Ok(mailboxes),
            _ => Err(unexpected_reply()),
        }
    }

    /// Subscribed names without a mailbox, sorted.
    pub(crate) async fn dangling_subscriptions(&self) -> Result<Vec<MailboxName>, CommandError> {
        match self.query(AccountQuery::DanglingSubscriptions).await? {
            AccountAnswer::Names(names) => Ok(names),
            _ => Err(unexpected_reply()),
        }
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
        match self.query(AccountQuery::MailboxByName(name.clone())).await? {
            AccountAnswer::Mailbox(mailbox) => Ok(mailbox.map(|mailbox| *mailbox)),
            _ => Err(unexpected_reply()),
        }
    }

    /// The mailbox that a session has selected.
    pub(crate) async fn open_mailbox(&self, mailbox: MailboxId) -> Result<MailboxInfo, CommandError> {
        match self.query(AccountQuery::MailboxById(mailbox)).await? {
            AccountAnswer::Mailbox(Some(mailbox)) => Ok(*mailbox),
            AccountAnswer::Mailbox(None) => Err(AccountRefusal::NoMailbox.into()),
            _ => Err(unexpected_reply()),
        }
    }

    /// Changes in a mailbox after a mod-sequence; `None` if they do not fit into one response.
    pub(super) async fn changes(&self, mailbox: MailboxId, since: ModSeq) -> Result<Option<Changes>, CommandError> {
        Ok(self.store.changes(self.login.place, mailbox, since).await?)
    }

    /// Flags of messages, ascending, as many as fit into one response. Empty only if there are none.
    pub(crate) async fn states(&self, mailbox: MailboxId, uids: UidSet) -> Result<Vec<MessageState>, CommandError> {
        match self.query(AccountQuery::Page(PageQuery::States { mailbox, uids })).await? {
            AccountAnswer::States(states) => Ok(states),
            _ => Err(unexpected_reply()),
        }
    }

    /// Messages, ascending, as many as fit into one response. Empty only if there are none.
    pub(crate) async fn messages(
        &self,
        mailbox: MailboxId,
        uids: UidSet,
        with_summary: bool,
    ) -> Result<Vec<Message>, CommandError> {
        match self.query(AccountQuery::Page(PageQuery::Messages { mailbox, uids, with_summary })).await? {
            AccountAnswer::Messages(messages) => Ok(messages),
            _ => Err(unexpected_reply()),
        }
    }

    /// Usage and quota of the account.
    pub(crate) async fn quota(&self) -> Result<QuotaUsage, CommandError> {
        match self.query(AccountQuery::Quota).await? {
            AccountAnswer::Quota(usage) => Ok(usage),
            _ => Err(unexpected_reply()),
        }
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
