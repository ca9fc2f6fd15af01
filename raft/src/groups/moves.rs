//! The settings of account moves. Moves are requested and listed with commands and queries of the directory group.

use std::{sync::Arc, time::Duration};

use super::Groups;
use crate::MoveConditions;

impl Groups {
    /// Sets what moves know about other stores. Without it they look only at this store's disk, assume that there is no
    /// backup, and delete retained rows only while this node also leads their target.
    pub fn set_move_conditions(&self, conditions: Arc<dyn MoveConditions>) {
        *self.0.router.moves.conditions.lock() = Some(conditions);
    }

    /// Sets how long a source retains the rows of a moved account, instead of a day.
    pub fn set_move_retention(&self, retention: Duration) {
        let millis = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        *self.0.router.moves.retention_millis.lock() = Some(millis);
    }
}
