//! Moves of accounts between shards ([`securanet_model::moves`]).
//!
//! [`source`] and [`target`] apply the steps, [`notes`] records what changes during the copy, [`pages`] reads it, and
//! [`gate`] decides what other requests get meanwhile. The directory's rows are in `directory/moves.rs`.
//!
//! Invariants: rows of an account are invisible without its account row, which only Release removes and only Activate
//! adds; a shard deletes retained or imported rows only while it has no such row. A shard that never took part in a
//! move has no row in [`crate::keys::Table::Move`], and an entry costs it one lookup.

pub(crate) mod gate;
pub(crate) mod notes;
mod pages;
mod query;
mod rows;
mod source;
mod tables;
mod target;
#[cfg(test)]
mod tests;

use securanet_model::{
    GroupId, Reply, UnixMillis,
    moves::{MoveCommand, MoveRefusal, MoveReply},
};

pub(crate) use self::query::answer;
use crate::{EngineError, directory, tx::Tx};

type Outcome = Result<MoveReply, EngineError>;

const OUTDATED: MoveReply = MoveReply::Refused(MoveRefusal::Outdated);
const INVALID: MoveReply = MoveReply::Refused(MoveRefusal::Invalid);

/// Applies a step. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, command: &MoveCommand) -> Result<Reply, EngineError> {
    use MoveCommand as C;
    let group = tx.view().space().group;
    let is_shard = group != GroupId::DIRECTORY;
    // Release must see the changes of earlier requests in the same entry.
    notes::record(tx)?;
    Ok(Reply::Move(match command {
        C::Directory(step) if !is_shard => directory::moves::apply(tx, clock, step)?,
        C::Source(transfer, step) if is_shard && transfer.ticket.source == group => {
            source::apply(tx, clock, transfer, step)?
        }
        C::Target(transfer, step) if is_shard && transfer.ticket.target == group => {
            target::apply(tx, clock, transfer, step)?
        }
        C::Begin(ticket) if is_shard && ticket.source == group => source::begin(tx, clock, *ticket)?,
        C::Suspect(ticket) if is_shard && ticket.source == group => source::suspect(tx, clock, *ticket)?,
        C::Supersede(ticket, epoch) if is_shard && ticket.source == group => {
            source::supersede(tx, clock, *ticket, *epoch)?
        }
        C::Expect(account) if is_shard => target::expect(tx, *account)?,
        C::Doubt if is_shard => source::doubt(tx, clock)?,
        C::Trust if is_shard => {
            rows::change_summary(tx, |summary| summary.is_in_doubt = false)?;
            MoveReply::Done
        }
        C::Directory(_)
        | C::Source(..)
        | C::Target(..)
        | C::Begin(_)
        | C::Suspect(_)
        | C::Supersede(..)
        | C::Expect(_)
        | C::Doubt
        | C::Trust => return Ok(Reply::WrongGroup),
    }))
}
