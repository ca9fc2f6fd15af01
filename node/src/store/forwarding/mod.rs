//! The [`Store`] interface of a store that may lack shards: it reads, sends and watches through the stores that have them.
//!
//! Requests and queries are forwarded by the groups. Content is streamed and never written to this disk. The other store
//! does not forward again, see [`Store::without_forwarding`].

mod others;
mod watches;

use std::sync::Arc;

use securanet_gateway::{
    model::{
        EmailId, Execute, Freshness, GroupId, Query, StoreError, TenantId, account::AccountRef, level::Levels,
        request::Topic,
    },
    store::{Answered, BoxFuture, Content, ContentSink, Executed, Store, origin::Origin},
};
use tokio::sync::watch;

pub(crate) use self::others::OtherStores;
use super::replicated_store::ReplicatedStore;

/// This store, and the others for what it lacks.
pub(crate) struct ForwardingStore {
    local: Arc<ReplicatedStore>,
    others: Arc<OtherStores>,
}

impl ForwardingStore {
    pub(crate) const fn new(local: Arc<ReplicatedStore>, others: Arc<OtherStores>) -> Self {
        Self { local, others }
    }

    /// Opens a message here if this store serves its group, else at another store. The replica may come or go meanwhile.
    async fn open_with<'a>(
        &'a self,
        group: GroupId,
        open: impl Fn(&'a dyn Store) -> BoxFuture<'a, Result<Box<dyn Content>, StoreError>>,
    ) -> Result<Box<dyn Content>, StoreError> {
        let groups = &self.others.groups;
        if groups.serves(group) {
            let opened = open(&*self.local).await;
            if opened.is_ok() || groups.serves(group) {
                return opened;
            }
        }
        self.others.update(&self.local.layout_with(group).await?);
        match open(&*self.others.remote).await {
            Err(StoreError::Unavailable(_)) if groups.serves(group) => open(&*self.local).await,
            opened => opened,
        }
    }
}

impl Store for ForwardingStore {
    fn execute(&self, request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        self.local.execute(request)
    }

    fn query(&self, group: GroupId, query: Query, freshness: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        self.local.query(group, query, freshness)
    }

    fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        match topic {
            Topic::Directory => self.local.watch(topic),
            Topic::Outbound(group) => self.watch_in(group, topic),
            Topic::Account(_) => self.others.watches.watch(None, topic),
        }
    }

    fn watch_in(&self, group: GroupId, topic: Topic) -> watch::Receiver<u64> {
        self.others.watches.watch(Some(group), topic)
    }

    fn put(
        &self,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.local.put(tenant, trace, size_hint_bytes)
    }

    fn put_for(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.local.put_for(origin, tenant, trace, size_hint_bytes)
    }

    fn put_in(
        &self,
        group: GroupId,
        origin: Option<&Origin>,
        tenant: TenantId,
        trace: Vec<u8>,
        size_hint_bytes: Option<u64>,
        is_deferred: bool,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        let origin = origin.cloned();
        Box::pin(async move {
            let origin = origin.as_ref();
            let layout = self.local.layout_with(group).await?;
            let is_allowed = self.local.may_write(&layout, group);
            let shard = layout.shard(group);
            let is_here = shard.is_none_or(|shard| shard.replicas.is_none()) || self.others.groups.serves(group);
            if !(is_allowed && is_here) {
                self.others.update(&layout);
                let remote = &self.others.remote;
                if !is_allowed || remote.accepts_for(group) {
                    match remote.put_in(group, origin, tenant, trace.clone(), size_hint_bytes, is_deferred).await {
                        // The leader of the shard can also fetch it from here.
                        Err(StoreError::Unavailable(_) | StoreError::DiskFull { .. }) if is_allowed => {}
                        begun => return begun,
                    }
                }
            }
            self.local.begin_for(origin, tenant, trace, size_hint_bytes).await
        })
    }

    fn open(
        &self,
        group: GroupId,
        account: AccountRef,
        email: EmailId,
    ) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(self.open_with(group, move |store| store.open(group, account, email)))
    }

    fn open_outbound(&self, group: GroupId, item: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(self.open_with(group, move |store| store.open_outbound(group, item)))
    }

    fn without_forwarding(&self) -> Option<Arc<dyn Store>> {
        Some(self.local.clone())
    }

    fn accepting(&self) -> Result<(), StoreError> {
        self.local.accepting()
    }

    fn levels(&self) -> Arc<Levels> {
        self.local.levels()
    }
}
