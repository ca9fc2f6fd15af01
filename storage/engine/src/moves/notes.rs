//! Notes the keys and ranges of an account that change while it is copied.
//!
//! They are taken from the changes of the whole entry, so no command has to know about moves. A note has no value:
//! the page that includes it reads the current one.

use securanet_model::{
    AccountId,
    moves::{Outgoing, Phase},
};
use serde::{Deserialize, Serialize};

use super::{
    rows::{self, Kind},
    tables,
};
use crate::{EngineError, account::moving, keys::SPACE_BYTES, tx::Tx};

/// More notes abort the attempt: they would fill the disk while the target is unreachable.
const NOTES_MAX: u64 = 4_000_000;

/// What has changed. Keys are without their space.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Note {
    Key(Vec<u8>),
    Cleared(Vec<u8>, Vec<u8>),
}

/// Notes the changes of the entry so far. Noting a change twice does no harm.
pub(crate) fn record(tx: &mut Tx<'_>) -> Result<(), EngineError> {
    for account in rows::summary(&tx.view())?.map(|summary| summary.running).unwrap_or_default() {
        let mut record = rows::get(&tx.view(), account)?;
        let Some(outgoing) = &mut record.outgoing else { continue };
        match changes(tx, account)? {
            Some(notes) if notes.is_empty() => continue,
            Some(notes) if outgoing.notes < NOTES_MAX => append(tx, outgoing, &notes),
            Some(_) | None => outgoing.phase = Phase::Aborted,
        }
        rows::store(tx, account, &record)?;
    }
    Ok(())
}

/// The changes, ranges first; none if the account was removed.
fn changes(tx: &Tx<'_>, account: AccountId) -> Result<Option<Vec<Note>>, EngineError> {
    if moving::epoch(&tx.view(), account)?.is_none() {
        return Ok(None);
    }
    let mut notes = Vec::new();
    for range in tx.cleared_ranges() {
        let start = &range.start[SPACE_BYTES..];
        let (Some((table, _)), Some(end)) = (tables::of_account(start, account), &range.end) else { continue };
        if tables::is_counted(table) {
            return Ok(None);
        }
        notes.push(Note::Cleared(start.to_vec(), end[SPACE_BYTES..].to_vec()));
    }
    let keys = tx.written_keys().map(|key| &key[SPACE_BYTES..]);
    notes.extend(keys.filter(|key| tables::of_account(key, account).is_some()).map(|key| Note::Key(key.to_vec())));
    Ok(Some(notes))
}

fn append(tx: &mut Tx<'_>, outgoing: &mut Outgoing, notes: &[Note]) {
    let of_account = rows::key(tx.view().space(), Kind::Note, outgoing.transfer.ticket.account);
    for note in notes {
        tx.put_record(of_account.clone().u64(outgoing.notes), note);
        outgoing.notes += 1;
    }
}

/// Deletes the notes of an attempt.
pub(super) fn forget(tx: &mut Tx<'_>, outgoing: &Outgoing) {
    if outgoing.notes > 0 {
        tx.delete_range(rows::key(tx.view().space(), Kind::Note, outgoing.transfer.ticket.account).range());
    }
}
