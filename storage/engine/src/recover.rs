//! Recovery of a group from its only remaining replica (`securanet group recover`).
//!
//! The lost tail of the log may have issued numbers that are still in use elsewhere: UIDs and email ids in clients,
//! delivery keys in target groups, recipient positions and leases in gateways, replica ids in nodes. None of them may
//! be issued again, so every counter jumps further than the lost tail can have counted. Repeating a recovery is safe.

use securanet_model::{Reply, UnixMillis, request::Recover};

use crate::{EngineError, account, directory, queue, tx::Tx};

/// Applies one part of the recovery. The caller has checked that the command fits the kind of group.
pub(crate) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, recover: &Recover) -> Result<Reply, EngineError> {
    let mailboxes = match recover {
        Recover::Directory { lost } => {
            directory::recover(tx, lost)?;
            crate::contacts::recover(tx, None)?;
            0
        }
        Recover::Queues { shards } => {
            queue::recover(tx, clock, *shards)?;
            0
        }
        Recover::Accounts { first, last } => account::recover(tx, clock, (*first, *last))?,
    };
    Ok(Reply::Recovered { mailboxes })
}

#[cfg(test)]
mod tests;
