//! Rows that are kept for a time after their last change, up to a number, and can be read in the order of their changes.
//!
//! All kinds share [`Table::Recent`]. After the kind's byte: `0` the state; `1 | key` the stamp and the value; `2 | stamp`
//! the key. A stamp is the group's clock in microseconds, made unique.

use std::{marker::PhantomData, ops::ControlFlow};

use securanet_kv::Direction;
use securanet_model::UnixMillis;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    EngineError,
    keys::{Fields, Key, Table},
    tx::{ReadView, Tx},
};

/// The kinds of rows. Their numbers are part of the data format.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// This and the next four.
    Counters = 0x00,
    Bans = 0x10,
    Batches = 0x11,
    DmarcReports = 0x12,
    Suspects = 0x13,
    Records = 0x20,
    RecordsByMessageId = 0x21,
    Quarantine = 0x22,
    Unannounced = 0x23,
    Announced = 0x24,
    Training = 0x25,
    TrainingDays = 0x26,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct State {
    rows: u64,
    last_stamp: u64,
    /// No row has a lower stamp. Reading from here skips the deleted ones.
    floor: u64,
}

/// The rows of one kind.
pub(crate) struct Recent<T> {
    kind: u8,
    keep_millis: u64,
    rows_max: u64,
    value: PhantomData<T>,
}

/// The stamp and the key of a row.
pub(crate) type Stamped = (u64, Vec<u8>);

impl<T: Serialize + DeserializeOwned> Recent<T> {
    pub(crate) const fn new(kind: u8, keep_millis: u64, rows_max: u64) -> Self {
        Self { kind, keep_millis, rows_max, value: PhantomData }
    }

    pub(crate) fn get(&self, view: &ReadView<'_>, key: &[u8]) -> Result<Option<T>, EngineError> {
        Ok(view.get_record::<(u64, T)>(&self.part(view, 1).bytes(key))?.map(|(_, value)| value))
    }

    /// Writes a row; it is the newest one then.
    pub(crate) fn put(&self, tx: &mut Tx<'_>, clock: UnixMillis, key: &[u8], value: &T) -> Result<(), EngineError> {
        let mut state = self.state(&tx.view())?;
        let row = self.part(&tx.view(), 1).bytes(key);
        match tx.get_record::<u64>(&row)? {
            Some(stamp) => tx.delete(self.part(&tx.view(), 2).u64(stamp)),
            None => state.rows += 1,
        }
        state.last_stamp = (state.last_stamp + 1).max(clock.get().saturating_mul(1000));
        tx.put_record(row, &(state.last_stamp, value));
        tx.put(self.part(&tx.view(), 2).u64(state.last_stamp), key.to_vec());
        tx.put_record(self.part(&tx.view(), 0), &state);
        Ok(())
    }

    pub(crate) fn remove(&self, tx: &mut Tx<'_>, key: &[u8]) -> Result<(), EngineError> {
        let row = self.part(&tx.view(), 1).bytes(key);
        let Some(stamp) = tx.get_record::<u64>(&row)? else { return Ok(()) };
        let state = self.state(&tx.view())?;
        tx.delete(row);
        tx.delete(self.part(&tx.view(), 2).u64(stamp));
        let floor = if state.rows == 1 { state.last_stamp } else { state.floor };
        tx.put_record(self.part(&tx.view(), 0), &State { rows: state.rows.saturating_sub(1), floor, ..state });
        Ok(())
    }

    pub(crate) fn is_full(&self, view: &ReadView<'_>) -> Result<bool, EngineError> {
        Ok(self.state(view)?.rows >= self.rows_max)
    }

    /// The rows that were written after a stamp, oldest first.
    pub(crate) fn after(&self, view: &ReadView<'_>, stamp: u64, rows_max: usize) -> Result<Vec<Stamped>, EngineError> {
        let state = self.state(view)?;
        if state.rows == 0 || stamp >= state.last_stamp {
            return Ok(Vec::new());
        }
        let range = self.part(view, 2).u64(state.floor.max(stamp + 1)).to(self.part(view, 3));
        let stamped = |(index, key): (Vec<u8>, Vec<u8>)| {
            let mut fields = Fields::of(&index)?;
            fields.array::<2>()?;
            Ok((fields.u64()?, key))
        };
        view.scan(&range, Direction::Forward, rows_max)?.into_iter().map(stamped).collect()
    }

    /// The values of these rows; `cursor` becomes the stamp of the last one.
    pub(crate) fn read(&self, view: &ReadView<'_>, cursor: &mut u64, rows_max: usize) -> Result<Vec<T>, EngineError> {
        let mut values = Vec::new();
        for (stamp, key) in self.after(view, *cursor, rows_max)? {
            values.extend(self.get(view, &key)?);
            *cursor = stamp;
        }
        Ok(values)
    }

    /// Calls `each` with the keys from `first` on, and their values, until it returns false.
    pub(crate) fn visit<Start: DeserializeOwned>(
        &self,
        view: &ReadView<'_>,
        first: &[u8],
        mut each: impl FnMut(&[u8], Start) -> bool,
    ) -> Result<(), EngineError> {
        let range = self.part(view, 1).bytes(first).to(self.part(view, 2));
        view.visit_records(&range, Direction::Forward, |mut fields, (_, value): (u64, Start)| {
            fields.array::<2>()?;
            Ok(if each(fields.rest(), value) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })
    }

    /// The keys of the oldest rows that are too old or too many.
    pub(crate) fn expired(
        &self,
        view: &ReadView<'_>,
        now: UnixMillis,
        max: usize,
    ) -> Result<Vec<Stamped>, EngineError> {
        let excess = self.state(view)?.rows.saturating_sub(self.rows_max);
        let is_due = |at: u64, stamp: u64| at < excess || stamp / 1000 < now.minus_millis(self.keep_millis).get();
        if !self.after(view, 0, 1)?.iter().any(|(stamp, _)| is_due(0, *stamp)) {
            return Ok(Vec::new());
        }
        let oldest = (0..).zip(self.after(view, 0, max)?);
        Ok(oldest.take_while(|(at, (stamp, _))| is_due(*at, *stamp)).map(|(_, row)| row).collect())
    }

    /// Deletes expired rows after `written` rows were written, a few more than those.
    pub(crate) fn trim(&self, tx: &mut Tx<'_>, clock: UnixMillis, written: usize) -> Result<(), EngineError> {
        self.expired(&tx.view(), clock, written + 100)?.iter().try_for_each(|(_, key)| self.remove(tx, key))?;
        if let Some((floor, _)) = self.after(&tx.view(), 0, 1)?.pop() {
            let state = self.state(&tx.view())?;
            tx.put_record(self.part(&tx.view(), 0), &State { floor, ..state });
        }
        Ok(())
    }

    fn state(&self, view: &ReadView<'_>) -> Result<State, EngineError> {
        Ok(view.get_record(&self.part(view, 0))?.unwrap_or_default())
    }

    fn part(&self, view: &ReadView<'_>, part: u8) -> Key {
        view.key(Table::Recent).u8(self.kind).u8(part)
    }
}

#[cfg(test)]
mod tests {
    use securanet_kv::memory::MemoryStore;
    use securanet_model::GroupId;

    use super::*;
    use crate::Space;

    #[test]
    fn oldest_rows_are_deleted_by_number_and_by_age() {
        let (base, rows) = (MemoryStore::default(), Recent::<(u8, String)>::new(7, 1000, 3));
        let mut tx = Tx::new(&base, Space { group: GroupId::new(1), generation: 0 });
        let mut put = |key: u8, at| {
            rows.put(&mut tx, UnixMillis::new(at), &[key], &(key, "rest".to_owned())).unwrap();
            rows.trim(&mut tx, UnixMillis::new(at), 1).unwrap();
            rows.read(&tx.view(), &mut 0, 10).unwrap().into_iter().map(|(key, _)| key).collect::<Vec<_>>()
        };
        [1, 2].into_iter().for_each(|key| drop(put(key, 5000)));
        assert_eq!(put(3, 5000), [1, 2, 3]);
        assert_eq!(put(1, 5500), [2, 3, 1]);
        assert_eq!(put(4, 5500), [3, 1, 4]);
        assert_eq!(put(4, 6200), [1, 4]);
    }
}
