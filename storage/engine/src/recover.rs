//! Recovery of a group from its only remaining replica (`securanet group recover`).
//!
//! The lost tail of the log may have issued numbers that are still in use elsewhere: UIDs and email ids in clients,
//! delivery keys in target groups, recipient positions and leases in gateways, replica ids in nodes. None of them may
//! be issued again, so every counter jumps further than the lost tail can have counted. Repeating a recovery is safe.

use securanet_model::{Reply, UnixMillis, request::Recover};

use crate::{EngineError, account, counter_jump::Jump, directory, queue, tx::Tx};

/// Applies one part of the recovery. The caller has checked that the command fits the kind of group.
pub(crate) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, jump: Jump, recover: &Recover) -> Result<Reply, EngineError> {
    let mailboxes = match recover {
        Recover::Directory { lost } => {
            directory::recover(tx, jump, lost)?;
            crate::contacts::recover(tx, jump, None)?;
            0
        }
        Recover::Queues { shards } => {
            queue::recover(tx, clock, jump, *shards)?;
            0
        }
        Recover::Accounts { first, last } => account::recover(tx, clock, jump, (*first, *last))?,
    };
    Ok(Reply::Recovered { mailboxes })
}

#[cfg(test)]
mod tests;
