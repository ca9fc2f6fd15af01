//! A writer whose ledger cannot be read.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use securanet_backup::writer::{Status, Writer};
use securanet_kv::{
    Direction, Durability, KeyRange, KeyValue, KvError, Read, Row, Visit, WriteBatch, memory::MemoryStore,
};

use crate::world::World;

struct Unreadable {
    rows: MemoryStore,
    fails: AtomicBool,
}

impl Read for Unreadable {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        if self.fails.load(Ordering::Relaxed) {
            return Err(KvError::Io { path: "ledger".to_owned(), message: "Input/output error".to_owned() });
        }
        self.rows.get(key)
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visit: Visit<'_>) -> Result<(), KvError> {
        self.rows.visit(range, direction, visit)
    }
}

impl KeyValue for Unreadable {
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), KvError> {
        self.rows.write(batch, durability)
    }

    fn flush(&self) -> Result<(), KvError> {
        self.rows.flush()
    }

    fn sync(&self) -> Result<(), KvError> {
        self.rows.sync()
    }

    fn snapshot(&self) -> Box<dyn Read> {
        self.rows.snapshot()
    }

    fn ingest(&self, rows: &mut dyn Iterator<Item = Row>) -> Result<(), KvError> {
        self.rows.ingest(rows)
    }

    fn size_on_disk_bytes(&self) -> Result<u64, KvError> {
        self.rows.size_on_disk_bytes()
    }

    fn compact(&self, range: &KeyRange) -> Result<(), KvError> {
        self.rows.compact(range)
    }
}

#[test]
fn unreadable_ledger_is_reported_and_the_last_status_stays() {
    let world = World::running();
    let ledger = Arc::new(Unreadable { rows: world.ledger.clone(), fails: AtomicBool::new(false) });
    let source = Box::new(world.store.clone());
    let destination = world.destination.clone();
    let mut writer =
        Writer::new(world.settings.clone(), source, destination, world.key.clone(), ledger.clone()).unwrap();
    writer.step();
    let before = writer.control().status();
    assert!(before.stored_bytes > 0 && before.error.is_none(), "{before:?}");

    // An error of the destination ends the session, and the status is then read from the ledger.
    ledger.fails.store(true, Ordering::Relaxed);
    world.destination.faults.lock().failing = 0..u64::MAX;
    world.store.advance(3_600_000);
    writer.step();
    let after = writer.control().status();
    assert!(after.error.as_ref().is_some_and(|error| error.contains("Input/output error")), "{after:?}");
    assert_eq!(Status { error: None, ..after }, before);
}
