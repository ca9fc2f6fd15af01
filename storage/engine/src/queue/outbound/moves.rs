//! State transitions of recipients: they update the row, the index of the state and the counters together.
//!
//! Invariant: a recipient has exactly the index rows of its state. `Waiting`: one in
//! [`crate::keys::Table::OutboundWaiting`], and one more if it was unreached. `Taken` and `Sending`: one in
//! [`crate::keys::Table::OutboundTaken`]. All other states: none.

use securanet_model::{
    UnixMillis,
    outbound::{RecipientId, State},
};

use super::{
    change::Change,
    rows::{Recipient, Slot, less},
};
use crate::EngineError;

impl Change<'_, '_> {
    /// Makes a recipient wait until `due`.
    pub(super) fn wait(&mut self, place: RecipientId, row: &mut Recipient, due: UnixMillis) -> Result<(), EngineError> {
        self.move_to(place, row, State::Waiting { due }, false)
    }

    /// Makes a recipient wait because no host of its destination was reachable.
    pub(super) fn wait_unreached(
        &mut self,
        place: RecipientId,
        row: &mut Recipient,
        due: UnixMillis,
    ) -> Result<(), EngineError> {
        self.move_to(place, row, State::Waiting { due }, true)
    }

    /// Changes the state of a recipient.
    pub(super) fn move_to(
        &mut self,
        place: RecipientId,
        row: &mut Recipient,
        state: State,
        unreached: bool,
    ) -> Result<(), EngineError> {
        self.leave(place, row)?;
        row.state = state;
        row.unreached = unreached;
        self.enter(place, row)?;
        self.store(place, row);
        Ok(())
    }

    /// Adds the index rows and counts of a recipient's state.
    pub(super) fn enter(&mut self, place: RecipientId, row: &Recipient) -> Result<(), EngineError> {
        match row.state {
            State::Waiting { due } => {
                let name = &row.to.destination;
                let slot = Slot { due, place };
                self.tx.put(self.keys.waiting(name, row.class, slot), Vec::new());
                if row.unreached {
                    self.tx.put(self.keys.unreached(name, place), Vec::new());
                }
                self.destination(name)?.add(row.class, slot, row.unreached);
                self.counters.waiting = self.counters.waiting.saturating_add(1);
                if due <= self.clock {
                    self.touch();
                }
            }
            State::Taken { epoch } | State::Sending { epoch, .. } => {
                self.tx.put(self.keys.taken(epoch, place), Vec::new());
                self.counters.taken = self.counters.taken.saturating_add(1);
            }
            State::Held => self.counters.held = self.counters.held.saturating_add(1),
            State::Delivered | State::Failed | State::Cancelled => {}
        }
        Ok(())
    }

    /// Removes the index rows and counts of a recipient's state.
    pub(super) fn leave(&mut self, place: RecipientId, row: &Recipient) -> Result<(), EngineError> {
        match row.state {
            State::Waiting { due } => {
                let name = &row.to.destination;
                let slot = Slot { due, place };
                self.tx.delete(self.keys.waiting(name, row.class, slot));
                if row.unreached {
                    self.tx.delete(self.keys.unreached(name, place));
                }
                self.destination(name)?.remove(row.class, slot, row.unreached)?;
                self.counters.waiting = less(self.counters.waiting)?;
            }
            State::Taken { epoch } | State::Sending { epoch, .. } => {
                self.tx.delete(self.keys.taken(epoch, place));
                self.counters.taken = less(self.counters.taken)?;
            }
            State::Held => self.counters.held = less(self.counters.held)?,
            State::Delivered | State::Failed | State::Cancelled => {}
        }
        Ok(())
    }
}
