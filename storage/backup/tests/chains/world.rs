//! A store, its writer and a destination, and the checks of what was written.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_backup::{
    BackupKey,
    destination::{Destination, Directory},
    read::{Chain, Cluster, Moment, Repository},
    restore::{Restored, restore},
    verify::{Verified, verify},
    writer::{Settings, Source, Status, Writer},
};
use securanet_blob::BlobStore;
use securanet_kv::{KeyValue, Row, memory::MemoryStore};
use securanet_model::{Answer, Query, UnixMillis};
use tempfile::TempDir;

use crate::{
    faulty::Faulty,
    store::{BLOB_BYTES, FIRST, SECOND, Store, noise, rows, space},
};

pub(crate) const DAY: Duration = Duration::from_secs(86_400);

pub(crate) struct World {
    pub(crate) store: Store,
    pub(crate) destination: Arc<Faulty>,
    pub(crate) settings: Settings,
    pub(crate) key: BackupKey,
    pub(crate) ledger: MemoryStore,
    /// Whether the writer is replaced after each failed call.
    pub(crate) restarts: bool,
    pub(crate) folder: TempDir,
    writer: Option<Writer>,
}

impl World {
    /// The writer has not started. Its rounds are 10 s apart, its snapshots 60 s.
    pub(crate) fn new() -> Self {
        // In memory if possible: a directory syncs each object.
        let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let directory = Directory::new(folder.path().to_owned());
        directory.prepare().unwrap();
        let settings = Settings {
            cluster: [7; 16],
            node: "store-1".to_owned(),
            shards: 2,
            interval: Duration::from_secs(10),
            snapshot_every: Duration::from_secs(60),
            full_every: 30 * DAY,
            bytes_per_second: None,
        };
        Self {
            store: Store::new(),
            destination: Arc::new(Faulty { directory, faults: Mutex::default() }),
            settings,
            key: BackupKey::generate().unwrap(),
            ledger: MemoryStore::new(),
            restarts: false,
            folder,
            writer: None,
        }
    }

    /// After 30 s, with a complete chain that has mail in its log.
    pub(crate) fn running() -> Self {
        let mut world = Self::new();
        world.pass(10);
        world.work(20);
        world
    }

    pub(crate) fn writer(&mut self) -> &mut Writer {
        self.writer.get_or_insert_with(|| {
            let source = Box::new(self.store.clone());
            let ledger = Arc::new(self.ledger.clone());
            Writer::new(self.settings.clone(), source, self.destination.clone(), self.key.clone(), ledger).unwrap()
        })
    }

    pub(crate) fn restart(&mut self) {
        self.writer = None;
    }

    pub(crate) fn now(&self) -> UnixMillis {
        self.store.now()
    }

    pub(crate) fn status(&mut self) -> Status {
        self.writer().control().status()
    }

    /// Requests a new chain; false if that is refused.
    pub(crate) fn request_full(&mut self) -> bool {
        let now = self.now();
        self.writer().control().request(true, now).is_ok()
    }

    /// Runs the writer for this time.
    pub(crate) fn pass(&mut self, seconds: u64) {
        let end = self.now().plus_millis(seconds * 1000);
        for _ in 0..10_000 {
            let pause_millis = self.writer().step().as_millis() as u64;
            if std::mem::take(&mut self.destination.faults.lock().has_failed) && self.restarts {
                self.writer = None;
            }
            if pause_millis > 0 && self.now() == end {
                return;
            }
            self.store.advance(pause_millis.min(end.millis_since(self.now())));
        }
        panic!("the writer never pauses");
    }

    /// Runs the writer while each shard gets a message every 5 s; returns the state after each.
    pub(crate) fn work(&mut self, seconds: u64) -> Vec<(UnixMillis, Vec<Row>)> {
        let mut history = Vec::new();
        for _ in 0..seconds / 5 {
            self.store.deliver_attachment(FIRST);
            self.store.deliver_attachment(SECOND);
            history.push((self.now(), rows(&self.store.state)));
            self.pass(5);
        }
        history
    }

    pub(crate) fn repository(&self) -> Repository {
        Repository::new(Arc::new(Directory::new(self.folder.path().to_owned())), self.key.clone())
    }

    pub(crate) fn cluster(&self) -> Cluster {
        self.repository().cluster(None).unwrap()
    }

    /// The files in `packs` or `manifests` of a chain.
    pub(crate) fn files(&self, chain: &impl ToString, kind: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.folder.path().join(chain.to_string()).join(kind)).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    /// Restores, and checks the content of each blob that is not reported as lost.
    pub(crate) fn restore(&self, moment: Moment) -> (Vec<Row>, Restored) {
        let memory = MemoryStore::new();
        let state: Arc<dyn KeyValue> = Arc::new(memory.clone());
        let blobs = BlobStore::new(Arc::new(MemoryStore::new()));
        let restored = restore(&self.cluster().plan(moment).unwrap(), &state, &blobs, self.now(), &|_| {}).unwrap();
        for group in [FIRST, SECOND] {
            let query = Query::Blobs { after: None, rows_max: 1000 };
            let Ok(Answer::Blobs(named)) = securanet_engine::answer(&memory, space(group), &query) else {
                panic!("no list of blobs");
            };
            for blob in named.into_iter().filter(|blob| restored.lost_blobs.iter().all(|lost| lost.blob != *blob)) {
                assert!(blobs.read(blob, 0..BLOB_BYTES).unwrap() == noise(&blob.hash, BLOB_BYTES), "{blob}");
            }
        }
        (rows(&memory), restored)
    }

    /// Lets the writer catch up. Then the newest chain must verify, and a restore must equal the live state.
    pub(crate) fn check_latest(&mut self) {
        self.pass(30);
        assert_eq!(self.status().error, None);
        let verified = replay(self.cluster().chains.last().unwrap());
        assert!(verified.faults.is_empty() && verified.lost_blobs.is_empty(), "{verified:?}");
        let (found, restored) = self.restore(Moment::Latest);
        assert!(found == rows(&self.store.state), "the restored rows differ");
        assert!(restored.lost_blobs.is_empty() && restored.lost_deliveries.is_empty(), "{restored:?}");
    }
}

/// Verifies a chain with a replay.
pub(crate) fn replay(chain: &Arc<Chain>) -> Verified {
    let scratch: Arc<dyn KeyValue> = Arc::new(MemoryStore::new());
    verify(chain, Some(&scratch)).unwrap()
}
