//! Queries about one account. A refusal is a value, not an error of the store.

use crate::{
    Answer, EmailId, MailboxId, MailboxName, ModSeq, RequestId, StoreError, Uid, UnixMillis,
    account::{
        AccountAnswer as A, AccountQuery as Q, AccountRefusal, Changes, MailboxInfo, Message, MessageContent,
        MessageState, PageQuery, QuotaUsage, UidSet,
    },
};

const fn wrap(query: Q) -> Q {
    query
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Account(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Q;

    /// [`AccountQuery::Mailboxes`](Q::Mailboxes).
    fn mailboxes() -> Result<Vec<MailboxInfo>, AccountRefusal> {
        Q::Mailboxes; A::Mailboxes(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::DanglingSubscriptions`](Q::DanglingSubscriptions).
    fn dangling_subscriptions() -> Result<Vec<MailboxName>, AccountRefusal> {
        Q::DanglingSubscriptions; A::Names(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::MailboxByName`](Q::MailboxByName).
    fn mailbox_by_name(name: MailboxName) -> Result<Option<Box<MailboxInfo>>, AccountRefusal> {
        Q::MailboxByName(name); A::Mailbox(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::MailboxById`](Q::MailboxById).
    fn mailbox_by_id(id: MailboxId) -> Result<Option<Box<MailboxInfo>>, AccountRefusal> {
        Q::MailboxById(id); A::Mailbox(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::States`](Q::States).
    fn states(mailbox: MailboxId, uids: UidSet, rows_max: u32) -> Result<Vec<MessageState>, AccountRefusal> {
        Q::States { mailbox, uids, rows_max }; A::States(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::Messages`](Q::Messages).
    fn messages(
        mailbox: MailboxId, uids: UidSet, with_summary: bool, rows_max: u32,
    ) -> Result<Vec<Message>, AccountRefusal> {
        Q::Messages { mailbox, uids, with_summary, rows_max };
        A::Messages(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::Quota`](Q::Quota).
    fn quota() -> Result<QuotaUsage, AccountRefusal> {
        Q::Quota; A::Quota(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::Instances`](Q::Instances).
    fn instances(email: EmailId) -> Result<Vec<(MailboxId, Uid)>, AccountRefusal> {
        Q::Instances(email); A::Instances(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::Content`](Q::Content).
    fn content(email: EmailId) -> Result<Option<Box<MessageContent>>, AccountRefusal> {
        Q::Content(email); A::Content(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`AccountQuery::MaildropLock`](Q::MaildropLock).
    fn maildrop_lock(now: UnixMillis) -> Result<Option<RequestId>, AccountRefusal> {
        Q::MaildropLock { now }; A::MaildropLock(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`PageQuery::States`].
    fn page_of_states(mailbox: MailboxId, uids: UidSet) -> Result<Vec<MessageState>, AccountRefusal> {
        Q::Page(PageQuery::States { mailbox, uids }); A::States(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`PageQuery::Messages`].
    fn page_of_messages(mailbox: MailboxId, uids: UidSet, with_summary: bool) -> Result<Vec<Message>, AccountRefusal> {
        Q::Page(PageQuery::Messages { mailbox, uids, with_summary });
        A::Messages(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`PageQuery::Changes`].
    fn page_of_changes(mailbox: MailboxId, since: ModSeq) -> Result<Changes, AccountRefusal> {
        Q::Page(PageQuery::Changes { mailbox, since });
        A::Changes(value) => Ok(*value), A::Refused(refusal) => Err(refusal)
    }
}
