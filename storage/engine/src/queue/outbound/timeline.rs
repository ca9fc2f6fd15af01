//! The timeline: an index by time of everything that becomes due.
//!
//! Each kind of entry has its own line. Reads start at the line's earliest time, which is stored in the counters. This
//! avoids a cost: deleted rows stay on the disk as tombstones until compaction, and a read from the start of the line
//! would pass all of them.

use std::ops::ControlFlow;

use securanet_kv::{Direction, KeyRange};
use securanet_model::UnixMillis;

use super::{
    change::Change,
    rows::{Class, Counters, Keys, NEVER},
};
use crate::{
    EngineError,
    keys::{Fields, Key, Table},
    tx::ReadView,
};

/// The number of lines.
pub(super) const LINES: usize = 7;

/// A line of the timeline. The numbers are part of the stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Line {
    /// Destinations by the earliest due time of their normal messages (subject: the destination).
    Normal = 0,
    /// Destinations by the earliest due time of their bulk mail (subject: the destination).
    Bulk = 1,
    /// Items with a DSN to send about ended recipients (subject: the item).
    End = 2,
    /// Items with a delay notice to send (subject: the item).
    Delay = 3,
    /// Destinations to be probed (subject: the destination).
    Probe = 4,
    /// Leases by their expiry (subject: the epoch).
    Lease = 5,
    /// Closed items by the time at which they were closed (subject: the item).
    Closed = 6,
}

impl Line {
    pub(super) const ALL: [Self; LINES] =
        [Self::Normal, Self::Bulk, Self::End, Self::Delay, Self::Probe, Self::Lease, Self::Closed];

    /// The line of the destinations with waiting recipients of a class.
    pub(super) const fn of(class: Class) -> Self {
        match class {
            Class::Normal => Self::Normal,
            Class::Bulk => Self::Bulk,
        }
    }
}

impl Keys {
    /// The key prefix of a line's entries at a time.
    pub(super) fn line(self, line: Line, at: UnixMillis) -> Key {
        self.0.key(Table::OutboundTimeline).u8(line as u8).u64(at.get())
    }
}

impl Change<'_, '_> {
    /// Moves a subject on a line from one time to another; `None` means that it is not on the line.
    pub(super) fn reset(&mut self, line: Line, subject: &[u8], from: Option<UnixMillis>, to: Option<UnixMillis>) {
        if from == to {
            return;
        }
        let at = line as usize;
        if let Some(time) = from {
            self.tx.delete(self.keys.line(line, time).bytes(subject));
            self.stale[at] |= self.counters.earliest[at] == time;
        }
        if let Some(time) = to {
            self.tx.put(self.keys.line(line, time).bytes(subject), Vec::new());
            self.counters.earliest[at] = self.counters.earliest[at].min(time);
            if time <= self.clock && line != Line::Closed {
                self.touch();
            }
        }
    }

    /// Looks up the earliest time of each line whose earliest row was removed. No row is before the old one.
    pub(super) fn refresh_lines(&mut self) -> Result<(), EngineError> {
        for line in Line::ALL {
            let at = line as usize;
            if !self.stale[at] {
                continue;
            }
            let mut earliest = NEVER;
            let range = rest(self.keys, line, self.counters.earliest[at]);
            self.tx.view().visit(&range, Direction::Forward, |mut fields, _| {
                fields.u8()?;
                earliest = UnixMillis::new(fields.u64()?);
                Ok(ControlFlow::Break(()))
            })?;
            self.counters.earliest[at] = earliest;
        }
        Ok(())
    }
}

/// Calls `each` with the entries of a line up to `now`, oldest first, until it breaks. `after` is the last entry of the
/// previous page.
pub(super) fn until_now(
    view: &ReadView<'_>,
    counters: &Counters,
    line: Line,
    now: UnixMillis,
    after: Option<&(UnixMillis, String)>,
    mut each: impl FnMut(UnixMillis, Fields<'_>) -> Result<ControlFlow<()>, EngineError>,
) -> Result<(), EngineError> {
    let keys = Keys(view.space());
    let mut range = rest(keys, line, counters.earliest[line as usize]);
    if let Some((at, subject)) = after {
        range = range.after(&keys.line(line, *at).bytes(subject.as_bytes()));
    }
    if counters.earliest[line as usize] > now || range.end.as_ref().is_some_and(|end| *end <= range.start) {
        return Ok(());
    }
    view.visit(&range, Direction::Forward, |mut fields, _| {
        fields.u8()?;
        let at = UnixMillis::new(fields.u64()?);
        if at > now { Ok(ControlFlow::Break(())) } else { each(at, fields) }
    })
}

/// The keys of a line from a time on.
fn rest(keys: Keys, line: Line, from: UnixMillis) -> KeyRange {
    let end = keys.0.key(Table::OutboundTimeline).u8(line as u8).range().end;
    KeyRange { start: keys.line(line, from).into(), end }
}
