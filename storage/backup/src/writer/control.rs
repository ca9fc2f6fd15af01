//! What other threads can ask of a writer, and what it tells them.

use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use securanet_model::UnixMillis;

use super::Status;
use crate::{BackupError, format::names::time_text};

/// A chain is a full copy that a lock may keep for months, so a stolen token must not fill the storage with them.
const FULL_PAUSE_MILLIS: u64 = 24 * 3600 * 1000;
/// Mail that was acknowledged a second before a restorable time is in the restore, whatever the leaders' clocks say.
const ACKNOWLEDGED_MILLIS: u64 = 1000;

/// Requests to a writer, and its status.
#[derive(Default)]
pub struct Control {
    shared: Mutex<Shared>,
    changed: Condvar,
}

#[derive(Default)]
struct Shared {
    status: Status,
    requests: Requests,
    last_full: Option<UnixMillis>,
    is_stopped: bool,
}

/// Requests that the writer has not taken yet.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Requests {
    /// A time that should become restorable.
    pub(super) until: Option<UnixMillis>,
    /// When a new chain was requested.
    pub(super) full: Option<UnixMillis>,
}

/// A new chain was requested too soon after the last request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("only one full backup can be requested in a day; the next is possible at {}", time_text(*.0))]
pub struct FullRefused(pub UnixMillis);

impl Control {
    /// The writer's state after its last step.
    pub fn status(&self) -> Status {
        self.shared.lock().status.clone()
    }

    /// Requests a round, with `full` also a new chain. All earlier mail is restorable when [`Status::restorable_until`]
    /// reaches the result, and the new chain is complete when [`Status::is_full_pending`] is false.
    ///
    /// # Errors
    /// [`FullRefused`].
    pub fn request(&self, full: bool, now: UnixMillis) -> Result<UnixMillis, FullRefused> {
        let mut shared = self.shared.lock();
        if full && !shared.status.is_full_pending {
            let next = shared.last_full.filter(|last| *last <= now).map(|last| last.plus_millis(FULL_PAUSE_MILLIS));
            next.filter(|next| *next > now).map_or(Ok(()), |next| Err(FullRefused(next)))?;
            shared.last_full = Some(now);
            shared.requests.full = Some(now);
            shared.status.is_full_pending = true;
        }
        // The clock may have been set back since the writer's last step.
        shared.status.restorable_until = shared.status.restorable_until.filter(|until| *until <= now);
        let until = now.plus_millis(ACKNOWLEDGED_MILLIS);
        shared.requests.until = shared.requests.until.max(Some(until));
        self.changed.notify_all();
        Ok(until)
    }

    pub(super) fn take_requests(&self) -> Requests {
        std::mem::take(&mut self.shared.lock().requests)
    }

    pub(super) fn has_requests(&self) -> bool {
        self.shared.lock().requests != Requests::default()
    }

    pub(super) fn note_last_full(&self, time: Option<UnixMillis>) {
        let mut shared = self.shared.lock();
        shared.last_full = shared.last_full.max(time);
    }

    pub(super) fn publish(&self, mut status: Status) {
        let mut shared = self.shared.lock();
        status.is_full_pending |= shared.requests.full.is_some();
        shared.status = status;
    }

    pub(super) fn stop(&self) {
        self.shared.lock().is_stopped = true;
        self.changed.notify_all();
    }

    /// Waits for this time; with `wakes`, only until there is a request.
    pub(super) fn sleep(&self, time: Duration, wakes: bool) -> Result<(), BackupError> {
        let end = Instant::now() + time;
        let mut shared = self.shared.lock();
        let waits = |shared: &mut Shared| !shared.is_stopped && (!wakes || shared.requests == Requests::default());
        self.changed.wait_while_until(&mut shared, waits, end);
        if shared.is_stopped { Err(BackupError::Stopped) } else { Ok(()) }
    }
}
