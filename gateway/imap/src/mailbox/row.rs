//! Rows of messages with the data that FETCH and SEARCH need, read page by page without opening the messages.

use securanet_gateway::{
    model::{
        Flags, MailboxId, ModSeq, ThreadId, UnixMillis,
        account::{Message, MessageState, UidSet},
        record::{self, RecordError},
        summary::{Envelope, Summary},
    },
    store::message_list::{Entry, MessageList, MessageLists, Version},
};

use super::{Account, Selection, View};
use crate::response::{Code, CommandError, Tagged};

/// Messages per query; the store determines how many of them it returns at once.
const MESSAGES_PER_QUESTION: usize = 5000;

/// Data that is needed of a row; each level includes the previous ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Need {
    /// Flags, UID, mod-sequence, email id.
    State,
    /// Also sizes, dates and thread.
    Message,
    /// Also the envelope.
    Envelope,
    /// Also structure and preview.
    Summary,
}

/// A message.
pub(crate) struct Row {
    pub(crate) state: MessageState,
    /// Absent when only the state was needed.
    pub(crate) detail: Option<Detail>,
}

/// Immutable data of a message.
pub(crate) struct Detail {
    pub(crate) thread: ThreadId,
    pub(crate) size_bytes: u64,
    pub(crate) prefix_size_bytes: u64,
    pub(crate) internal_date: UnixMillis,
    pub(crate) saved_date: UnixMillis,
    /// Absent when it was not needed.
    pub(crate) summary: Option<SummaryRecord>,
}

/// An encoded summary. It is decoded for one message at a time, because a decoded structure takes ten times as much
/// memory.
pub(crate) struct SummaryRecord(Vec<u8>);

impl SummaryRecord {
    /// Decodes the whole summary.
    pub(crate) fn open(&self) -> Result<Summary, CommandError> {
        record::decode(&self.0).map_err(|error| damaged(&error))
    }

    /// Decodes only the envelope, which comes first in the record.
    pub(crate) fn envelope(&self) -> Result<Envelope<&[u8]>, CommandError> {
        record::decode(&self.0).map_err(|error| damaged(&error))
    }
}

fn damaged(error: &RecordError) -> CommandError {
    tracing::error!(%error, "message summary corrupted: run `securanet scrub`");
    Tagged::no("Stored data is corrupted, see the server log").code(Code::CORRUPTION).into()
}

/// Reads the rows of some messages.
pub(crate) struct Rows {
    mailbox: MailboxId,
    need: Need,
    /// Rest of the current query.
    current: UidSet,
    next: std::vec::IntoIter<UidSet>,
    /// The source of the rows, instead of the store.
    list: Option<MessageList>,
}

impl Rows {
    pub(crate) fn new(view: &View, selection: &Selection, need: Need) -> Self {
        let questions = selection.pages(view.uids(), MESSAGES_PER_QUESTION);
        Self { mailbox: view.mailbox, need, current: UidSet::default(), next: questions.into_iter(), list: None }
    }

    /// Takes the rows from the cached message list if it is current. They then have no keywords and no mod-sequence.
    pub(crate) async fn use_cached_list(
        &mut self,
        lists: &MessageLists,
        account: &Account,
    ) -> Result<(), CommandError> {
        let version = Version::of(&account.open_mailbox(self.mailbox).await?);
        self.list = lists.at(account.login.place.account, self.mailbox, version);
        Ok(())
    }

    /// The next rows, ascending by UID: at least one, and at most one response of the store. `None` at the end.
    pub(crate) async fn next(&mut self, account: &Account) -> Result<Option<Vec<Row>>, CommandError> {
        loop {
            if self.current.is_empty() {
                let Some(question) = self.next.next() else { return Ok(None) };
                self.current = question;
            }
            let rows = match &self.list {
                Some(list) => list.entries().among(&self.current).map(listed_row).collect(),
                None => read(account, self.mailbox, self.current.clone(), self.need).await?,
            };
            let Some(last) = rows.last() else {
                self.current = UidSet::default();
                continue;
            };
            self.current = self.current.above(last.state.uid);
            return Ok(Some(rows));
        }
    }
}

async fn read(account: &Account, mailbox: MailboxId, uids: UidSet, need: Need) -> Result<Vec<Row>, CommandError> {
    if need == Need::State {
        let states = account.states(mailbox, uids).await?;
        return Ok(states.into_iter().map(|state| Row { state, detail: None }).collect());
    }
    let messages = account.messages(mailbox, uids, need >= Need::Envelope).await?;
    Ok(messages.into_iter().map(row).collect())
}

fn listed_row(Entry { uid, email, flags }: Entry) -> Row {
    Row { state: MessageState { uid, modseq: ModSeq::ZERO, flags: Flags::new(flags, []), email }, detail: None }
}

fn row(message: Message) -> Row {
    let detail = Detail {
        thread: message.thread,
        size_bytes: message.size_bytes,
        prefix_size_bytes: message.prefix_size_bytes,
        internal_date: message.internal_date,
        saved_date: message.saved_date,
        summary: message.summary.map(|sealed| SummaryRecord(sealed.bytes)),
    };
    Row { state: message.state, detail: Some(detail) }
}
