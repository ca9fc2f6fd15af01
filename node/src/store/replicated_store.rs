//! The [`Store`] interface over the Raft groups and the blob store of this process.
//!
//! Header fields for a recipient are sealed here before they are replicated, and message summaries are opened here. Sealing
//! compresses; it does not encrypt. Other data reaches the groups in clear text, also some that comes from messages:
//! subjects and senders of quarantined messages, header fields of outbound messages, and cards of contacts.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use securanet_blob::{
    BlobError, BlobStore, Owner,
    budget::Request,
    intake::{Intake, OWN_MESSAGES, Spool},
    reader::Reader,
    seal,
};
use securanet_gateway::{
    clock,
    listener::connection::Shutdown,
    model::{
        Answer, Command, EmailId, Execute, Freshness, GroupId, Query, Reply, SiteName, StoreError, TenantId,
        account::{AccountAnswer, AccountQuery, AccountRef, AccountRefusal, MessageContent},
        content::{HeaderChange, Ingested, Sealed},
        deleted::DeletedAnswer,
        delivery::DeliverTo,
        directory::{DirectoryCommand, DirectoryReply},
        level::Levels,
        limits::{COMMIT_TIMEOUT_MILLIS, PAGE_SIZE_BYTES_MAX},
        placement::Layout,
        queries::{self, TypedQuery},
        request::Topic,
    },
    store::{Answered, BoxFuture, Content, ContentSink, Executed, Store, client, origin::Origin},
};
use securanet_raft::Groups;
use tokio::sync::watch;

use super::{disk::DiskWatch, headings, transit};

/// The replicated store of this node.
pub(crate) struct ReplicatedStore {
    groups: Groups,
    intake: Arc<Intake>,
    blobs: Arc<BlobStore>,
    disk: Arc<DiskWatch>,
    shutdown: Shutdown,
    /// Its site; none for a single node.
    site: Option<SiteName>,
    layouts: watch::Receiver<Option<Arc<Layout>>>,
}

impl ReplicatedStore {
    /// Combines groups and blob store.
    pub(crate) fn new(
        groups: Groups,
        intake: Arc<Intake>,
        blobs: Arc<BlobStore>,
        disk: Arc<DiskWatch>,
        shutdown: Shutdown,
        site: Option<SiteName>,
    ) -> Self {
        Self { layouts: groups.layout(), groups, intake, blobs, disk, shutdown, site }
    }

    /// A layout that has this group. The local replica of the directory group may not know a new shard yet.
    pub(super) async fn layout_with(&self, group: GroupId) -> Result<Arc<Layout>, StoreError> {
        let has_group = |layout: &Arc<Layout>| group == GroupId::DIRECTORY || layout.shard(group).is_some();
        let known = self.layouts.borrow().clone();
        if let Some(layout) = known.filter(has_group) {
            return Ok(layout);
        }
        for freshness in [Freshness::Any, Freshness::Now] {
            let TypedQuery { query, unpack } = queries::layout(None);
            let (answer, _) = self.groups.query(GroupId::DIRECTORY, Query::Directory(query), freshness).await?;
            if let Some(layout) = unpack(answer)?.map(Arc::new).filter(has_group) {
                return Ok(layout);
            }
        }
        Err(StoreError::NoGroup(group))
    }

    /// Whether mail of the group may be written to this store's disk.
    pub(super) fn may_write(&self, layout: &Layout, group: GroupId) -> bool {
        let Some(site) = &self.site else { return true };
        group == GroupId::DIRECTORY || layout.placement_of(group).is_some_and(|placement| placement.allows(site))
    }

    /// Starts to receive a message of a client, or of this node.
    pub(super) async fn begin_for(
        &self,
        origin: Option<&Origin>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> Result<Box<dyn ContentSink>, StoreError> {
        self.begin(Owner::new(origin.map_or(OWN_MESSAGES, Origin::as_str)), tenant, trace, size_hint_bytes).await
    }

    /// Queries the content of a message. Content never changes, so the local replica suffices. Only if it has none, it may lag,
    /// and the query is repeated with a current state.
    async fn find<T>(
        &self,
        group: GroupId,
        query: Query,
        unpack: impl Fn(Answer) -> Result<Option<T>, StoreError>,
    ) -> Result<T, StoreError> {
        if !self.groups.serves(group) {
            self.layout_with(group).await?;
            // The store that has forwarded this tries the next one.
            return Err(StoreError::NotLeader { leader: None });
        }
        for freshness in [Freshness::Any, Freshness::Now] {
            let (answer, _) = self.groups.query(group, query.clone(), freshness).await?;
            // The answer of a group that is not the account's has no content either.
            if answer != Answer::WrongGroup
                && let Some(content) = unpack(answer)?
            {
                return Ok(content);
            }
        }
        Err(StoreError::NotFound)
    }

    /// Starts to receive a message once there is memory for it.
    async fn begin(
        &self,
        owner: Owner,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> Result<Box<dyn ContentSink>, StoreError> {
        self.accepting()?;
        let bytes = self.intake.admission_bytes(trace.len(), size_hint_bytes);
        let reservation = transit::reserve(self.intake.budget(), Request::new(owner, bytes)).await?;
        let spool = self.intake.begin_with(tenant, trace, size_hint_bytes, reservation).map_err(store_error)?;
        Ok(Box::new(Sink { intake: self.intake.clone(), spool }))
    }

    async fn open_content(&self, group: GroupId, content: MessageContent) -> Result<Box<dyn Content>, StoreError> {
        let reader = if content.blobs.is_empty() {
            Reader::open(&self.blobs, &content).map_err(store_error)?
        } else {
            self.open_blobs(group, content).await?
        };
        Ok(Box::new(Open(Arc::new(reader))) as Box<dyn Content>)
    }

    /// Opens a message whose parts may be missing here: after a snapshot, a replica fetches missing parts when they are read.
    async fn open_blobs(&self, group: GroupId, content: MessageContent) -> Result<Reader, StoreError> {
        let content = Arc::new(content);
        let open = || {
            let blobs = self.blobs.clone();
            let content = content.clone();
            blocking(move || match Reader::open(&blobs, &content) {
                Err(BlobError::Missing(_)) => Ok(None),
                opened => opened.map(Some),
            })
        };
        if let Some(reader) = open().await? {
            return Ok(reader);
        }
        self.groups.fetch(group, &content.blobs).await?;
        open().await?.ok_or_else(|| StoreError::Unavailable("message parts were fetched and deleted again".to_owned()))
    }
}

/// The message of a removed account does not exist. That of a moved one does, and must not be reported as expunged.
fn found<T>(answer: Result<Option<T>, AccountRefusal>) -> Result<Option<T>, StoreError> {
    match answer {
        Ok(content) => Ok(content),
        Err(AccountRefusal::WrongEpoch(_)) => Err(StoreError::account_moved()),
        Err(_) => Ok(None),
    }
}

/// The error for a gateway. If the disk has lost writes, the process aborts instead.
fn store_error(error: BlobError) -> StoreError {
    if error.is_fatal() {
        tracing::error!(%error, "sync to disk failed: aborting; acknowledged mail is safe; check the disk, then restart");
        std::process::abort();
    }
    match error {
        BlobError::TooLarge { limit_bytes } => StoreError::TooLarge { limit_bytes },
        BlobError::Busy => StoreError::Busy,
        BlobError::Damaged { .. } | BlobError::Missing(_) | BlobError::Sealed(_) | BlobError::Record(_) => {
            tracing::error!(%error, "stored content is damaged; run `securanet scrub`");
            StoreError::Damaged(error.to_string())
        }
        other => StoreError::Internal(other.to_string()),
    }
}

/// Commits one change of the directory group.
pub(crate) async fn commit(groups: &Groups, command: DirectoryCommand) -> anyhow::Result<DirectoryReply> {
    let deadline = clock::now().plus_millis(COMMIT_TIMEOUT_MILLIS);
    let commands = vec![Command::Directory(command)];
    let request = Execute { group: GroupId::DIRECTORY, request: client::request_id(), deadline, commands };
    match groups.execute(request).await?.0.pop() {
        Some(Reply::Directory(reply)) => Ok(reply),
        other => anyhow::bail!("unexpected response of the directory group: {other:?}"),
    }
}

fn seal_prefix(recipient: &mut DeliverTo) -> Result<(), StoreError> {
    let prefix = std::mem::replace(&mut recipient.prefix, Sealed::plain(1, Vec::new()));
    recipient.prefix = seal::seal_prefix(prefix).map_err(store_error)?;
    Ok(())
}

/// Opens summaries. They may have been compressed to a hundredth, so the size of a page is limited again here: rows that
/// exceed it are omitted.
fn open_summaries(answer: &mut Answer, is_page: bool) -> Result<(), StoreError> {
    let Answer::Account(AccountAnswer::Messages(messages)) = answer else { return Ok(()) };
    let mut size_bytes = 0;
    for at in 0..messages.len() {
        if is_page && size_bytes >= PAGE_SIZE_BYTES_MAX {
            messages.truncate(at);
            break;
        }
        if let Some(summary) = &messages[at].summary {
            let opened = seal::open_summary(summary).map_err(store_error)?;
            size_bytes += opened.bytes.len();
            messages[at].summary = Some(opened);
        }
    }
    Ok(())
}

/// Runs work that may wait for the disk on a thread that may block.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BlobError> + Send + 'static,
) -> Result<T, StoreError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done.map_err(store_error),
        Err(error) => Err(StoreError::Internal(format!("a task of the store panicked: {error}"))),
    }
}

impl Store for ReplicatedStore {
    fn execute(&self, mut request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        Box::pin(async move {
            request.commands.iter_mut().try_for_each(|command| command.local_recipients().try_for_each(seal_prefix))?;
            let (replies, index) = self.groups.execute(request).await?;
            Ok(Executed { replies, index })
        })
    }

    fn query(&self, group: GroupId, query: Query, freshness: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        Box::pin(async move {
            let is_page = matches!(query, Query::Account(_, AccountQuery::Page(_)));
            let (mut answer, index) = self.groups.query(group, query, freshness).await?;
            open_summaries(&mut answer, is_page)?;
            if let Answer::Deleted(DeletedAnswer::Messages(mut page)) = answer {
                let decoded = blocking(move || headings::decode(&mut page).map(|()| page)).await?;
                answer = Answer::Deleted(DeletedAnswer::Messages(decoded));
            }
            Ok(Answered { answer, index })
        })
    }

    fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        self.groups.watch(topic)
    }

    fn put(
        &self,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(self.begin(Owner::new(OWN_MESSAGES), tenant, trace, size_hint_bytes))
    }

    fn put_for(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(self.begin(Owner::new(origin.as_str()), tenant, trace, size_hint_bytes))
    }

    fn put_in(
        &self,
        group: GroupId,
        origin: Option<&Origin>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
        _is_deferred: bool,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        let origin = origin.cloned();
        Box::pin(async move {
            let layout = self.layout_with(group).await?;
            if !self.may_write(&layout, group) {
                return Err(StoreError::Unavailable(format!("mail of shard {group} may not be stored at this site")));
            }
            self.begin_for(origin.as_ref(), tenant, trace, size_hint_bytes).await
        })
    }

    fn open(
        &self,
        group: GroupId,
        account: AccountRef,
        email: EmailId,
    ) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async move {
            let TypedQuery { query, unpack } = queries::content(email);
            let content = self.find(group, Query::Account(account, query), |answer| found(unpack(answer)?)).await?;
            self.open_content(group, *content).await
        })
    }

    fn open_outbound(&self, group: GroupId, item: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async move {
            let TypedQuery { query, unpack } = queries::outbound_content(item);
            let message = self.find(group, query, unpack).await?;
            // Outbound messages have no header fields for a recipient.
            let content = MessageContent {
                size_bytes: message.size_bytes,
                prefix: Sealed::plain(1, Vec::new()),
                recipe: message.recipe,
                blobs: message.blobs.iter().map(|blob| blob.id).collect(),
                prefix_size_bytes: 0,
            };
            self.open_content(group, content).await
        })
    }

    fn accepting(&self) -> Result<(), StoreError> {
        if self.shutdown.is_draining() {
            return Err(StoreError::Draining);
        }
        self.disk.accepting()
    }

    fn levels(&self) -> Arc<Levels> {
        self.groups.levels()
    }
}

/// A message that is being received.
struct Sink {
    intake: Arc<Intake>,
    spool: Spool,
}

impl ContentSink for Sink {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            match self.spool.write(bytes) {
                Err(BlobError::Busy) => {}
                done => return done.map_err(store_error),
            }
            let shortfall = self.spool.shortfall(bytes.len()).ok_or(StoreError::Busy)?;
            self.spool.top_up(transit::reserve(self.intake.budget(), shortfall).await?);
            self.spool.write(bytes).map_err(store_error)
        })
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        self.finish_with(Vec::new())
    }

    fn finish_with(self: Box<Self>, changes: Vec<HeaderChange>) -> BoxFuture<'static, Result<Ingested, StoreError>> {
        Box::pin(async move {
            let spool = self.spool;
            if spool.may_block() {
                blocking(move || spool.finish_with(clock::now(), &changes)).await
            } else {
                spool.finish_with(clock::now(), &changes).map_err(store_error)
            }
        })
    }
}

/// A message open for reading.
struct Open(Arc<Reader>);

impl Content for Open {
    fn size_bytes(&self) -> u64 {
        self.0.size_bytes()
    }

    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            if !self.0.may_block() {
                return self.0.read(range).map_err(store_error);
            }
            let reader = self.0.clone();
            blocking(move || reader.read(range)).await
        })
    }
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::Epoch;

    use super::*;

    #[test]
    fn message_of_a_moved_account_is_not_missing() {
        assert!(found::<()>(Err(AccountRefusal::WrongEpoch(Epoch::new(2)))).unwrap_err().is_account_moved());
        assert!(found::<()>(Err(AccountRefusal::NoAccount)).unwrap().is_none());
    }
}
