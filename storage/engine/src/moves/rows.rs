//! The keys and records of [`Table::Move`] in a shard.

use securanet_model::{
    AccountId, Epoch, GroupId,
    moves::{Outgoing, Phase, Position, Residence, Transfer},
};
use serde::{Deserialize, Serialize};

use crate::{
    EngineError,
    account::moving,
    keys::{Key, Space, Table},
    tx::{ReadView, Tx},
};

/// The kinds of rows, with the other fields of their keys and their values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// No field: the [`Summary`].
    Summary = 0,
    /// `account u64`: a [`Record`].
    Record = 1,
    /// `account u64`: empty; an outgoing move that has a next step.
    Unfinished = 2,
    /// `account u64`: empty; an outgoing move in [`Phase::Retained`].
    Retained = 3,
    /// `account u64 | number u64`: a noted change.
    Note = 4,
}

/// What each entry needs to know. It exists from the shard's first step on.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) is_in_doubt: bool,
    pub(super) last_attempt: u64,
    /// The accounts whose changes are noted.
    pub(super) running: Vec<AccountId>,
}

/// What the shard knows of the moves of one account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) outgoing: Option<Outgoing>,
    /// Stays until the account returns.
    pub(super) redirect: Option<Redirect>,
    /// The latest attempt to move it here. It stays, so that earlier ones are refused.
    pub(super) incoming: Option<Incoming>,
    /// The shard was recovered, and may have lost an import.
    pub(super) is_expected: bool,
}

/// Where an account has gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Redirect {
    pub(super) group: GroupId,
    pub(super) epoch: Epoch,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Incoming {
    pub(super) transfer: Transfer,
    pub(super) state: Import,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Import {
    Running(Position),
    /// The emails below this id no longer refer to blobs.
    Discarding(u64),
    Discarded,
    Activated,
}

impl Record {
    pub(super) fn phase(&self) -> Option<Phase> {
        self.outgoing.as_ref().map(|outgoing| outgoing.phase)
    }

    /// The attempt whose rows the shard has without having activated them.
    pub(super) fn imported(&self) -> Option<Transfer> {
        let incoming = self.incoming.as_ref()?;
        matches!(incoming.state, Import::Running(_) | Import::Discarding(_)).then_some(incoming.transfer)
    }

    /// The attempt that last brought the account here.
    pub(super) fn activated(&self) -> Option<Transfer> {
        self.incoming.as_ref().filter(|incoming| incoming.state == Import::Activated).map(|incoming| incoming.transfer)
    }

    pub(super) fn residence(&self, view: &ReadView<'_>, account: AccountId) -> Result<Residence, EngineError> {
        let live = moving::epoch(view, account)?;
        let arrived = self.activated().map(|transfer| transfer.epoch);
        Ok(Residence {
            live,
            latest: live.max(arrived).max(self.redirect.map(|redirect| redirect.epoch)),
            moved_to: self.redirect.map(|redirect| redirect.group),
            came_from: self.activated().map(|transfer| transfer.ticket.source),
        })
    }
}

pub(super) fn of_kind(space: Space, kind: Kind) -> Key {
    space.key(Table::Move).u8(kind as u8)
}

pub(super) fn key(space: Space, kind: Kind, account: AccountId) -> Key {
    of_kind(space, kind).u64(account.get())
}

pub(super) fn summary(view: &ReadView<'_>) -> Result<Option<Summary>, EngineError> {
    view.get_record(&of_kind(view.space(), Kind::Summary))
}

pub(super) fn change_summary<T>(tx: &mut Tx<'_>, change: impl FnOnce(&mut Summary) -> T) -> Result<T, EngineError> {
    let stored = summary(&tx.view())?;
    let mut changed = stored.clone().unwrap_or_default();
    let result = change(&mut changed);
    if stored.as_ref() != Some(&changed) {
        tx.put_record(of_kind(tx.view().space(), Kind::Summary), &changed);
    }
    Ok(result)
}

pub(super) fn get(view: &ReadView<'_>, account: AccountId) -> Result<Record, EngineError> {
    Ok(view.get_record(&key(view.space(), Kind::Record, account))?.unwrap_or_default())
}

/// Writes a record, and keeps the indexes and the summary in step with it.
pub(super) fn store(tx: &mut Tx<'_>, account: AccountId, record: &Record) -> Result<(), EngineError> {
    let space = tx.view().space();
    let index = |phase: Phase| if matches!(phase, Phase::Retained(_)) { Kind::Retained } else { Kind::Unfinished };
    let before = get(&tx.view(), account)?.phase().map(index);
    let after = record.phase().map(index);
    if before != after {
        if let Some(kind) = before {
            tx.delete(key(space, kind, account));
        }
        if let Some(kind) = after {
            tx.put(key(space, kind, account), Vec::new());
        }
    }
    if *record == Record::default() {
        tx.delete(key(space, Kind::Record, account));
    } else {
        tx.put_record(key(space, Kind::Record, account), record);
    }
    let is_running = matches!(record.phase(), Some(Phase::Copying | Phase::Frozen));
    change_summary(tx, |summary| {
        summary.running.retain(|running| *running != account);
        summary.running.extend(is_running.then_some(account));
        summary.running.sort_unstable();
    })
}
