//! Behaviour of the disk implementation only: disk space, damage, locks, killed processes.

use std::{
    fs,
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{Command, Stdio},
    thread,
};

use securanet_kv::{
    Direction, Durability, KeyRange, KeyValue, KvError, Read, WriteBatch,
    rocks::{Profile, RocksStore},
};
use tempfile::TempDir;

use crate::subject::{Subject, batch, everything, step};

/// Environment variable with the directory for the process that kills itself.
const KILLED: &str = "SECURANET_KV_TEST_KILLED";

/// The signal with which `abort` ends a process.
const SIGABRT: i32 = 6;

/// Runs the current test again in a separate process; returns whether it reached its `abort`, which cleans nothing up.
fn aborts_in(directory: &Path) -> bool {
    let status = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", thread::current().name().unwrap()])
        .env(KILLED, directory)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .unwrap();
    status.signal() == Some(SIGABRT)
}

#[test]
fn process_that_panics_or_runs_no_test_does_not_count_as_killed() {
    assert!(std::env::var_os(KILLED).is_none(), "the separate process panics here");
    let directory = TempDir::new().unwrap();
    assert!(!aborts_in(directory.path()));
    let renamed = thread::Builder::new().name("no_such_test".to_owned());
    assert!(!renamed.spawn(move || aborts_in(directory.path())).unwrap().join().unwrap());
}

#[test]
fn killed_process_leaves_complete_batches_in_order() {
    // Small buffers, so that RocksDB flushes some of the volatile writes by itself.
    let profile = Profile::state().with_write_buffer_bytes(1 << 20);
    let pair = |number: u32| {
        let mut batch = WriteBatch::new();
        batch.put([b"a", number.to_be_bytes().as_slice()].concat(), vec![1; 1000]);
        batch.put([b"b", number.to_be_bytes().as_slice()].concat(), vec![1; 1000]);
        batch
    };
    if let Some(directory) = std::env::var_os(KILLED) {
        let store = RocksStore::open(directory, profile).unwrap();
        (0..3000).for_each(|number| store.write(pair(number), Durability::Volatile).unwrap());
        std::process::abort();
    }
    let directory = TempDir::new().unwrap();
    assert!(aborts_in(directory.path()), "the process did not abort");
    let store = RocksStore::open(directory.path(), profile).unwrap();
    let numbers = |table: &str| -> Vec<u32> {
        let rows = store.scan(&KeyRange::prefix(table), Direction::Forward, usize::MAX).unwrap();
        rows.iter().map(|(key, _)| u32::from_be_bytes(key[1..].try_into().unwrap())).collect()
    };
    let left = numbers("a");
    assert!(!left.is_empty(), "some buffers were full");
    assert_eq!(left, (0..left.len() as u32).collect::<Vec<_>>());
    assert_eq!(left, numbers("b"));
}

#[test]
fn killed_process_keeps_buffered_writes() {
    if let Some(directory) = std::env::var_os(KILLED) {
        let store = RocksStore::open(directory, Profile::log()).unwrap();
        store.write(batch(&[("a", "1")]), Durability::Buffered).unwrap();
        std::process::abort();
    }
    let directory = TempDir::new().unwrap();
    assert!(aborts_in(directory.path()), "the process did not abort");
    let store = RocksStore::open(directory.path(), Profile::log()).unwrap();
    assert_eq!(store.get(b"a").unwrap(), Some(b"1".to_vec()));
}

#[test]
fn compaction_frees_the_space_of_deleted_rows() {
    for subject in Subject::all() {
        let kv = subject.kv();
        let mut noise = 88_172_645_463_325_252;
        for key in 0_u32..64 {
            let value: Vec<u8> = std::iter::repeat_with(|| step(&mut noise)).take(100_000).collect();
            let mut batch = WriteBatch::new();
            batch.put(key.to_be_bytes(), value);
            kv.write(batch, Durability::Buffered).unwrap();
        }
        kv.flush().unwrap();
        kv.compact(&everything()).unwrap();
        let full = kv.size_on_disk_bytes().unwrap();
        assert!(full > 6_000_000, "{}: {full}", subject.name());
        let mut batch = WriteBatch::new();
        // All but every eighth: files with a few remaining rows must shrink too.
        (0_u32..64).filter(|key| key % 8 != 0).for_each(|key| batch.delete(key.to_be_bytes()));
        kv.write(batch, Durability::Buffered).unwrap();
        kv.flush().unwrap();
        kv.compact(&everything()).unwrap();
        let rest = kv.size_on_disk_bytes().unwrap();
        assert!(rest < full / 4, "{}: {rest} of {full}", subject.name());
        assert_eq!(kv.get(&8_u32.to_be_bytes()).unwrap().map(|value| value.len()), Some(100_000));
    }
}

#[test]
fn second_open_of_a_store_fails_with_its_path() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("deep").join("log");
    let store = RocksStore::open(&path, Profile::log()).unwrap();
    let error = RocksStore::open(&path, Profile::log()).err().unwrap();
    assert!(error.to_string().contains("deep/log"), "{error}");
    assert!(!store.is_write_stopped().unwrap());
    drop(store);
    RocksStore::open(&path, Profile::log()).unwrap();
}

#[test]
fn files_of_interrupted_ingestion_are_removed() {
    let directory = TempDir::new().unwrap();
    let leftover = directory.path().join("ingest").join("0");
    fs::create_dir_all(&leftover).unwrap();
    fs::write(leftover.join("0.sst"), b"half a table").unwrap();
    let store = RocksStore::open(directory.path(), Profile::state()).unwrap();
    assert!(!directory.path().join("ingest").exists());
    store.ingest(&mut [(b"a".to_vec(), b"1".to_vec())].into_iter()).unwrap();
    assert_eq!(store.get(b"a").unwrap(), Some(b"1".to_vec()));
}

#[test]
fn damaged_file_is_reported_as_damage() {
    let directory = TempDir::new().unwrap();
    let store = RocksStore::open(directory.path(), Profile::state()).unwrap();
    let mut noise = 1;
    let value: Vec<u8> = std::iter::repeat_with(|| step(&mut noise)).take(5000).collect();
    let mut batch = WriteBatch::new();
    batch.put("key", value);
    store.write(batch, Durability::Volatile).unwrap();
    store.flush().unwrap();
    drop(store);
    let mut files = fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().path());
    let table = files.find(|path| path.extension().is_some_and(|end| end == "sst")).unwrap();
    let mut bytes = fs::read(&table).unwrap();
    bytes[1000] ^= 1;
    fs::write(&table, bytes).unwrap();
    let store = RocksStore::open(directory.path(), Profile::state()).unwrap();
    let error = store.get(b"key").unwrap_err();
    assert!(matches!(error, KvError::Damaged { .. }), "{error}");
    let error = store.scan(&everything(), Direction::Forward, 10).unwrap_err();
    assert!(matches!(error, KvError::Damaged { .. }), "{error}");
}

#[test]
fn block_cache_has_the_configured_size() {
    for (configured_bytes, actual_bytes) in [(24 << 20, 24 << 20), (1, 1 << 20)] {
        let directory = TempDir::new().unwrap();
        for profile in [Profile::log(), Profile::state(), Profile::blob()] {
            let path = directory.path().join(format!("{configured_bytes}-{}", profile.cache_bytes()));
            let store = RocksStore::open(path, profile.with_cache_bytes(configured_bytes)).unwrap();
            assert_eq!(store.cache_bytes_max(), Ok(actual_bytes));
        }
    }
}
