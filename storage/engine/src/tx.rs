//! The uncommitted changes of one log entry: later commands read what earlier ones wrote.
//!
//! [`Tx`] is an ordered overlay of raw keys over a base that it never changes. [`Tx::finish`] turns it into one batch.
//! While a savepoint is open, the old value of each written key is recorded; a rollback restores the overlay, so a
//! refused command leaves no change and notifies no watch. [`ReadView`] is the read-only part, used over a snapshot
//! (queries) and over a `Tx` (commands).
//!
//! Invariant: an overlay entry is younger than every cleared range, so the batch is "clear, then put".

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ops::{Bound, ControlFlow},
};

use securanet_kv::{Direction, KeyRange, KvError, Read, Row, WriteBatch};
use securanet_model::{record, request::Topic};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    EngineError,
    keys::{Fields, Key, SPACE_BYTES, Space, Table},
};

/// Typed read access to a group's state.
#[derive(Clone, Copy)]
pub(crate) struct ReadView<'a> {
    read: &'a dyn Read,
    space: Space,
}

impl<'a> ReadView<'a> {
    pub(crate) fn new(read: &'a dyn Read, space: Space) -> Self {
        Self { read, space }
    }

    /// The key prefix of a table of this group.
    pub(crate) fn key(&self, table: Table) -> Key {
        self.space.key(table)
    }

    /// The group.
    pub(crate) fn space(&self) -> Space {
        self.space
    }

    /// Whether the key has a value.
    pub(crate) fn contains(&self, key: &[u8]) -> Result<bool, EngineError> {
        Ok(self.read.get(key)?.is_some())
    }

    /// The raw value of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError> {
        Ok(self.read.get(key)?)
    }

    /// The value of a key, decoded.
    pub(crate) fn get_record<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, EngineError> {
        self.read.get(key)?.map(|value| record::decode(&value)).transpose().map_err(Into::into)
    }

    /// At most `rows_max` raw rows in order.
    pub(crate) fn scan(
        &self,
        range: &KeyRange,
        direction: Direction,
        rows_max: usize,
    ) -> Result<Vec<Row>, EngineError> {
        Ok(self.read.scan(range, direction, rows_max)?)
    }

    /// Calls `each` with raw rows in order until it breaks or fails.
    pub(crate) fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        mut each: impl FnMut(Fields<'_>, &[u8]) -> Result<ControlFlow<()>, EngineError>,
    ) -> Result<(), EngineError> {
        let mut failed = None;
        self.read.visit(range, direction, &mut |key, value| match Fields::of(key)
            .and_then(|fields| each(fields, value))
        {
            Ok(flow) => flow,
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        })?;
        failed.map_or(Ok(()), Err)
    }

    /// Calls `each` with decoded rows in order until it breaks or fails.
    pub(crate) fn visit_records<T: DeserializeOwned>(
        &self,
        range: &KeyRange,
        direction: Direction,
        mut each: impl FnMut(Fields<'_>, T) -> Result<ControlFlow<()>, EngineError>,
    ) -> Result<(), EngineError> {
        self.visit(range, direction, |fields, value| each(fields, record::decode(value)?))
    }
}

/// A state to which a [`Tx`] can be rolled back.
#[must_use = "a savepoint is released or rolled back to"]
pub(crate) struct Savepoint {
    journal_length: usize,
}

/// The undo information of one change of the overlay.
enum Undo {
    /// The key had this entry (`None`: no entry).
    Key(Vec<u8>, Option<Option<Vec<u8>>>),
    /// The newest cleared range was added and these entries were dropped for it.
    Clear(Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// The topic was added.
    Touch(Topic),
}

/// A read-your-writes overlay; see the module's documentation.
pub(crate) struct Tx<'a> {
    base: &'a dyn Read,
    space: Space,
    /// Written keys; `None` is a deletion.
    overlay: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    cleared: Vec<KeyRange>,
    touched: BTreeSet<Topic>,
    journal: Vec<Undo>,
    savepoints_open: usize,
}

impl<'a> Tx<'a> {
    pub(crate) fn new(base: &'a dyn Read, space: Space) -> Self {
        Self {
            base,
            space,
            overlay: BTreeMap::new(),
            cleared: Vec::new(),
            touched: BTreeSet::new(),
            journal: Vec::new(),
            savepoints_open: 0,
        }
    }

    /// The key prefix of a table of this group.
    pub(crate) fn key(&self, table: Table) -> Key {
        self.space.key(table)
    }

    /// The state as it is with all changes so far.
    pub(crate) fn view(&self) -> ReadView<'_> {
        ReadView::new(self, self.space)
    }

    /// Whether the key has a value.
    pub(crate) fn contains(&self, key: &[u8]) -> Result<bool, EngineError> {
        match self.overlay.get(key) {
            Some(own) => Ok(own.is_some()),
            None if self.is_cleared(key) => Ok(false),
            None => Ok(self.base.get(key)?.is_some()),
        }
    }

    /// The value of a key, decoded.
    pub(crate) fn get_record<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, EngineError> {
        match self.overlay.get(key) {
            Some(own) => own.as_deref().map(record::decode).transpose().map_err(Into::into),
            None if self.is_cleared(key) => Ok(None),
            None => self.base.get(key)?.map(|value| record::decode(&value)).transpose().map_err(Into::into),
        }
    }

    /// Sets a key to a record.
    pub(crate) fn put_record<T: Serialize + ?Sized>(&mut self, key: impl Into<Vec<u8>>, value: &T) {
        self.set(key.into(), Some(record::encode(value)));
    }

    /// Sets a key to raw bytes. The value is empty for rows that have all data in the key.
    pub(crate) fn put(&mut self, key: impl Into<Vec<u8>>, value: Vec<u8>) {
        self.set(key.into(), Some(value));
    }

    /// Removes a key.
    pub(crate) fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.set(key.into(), None);
    }

    /// Removes a range of keys without reading them. Each range adds a comparison to every later read and a tombstone
    /// to the disk, so it is meant for whole tables and bulk deletions, not for single rows.
    pub(crate) fn delete_range(&mut self, range: KeyRange) {
        let Some(bounds) = bounds(&range) else { return };
        let keys: Vec<Vec<u8>> = self.overlay.range::<[u8], _>(bounds).map(|(key, _)| key.clone()).collect();
        let dropped = keys.into_iter().filter_map(|key| self.overlay.remove_entry(&key)).collect();
        if self.savepoints_open > 0 {
            self.journal.push(Undo::Clear(dropped));
        }
        self.cleared.push(range);
    }

    /// The keys that were set or removed one by one, ascending.
    pub(crate) fn written_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.overlay.keys().map(Vec::as_slice)
    }

    /// The ranges that were removed.
    pub(crate) fn cleared_ranges(&self) -> &[KeyRange] {
        &self.cleared
    }

    /// Notifies the watches of a topic after the entry is applied.
    pub(crate) fn touch(&mut self, topic: Topic) {
        if self.touched.insert(topic) && self.savepoints_open > 0 {
            self.journal.push(Undo::Touch(topic));
        }
    }

    /// Opens a savepoint. Savepoints can be nested.
    pub(crate) fn savepoint(&mut self) -> Savepoint {
        self.savepoints_open += 1;
        Savepoint { journal_length: self.journal.len() }
    }

    /// The keys of these tables whose values differ from those at an open savepoint, in order. It does not see
    /// [`Self::delete_range`].
    pub(crate) fn changed_since(&self, savepoint: &Savepoint, tables: &[Table]) -> Result<Vec<Vec<u8>>, EngineError> {
        let mut first_entries = BTreeMap::new();
        for undo in &self.journal[savepoint.journal_length..] {
            if let Undo::Key(key, entry) = undo
                && tables.iter().any(|table| key.get(SPACE_BYTES) == Some(&(*table as u8)))
            {
                first_entries.entry(key).or_insert(entry);
            }
        }
        let mut changed = Vec::new();
        for (key, entry) in first_entries {
            let before = match entry {
                Some(own) => own.clone(),
                None if self.is_cleared(key) => None,
                None => self.base.get(key)?,
            };
            if before != self.get(key)? {
                changed.push(key.clone());
            }
        }
        Ok(changed)
    }

    /// Closes a savepoint and keeps the changes since.
    pub(crate) fn release(&mut self, _savepoint: Savepoint) {
        self.savepoints_open -= 1;
        if self.savepoints_open == 0 {
            self.journal.clear();
        }
    }

    /// Closes a savepoint and undoes the changes since.
    pub(crate) fn rollback(&mut self, savepoint: Savepoint) {
        while self.journal.len() > savepoint.journal_length {
            match self.journal.pop() {
                Some(Undo::Key(key, Some(entry))) => drop(self.overlay.insert(key, entry)),
                Some(Undo::Key(key, None)) => drop(self.overlay.remove(&key)),
                Some(Undo::Clear(dropped)) => {
                    self.cleared.pop();
                    self.overlay.extend(dropped);
                }
                Some(Undo::Touch(topic)) => drop(self.touched.remove(&topic)),
                None => {}
            }
        }
        self.release(savepoint);
    }

    /// The changes as one batch, and the topics, sorted.
    pub(crate) fn finish(self) -> (WriteBatch, Vec<Topic>) {
        let mut batch = WriteBatch::new();
        self.cleared.into_iter().for_each(|range| batch.delete_range(range));
        for (key, entry) in self.overlay {
            match entry {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        (batch, self.touched.into_iter().collect())
    }

    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        let journalled = self.savepoints_open > 0;
        match self.overlay.entry(key) {
            Entry::Occupied(mut entry) => {
                let before = entry.insert(value);
                if journalled {
                    self.journal.push(Undo::Key(entry.key().clone(), Some(before)));
                }
            }
            Entry::Vacant(entry) => {
                if journalled {
                    self.journal.push(Undo::Key(entry.key().clone(), None));
                }
                entry.insert(value);
            }
        }
    }

    fn is_cleared(&self, key: &[u8]) -> bool {
        self.cleared
            .iter()
            .any(|range| key >= range.start.as_slice() && range.end.as_deref().is_none_or(|end| key < end))
    }
}

impl Read for Tx<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        match self.overlay.get(key) {
            Some(own) => Ok(own.clone()),
            None if self.is_cleared(key) => Ok(None),
            None => self.base.get(key),
        }
    }

    fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        each: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), KvError> {
        let Some(bounds) = bounds(range) else { return Ok(()) };
        let mut own_rows = self.overlay.range::<[u8], _>(bounds);
        let mut next_own = || match direction {
            Direction::Forward => own_rows.next(),
            Direction::Backward => own_rows.next_back(),
        };
        let mut own = next_own();
        let mut stopped = false;
        self.base.visit(range, direction, &mut |key, value| {
            while let Some((own_key, own_value)) = own {
                let order = in_direction(own_key.as_slice().cmp(key), direction);
                if order == Ordering::Greater {
                    break;
                }
                own = next_own();
                let flow = own_value.as_ref().map_or(ControlFlow::Continue(()), |own_value| each(own_key, own_value));
                stopped = flow.is_break();
                if stopped || order == Ordering::Equal {
                    return flow;
                }
            }
            if self.is_cleared(key) {
                return ControlFlow::Continue(());
            }
            let flow = each(key, value);
            stopped = flow.is_break();
            flow
        })?;
        while let (false, Some((key, value))) = (stopped, own) {
            stopped = value.as_ref().is_some_and(|value| each(key, value).is_break());
            own = next_own();
        }
        Ok(())
    }
}

fn in_direction(order: Ordering, direction: Direction) -> Ordering {
    match direction {
        Direction::Forward => order,
        Direction::Backward => order.reverse(),
    }
}

type Bounds<'k> = (Bound<&'k [u8]>, Bound<&'k [u8]>);

/// The bounds of a range for a map; none when the range is empty (a map would panic).
fn bounds(range: &KeyRange) -> Option<Bounds<'_>> {
    let end = match &range.end {
        Some(end) if *end <= range.start => return None,
        Some(end) => Bound::Excluded(end.as_slice()),
        None => Bound::Unbounded,
    };
    Some((Bound::Included(range.start.as_slice()), end))
}

#[cfg(test)]
mod tests;
