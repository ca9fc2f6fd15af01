//! A store in memory: the real engine and blob store, and logs that keep only what the writer asks for.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use securanet_backup::writer::{Entry, Source, State};
use securanet_blob::{BlobStore, Lease};
use securanet_engine::Space;
use securanet_kv::{Direction, Durability, KeyValue, Read, Row, memory::MemoryStore};
use securanet_model::{
    AccountId, BlobId, Command, DomainId, Epoch, Execute, GroupId, KeyedHash, RequestId, TenantId, UnixMillis,
    account::{AccountCommand, AccountRef},
    content::{BlobRef, NewMessage, Sealed},
    delivery::{Deliver, DeliverTo, DeliveryKey, QuotaRule},
    directory::Quota,
    level::Level,
    record,
    report::LogPosition,
    request::Proposal,
};

pub(crate) const FIRST: GroupId = GroupId::new(1);
pub(crate) const SECOND: GroupId = GroupId::new(2);
const GROUPS: [GroupId; 3] = [GroupId::DIRECTORY, FIRST, SECOND];
pub(crate) const BLOB_BYTES: u64 = 5000;

/// Clones share their data.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) state: MemoryStore,
    blobs: Arc<BlobStore>,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    now: UnixMillis,
    logs: BTreeMap<GroupId, Log>,
    unreachable: Option<GroupId>,
    held: Vec<GroupId>,
    last_shard: Option<u32>,
    numbers: u128,
    logged_bytes: u64,
}

#[derive(Default)]
struct Log {
    /// The first has index 1.
    entries: Vec<Entry>,
    purged: u64,
    kept_after: Option<u64>,
}

pub(crate) const fn space(group: GroupId) -> Space {
    Space { group, generation: 0 }
}

/// The replicated rows of all groups.
pub(crate) fn rows(state: &dyn Read) -> Vec<Row> {
    let of = |group: GroupId| state.scan(&space(group).truth(), Direction::Forward, usize::MAX).unwrap();
    GROUPS.into_iter().flat_map(of).collect()
}

/// Bytes that do not compress.
pub(crate) fn noise(seed: &[u8], size_bytes: u64) -> Vec<u8> {
    let mut bytes = vec![0; size_bytes as usize];
    blake3::Hasher::new().update(seed).finalize_xof().fill(&mut bytes);
    bytes
}

fn account(group: GroupId) -> AccountRef {
    AccountRef { id: AccountId::new(group.get().into()), epoch: Epoch::new(0) }
}

impl Store {
    /// Counts log that the tests need not write.
    pub(crate) fn count_log(&self, bytes: u64) {
        self.shared.lock().logged_bytes += bytes;
    }

    /// With one account in each shard.
    pub(crate) fn new() -> Self {
        let logs = GROUPS.into_iter().map(|group| (group, Log::default())).collect();
        let shared = Shared {
            now: UnixMillis::new(1_700_000_000_000),
            logs,
            unreachable: None,
            held: GROUPS.to_vec(),
            last_shard: None,
            numbers: 0,
            logged_bytes: 0,
        };
        let blobs = Arc::new(BlobStore::new(Arc::new(MemoryStore::new())));
        let store = Self { state: MemoryStore::new(), blobs, shared: Arc::new(Mutex::new(shared)) };
        store.apply(GroupId::DIRECTORY, Vec::new(), Vec::new());
        for group in [FIRST, SECOND] {
            let provision = AccountCommand::Provision {
                tenant: TenantId::new(1),
                domain: DomainId::new(1),
                quota: Quota::default(),
            };
            store.apply(group, vec![Command::Account(account(group), provision)], Vec::new());
        }
        store
    }

    pub(crate) fn advance(&self, millis: u64) {
        let mut shared = self.shared.lock();
        shared.now = shared.now.plus_millis(millis);
    }

    pub(crate) fn set_clock(&self, now: UnixMillis) {
        self.shared.lock().now = now;
    }

    pub(crate) fn set_unreachable(&self, group: Option<GroupId>) {
        self.shared.lock().unreachable = group;
    }

    /// Sets the groups that the store has, and the last shard of the cluster.
    pub(crate) fn hold(&self, groups: &[GroupId], last_shard: u32) {
        let mut shared = self.shared.lock();
        (shared.held, shared.last_shard) = (groups.to_vec(), Some(last_shard));
    }

    /// Purges all entries, as a store does when its limit is exceeded.
    pub(crate) fn purge_logs(&self) {
        self.shared.lock().logs.values_mut().for_each(|log| log.purged = log.entries.len() as u64);
    }

    fn number(&self) -> [u8; 16] {
        let mut shared = self.shared.lock();
        shared.numbers += 1;
        shared.numbers.to_be_bytes()
    }

    /// Applies one entry; returns the text of its replies.
    pub(crate) fn apply(&self, group: GroupId, commands: Vec<Command>, blobs: Vec<BlobId>) -> String {
        let stamp = self.now();
        let request = RequestId::new(self.number());
        let requests = vec![Execute { group, request, deadline: stamp.plus_millis(30_000), commands }];
        let proposal = Proposal { stamp, requests };
        let applied = securanet_engine::apply(&self.state, space(group), &proposal).unwrap();
        self.state.write(applied.batch, Durability::Volatile).unwrap();
        let mut shared = self.shared.lock();
        let log = shared.logs.get_mut(&group).unwrap();
        let index = log.entries.len() as u64 + 1;
        let position = LogPosition { term: 1, index };
        log.entries.push(Entry { position, proposal: record::encode(&proposal).into(), blobs });
        log.purged = log.purged.max(log.kept_after.unwrap_or(index));
        format!("{:?}", applied.replies)
    }

    /// The id of a blob that is not stored yet. Its content is the noise of its hash.
    pub(crate) fn new_blob(&self) -> BlobId {
        BlobId { tenant: TenantId::new(1), hash: blake3::hash(&self.number()).into() }
    }

    pub(crate) fn deliver_attachment(&self, group: GroupId) {
        let blob = self.new_blob();
        let lease = Lease { now: self.now(), until: self.now() };
        self.blobs.put(blob, &mut noise(&blob.hash, BLOB_BYTES).as_slice(), BLOB_BYTES, lease).unwrap();
        self.deliver(group, Some(blob), None);
    }

    pub(crate) fn deliver(&self, group: GroupId, blob: Option<BlobId>, key: Option<DeliveryKey>) {
        let number = self.number();
        let message = NewMessage {
            size_bytes: 1000 + blob.map_or(0, |_| BLOB_BYTES),
            recipe: Sealed::plain(1, noise(&number, 1000)),
            blobs: blob.into_iter().map(|id| BlobRef { id, size_bytes: BLOB_BYTES }).collect(),
            summary: Sealed::plain(1, vec![b'y'; 50]),
            thread_keys: vec![KeyedHash(number)],
            internal_date: None,
        };
        let prefix = Sealed::plain(1, vec![b'z'; 20]);
        let to =
            DeliverTo { account: account(group), folder: None, prefix, prefix_size_bytes: 20, duplicate_key: None };
        let command = Command::Deliver(Deliver { key, message, to: vec![to], quota: QuotaRule::Enforced });
        let replies = self.apply(group, vec![command], blob.into_iter().collect());
        assert!(replies.contains("Stored"), "{replies}");
    }

    fn applied(&self, group: GroupId) -> Result<u64, String> {
        let shared = self.shared.lock();
        if shared.unreachable == Some(group) {
            return Err("it has no leader".to_owned());
        }
        Ok(shared.logs[&group].entries.len() as u64)
    }
}

impl Source for Store {
    fn now(&self) -> UnixMillis {
        self.shared.lock().now
    }

    fn groups(&self) -> Vec<GroupId> {
        self.shared.lock().held.clone()
    }

    fn last_shard(&self) -> Option<u32> {
        self.shared.lock().last_shard
    }

    fn logged_bytes(&self) -> u64 {
        self.shared.lock().logged_bytes
    }

    fn level(&self) -> Level {
        Level::NEWEST
    }

    fn is_paused(&self) -> Result<bool, String> {
        Ok(false)
    }

    fn has_room(&self) -> bool {
        true
    }

    fn catch_up(&self, groups: &[GroupId]) -> Vec<Result<u64, String>> {
        groups.iter().map(|group| self.applied(*group)).collect()
    }

    fn entries(&self, group: GroupId, after: LogPosition, last: u64) -> Result<Option<Vec<Entry>>, String> {
        let shared = self.shared.lock();
        let log = &shared.logs[&group];
        // Few at a time, so that a round has several chunks.
        let entries = log.entries[after.index as usize..last as usize].iter().take(3).cloned().collect();
        Ok((after.index >= log.purged).then_some(entries))
    }

    fn state(&self, group: GroupId) -> Result<State, String> {
        let position = LogPosition { term: 1, index: self.applied(group)? };
        Ok(State { view: Arc::from(self.state.snapshot()), space: space(group), position })
    }

    fn keep_log(&self, group: GroupId, after: Option<u64>) {
        self.shared.lock().logs.get_mut(&group).unwrap().kept_after = after;
    }

    fn blobs(&self) -> &Arc<BlobStore> {
        &self.blobs
    }

    fn fetch(&self, _: GroupId, _: BlobId) -> Result<bool, String> {
        Ok(false)
    }
}
