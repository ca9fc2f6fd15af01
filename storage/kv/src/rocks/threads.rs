//! The threads on which RocksDB flushes and compacts. All stores of the process share them.
//!
//! RocksDB has one pool of threads for flushes and one for compactions. A store that is opened only ensures that they are
//! large enough for its own jobs: three stores would share one thread of each kind. Then the state could not be compacted
//! while the files of blobs are rewritten, which takes minutes, and RocksDB would stop all writes to it. So the pools get
//! a thread for each job that the stores of a node may run at the same time. Idle threads cost nothing.
//!
//! RocksDB can lower the priority of a whole pool only. That would also delay the compactions that writes wait for.

use std::ffi::c_int;

use rocksdb::{Env, Error};

use super::profile::Job;

/// One flush of each store.
const FLUSHES: c_int = Job::ALL.len() as c_int;

/// All compactions of all stores.
const COMPACTIONS: c_int = {
    let [log, state, blob] = Job::ALL;
    log.compactions() + state.compactions() + blob.compactions()
};

/// Sets the number of threads; has no effect after the first call.
pub(super) fn start() -> Result<(), Error> {
    let mut shared = Env::new()?;
    shared.set_high_priority_background_threads(FLUSHES);
    shared.set_low_priority_background_threads(COMPACTIONS);
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a panic in a test is the failure")]
mod tests {
    use std::{
        path::Path,
        sync::mpsc::{Receiver, Sender, channel},
        thread,
        time::Duration,
    };

    use rocksdb::{CompactionDecision, DB, Options};
    use tempfile::TempDir;

    use crate::{
        port::{Durability, KeyRange, KeyValue, WriteBatch},
        rocks::{Profile, RocksStore},
    };

    /// Compacts another database; reports when it has begun, and then waits until `release` is dropped.
    fn compact_until_released(path: &Path, begun: Sender<()>, release: Receiver<()>) {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_compaction_filter("wait", move |_, _, _| {
            _ = begun.send(());
            _ = release.recv();
            CompactionDecision::Keep
        });
        let db = DB::open(&options, path).unwrap();
        db.put("key", "value").unwrap();
        db.flush().unwrap();
        db.compact_range(None::<&[u8]>, None::<&[u8]>);
    }

    #[test]
    fn store_is_compacted_while_all_other_stores_are() {
        let directory = TempDir::new().unwrap();
        let store = RocksStore::open(directory.path().join("state"), Profile::state()).unwrap();
        let mut batch = WriteBatch::new();
        batch.put("key", "value");
        store.write(batch, Durability::Volatile).unwrap();

        // The log has one compaction, the blobs have two.
        let (begun, begins) = channel();
        let others: Vec<_> = (0..3)
            .map(|number| {
                let path = directory.path().join(number.to_string());
                let begun = begun.clone();
                let (release, released) = channel();
                (release, thread::spawn(move || compact_until_released(&path, begun, released)))
            })
            .collect();
        let patience = Duration::from_secs(30);
        others.iter().for_each(|_| begins.recv_timeout(patience).expect("each store has a thread"));

        let (done, compacted) = channel();
        let compaction = thread::spawn(move || {
            store.compact(&KeyRange::prefix("")).unwrap();
            done.send(()).unwrap();
        });
        let result = compacted.recv_timeout(patience);
        for (release, other) in others {
            drop(release);
            other.join().unwrap();
        }
        compaction.join().unwrap();
        result.expect("the state is compacted at the same time");
    }
}
