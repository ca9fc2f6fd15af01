//! Typed client for a [`Store`]: selects the group, creates the request ID and the deadline, retries, and checks the
//! type of the reply.

mod layout;
mod typed;

use std::{sync::Arc, time::Duration};

use securanet_model::{
    Answer, Command, Execute, Freshness, GroupId, Query, Reply, RequestId, StoreError,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, AccountReply},
    delivery::{QueueCommand, QueueReply},
    directory::{Account, DirectoryAnswer, DirectoryCommand, DirectoryQuery, DirectoryReply},
    limits,
    queries::TypedQuery,
};

use self::layout::LayoutCache;
use crate::{
    clock,
    store::{Executed, Store, session_index::SessionIndex},
};

/// Pause between two attempts of a request.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A store client for protocol code. Cheap to clone.
#[derive(Clone)]
pub struct StoreClient {
    store: Arc<dyn Store>,
    /// The index that its session has seen.
    session_index: Option<Arc<SessionIndex>>,
    layout: Arc<LayoutCache>,
}

/// Location and identity of an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AccountLocation {
    /// Its shard.
    pub group: GroupId,
    /// Its id and epoch.
    pub account: AccountRef,
}

impl AccountLocation {
    /// The location of an account of the directory.
    #[must_use]
    pub const fn of(account: &Account) -> Self {
        Self { group: account.group, account: AccountRef { id: account.id, epoch: account.epoch } }
    }
}

impl StoreClient {
    /// Wraps a store.
    #[must_use]
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self { store, session_index: None, layout: Arc::default() }
    }

    /// A client for a session with one account. It reads its own writes and never goes back in time; any replica that
    /// is recent enough can answer, nearly always without asking another node.
    #[must_use]
    pub fn for_session(&self) -> Self {
        Self { store: self.store.clone(), session_index: Some(Arc::default()), layout: self.layout.clone() }
    }

    /// The next query about the session's account returns everything that was acknowledged before. Used when a mailbox
    /// is opened.
    pub fn refresh(&self) {
        if let Some(session_index) = &self.session_index {
            session_index.reset();
        }
    }

    /// The store itself, for content, watches and `accepting`.
    #[must_use]
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// Commits commands to one group. Retries with the same request ID until the commit timeout. A change of flags
    /// fails earlier when the group has lost its majority.
    ///
    /// # Errors
    /// [`StoreError`] of the last attempt.
    pub async fn execute(&self, group: GroupId, commands: Vec<Command>) -> Result<Executed, StoreError> {
        self.commit(&request(group, commands)).await
    }

    /// Like [`Self::execute`], for a [`request`] that the caller created.
    ///
    /// # Errors
    /// [`StoreError`] of the last attempt.
    pub async fn commit(&self, request: &Execute) -> Result<Executed, StoreError> {
        loop {
            match self.store.execute(request.clone()).await {
                Err(error) if error.is_account_moved() => return Err(error),
                Err(error @ StoreError::Unavailable(_)) if is_in_time(request) && !error.is_without_majority() => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                done => {
                    if let (Ok(executed), Some(session_index)) = (&done, &self.session_index) {
                        session_index.record_change(request.group, executed.index);
                    }
                    return done;
                }
            }
        }
    }

    pub(crate) async fn execute_one(&self, group: GroupId, command: Command) -> Result<(Reply, u64), StoreError> {
        let mut executed = self.execute(group, vec![command]).await?;
        match executed.replies.pop() {
            Some(Reply::Unknown) => Err(StoreError::Unavailable("the result of the commit is unknown".to_owned())),
            Some(reply) => Ok((reply, executed.index)),
            None => Err(unexpected("no reply")),
        }
    }

    /// Changes one account.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn account(&self, place: AccountLocation, command: AccountCommand) -> Result<AccountReply, StoreError> {
        match self.execute_one(place.group, Command::Account(place.account, command)).await? {
            (Reply::Account(reply), index) => {
                // A change includes everything that was acknowledged before it.
                if let Some(session_index) = &self.session_index {
                    session_index.record(place, index);
                }
                Ok(reply)
            }
            (other, _) => Err(unexpected(other)),
        }
    }

    /// Queries one account, and leaves the answer packed. [`Self::read_account`] returns its value.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_account(
        &self,
        place: AccountLocation,
        query: AccountQuery,
    ) -> Result<AccountAnswer, StoreError> {
        self.read_account(place, TypedQuery { query, unpack: account_answer }).await
    }

    /// Changes the directory.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn directory(&self, command: DirectoryCommand) -> Result<DirectoryReply, StoreError> {
        match self.execute_one(GroupId::DIRECTORY, Command::Directory(command)).await? {
            (Reply::Directory(reply), _) => Ok(reply),
            (other, _) => Err(unexpected(other)),
        }
    }

    /// Changes one group's part of the queue.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn queue(&self, group: GroupId, command: QueueCommand) -> Result<QueueReply, StoreError> {
        match self.execute_one(group, Command::Queue(command)).await? {
            (Reply::Queue(reply), _) => Ok(reply),
            (other, _) => Err(unexpected(other)),
        }
    }

    /// Queries the directory with strong consistency, and leaves the answer packed. [`Self::read`] returns its value.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_directory(&self, query: DirectoryQuery) -> Result<DirectoryAnswer, StoreError> {
        self.directory_as(query, Freshness::Now).await
    }

    pub(crate) async fn directory_as(
        &self,
        query: DirectoryQuery,
        freshness: Freshness,
    ) -> Result<DirectoryAnswer, StoreError> {
        match self.store.query(GroupId::DIRECTORY, Query::Directory(query), freshness).await?.answer {
            Answer::Directory(answer) => Ok(answer),
            other => Err(unexpected(other)),
        }
    }
}

pub(crate) fn account_answer(answer: Answer) -> Result<AccountAnswer, StoreError> {
    match answer {
        Answer::Account(answer) => Ok(answer),
        other => Err(unexpected(other)),
    }
}

/// Whether another attempt may still be committed. If the deadline is further away than at creation, the clock was
/// changed.
fn is_in_time(request: &Execute) -> bool {
    let left_millis = request.deadline.millis_since(clock::now());
    (1000..=limits::COMMIT_TIMEOUT_MILLIS).contains(&left_millis)
}

/// A request for one group, valid until the commit timeout.
#[must_use]
pub fn request(group: GroupId, commands: Vec<Command>) -> Execute {
    let deadline = clock::now().plus_millis(limits::COMMIT_TIMEOUT_MILLIS);
    Execute { group, request: request_id(), deadline, commands }
}

/// A fresh request id.
#[must_use]
pub fn request_id() -> RequestId {
    RequestId::new(uuid::Uuid::now_v7().into_bytes())
}

pub(crate) fn unexpected(what: impl std::fmt::Debug) -> StoreError {
    StoreError::Internal(format!("unexpected reply from store: {what:?}"))
}
