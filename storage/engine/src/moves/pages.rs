//! Reads pages of an account in the source, and writes them in the target.
//!
//! First all rows are copied in the order of their keys, then the noted changes in the order of their numbers. Both
//! have the values at the time of reading. A row that changes afterwards has a later note, so the target ends equal.

use std::{collections::BTreeSet, ops::ControlFlow};

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    AccountId, BlobId, EmailId,
    content::BlobRef,
    deleted::{Amount, STEP_ROWS},
    moves::{Cursor, Outgoing, PAGE_BYTES_MAX, Page, Position},
    record,
};

use super::{
    notes::Note,
    rows::{self, Kind},
    tables,
};
use crate::{
    EngineError,
    account::moving,
    keys::{Fields, SPACE_BYTES, Table},
    reachability::{self, Owner},
    tx::{ReadView, Tx},
};

/// Rows of a page: applying it must not delay the deliveries of the target for long.
const ROWS_MAX: usize = STEP_ROWS as usize / 4;
/// Deleted ranges of a page. Each costs the target a comparison for every later read of the entry.
const CLEARED_MAX: usize = 64;

/// A page while it is read.
struct Reader {
    page: Page,
    blobs: BTreeSet<BlobId>,
    bytes: usize,
    bytes_max: usize,
    blobs_max: usize,
}

/// The page that continues a position.
pub(super) fn read(
    view: &ReadView<'_>,
    outgoing: &Outgoing,
    position: &Position,
    bytes_max: u32,
    blobs_max: u32,
) -> Result<Page, EngineError> {
    let page = Page {
        sequence: position.sequence,
        version: outgoing.notes,
        next: position.cursor.clone(),
        cleared: Vec::new(),
        rows: Vec::new(),
        blobs: Vec::new(),
    };
    let bytes_max = bytes_max.min(PAGE_BYTES_MAX) as usize;
    let mut reader = Reader { page, blobs: BTreeSet::new(), bytes: 0, bytes_max, blobs_max: blobs_max.max(1) as usize };
    let account = outgoing.transfer.ticket.account;
    match &position.cursor {
        Cursor::Rows(after) => reader.rows(view, account, after)?,
        Cursor::Notes(first) => reader.notes(view, account, *first)?,
    }
    reader.page.blobs = reader.blobs.into_iter().map(|id| BlobRef { id, size_bytes: 0 }).collect();
    Ok(reader.page)
}

impl Reader {
    fn rows(&mut self, view: &ReadView<'_>, account: AccountId, after: &[u8]) -> Result<(), EngineError> {
        let after = [&view.space().prefix()[..], after].concat();
        for range in tables::ranges(view, account)? {
            let table = range.start[SPACE_BYTES];
            let range = range.after(&after);
            if range.end.as_ref().is_some_and(|end| *end <= range.start) {
                continue;
            }
            let mut is_full = false;
            view.visit(&range, Direction::Forward, |fields, value| {
                is_full = !self.add([&[table][..], fields.rest()].concat(), Some(value.to_vec()))?;
                Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            })?;
            if let Some((last, _)) = self.page.rows.last().filter(|_| is_full) {
                self.page.next = Cursor::Rows(last.clone());
                return Ok(());
            }
        }
        self.page.next = Cursor::Notes(0);
        Ok(())
    }

    fn notes(&mut self, view: &ReadView<'_>, account: AccountId, first: u64) -> Result<(), EngineError> {
        let of_account = rows::key(view.space(), Kind::Note, account);
        let range = KeyRange { start: of_account.clone().u64(first).into(), end: of_account.range().end };
        let mut seen: BTreeSet<Vec<u8>> = BTreeSet::new();
        let mut next = first;
        for (_, note) in view.scan(&range, Direction::Forward, ROWS_MAX)? {
            match record::decode::<Note>(&note)? {
                Note::Key(key) if seen.contains(&key) => {}
                Note::Key(key) => {
                    let value = view.get(&[&view.space().prefix()[..], &key[..]].concat())?;
                    if !self.add(key.clone(), value)? {
                        break;
                    }
                    seen.insert(key);
                }
                Note::Cleared(start, end) => {
                    if self.page.cleared.len() == CLEARED_MAX || !self.reserve(start.len() + end.len()) {
                        break;
                    }
                    self.page.cleared.push((start, end));
                }
            }
            next += 1;
        }
        self.page.next = Cursor::Notes(next);
        Ok(())
    }

    /// Adds a row unless the page is full.
    fn add(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<bool, EngineError> {
        if !self.reserve(key.len() + value.as_ref().map_or(0, Vec::len)) {
            return Ok(false);
        }
        if let Some(value) = value.as_ref().filter(|_| key.first() == Some(&(Table::EmailBlobs as u8))) {
            self.blobs.extend(record::decode::<Vec<BlobId>>(value)?);
        }
        self.page.rows.push((key, value));
        Ok(true)
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        let is_full = self.bytes + bytes > self.bytes_max
            || self.page.rows.len() >= ROWS_MAX
            || self.blobs.len() >= self.blobs_max;
        if is_full && self.bytes > 0 {
            return false;
        }
        self.bytes += bytes;
        true
    }
}

/// Writes a page with its references to blobs, and counts its emails. Returns false if it is invalid; the caller must
/// then roll back.
pub(super) fn write(
    tx: &mut Tx<'_>,
    account: AccountId,
    page: &Page,
    emails: &mut Amount,
) -> Result<bool, EngineError> {
    let space = tx.view().space().prefix();
    let absolute = |key: &[u8]| [&space[..], key].concat();
    for (start, end) in &page.cleared {
        let Some((table, prefix)) = tables::of_account(start, account) else { return Ok(false) };
        if tables::is_counted(table) || KeyRange::prefix(prefix).end.is_none_or(|limit| *end > limit) {
            return Ok(false);
        }
        tx.delete_range(KeyRange::new(absolute(start), absolute(end)));
    }
    let listed: BTreeSet<BlobId> = page.blobs.iter().map(|blob| blob.id).collect();
    let first_day = moving::first_duplicate_day(&tx.view())?;
    for (key, value) in &page.rows {
        let Some((table, _)) = tables::of_account(key, account) else { return Ok(false) };
        let key = absolute(key);
        let is_valid = match table {
            Table::Email => count(tx, &key, value.as_deref(), emails)?,
            Table::EmailBlobs => refer(tx, account, &key, value.as_deref(), &listed)?,
            // The shard has deleted that day, and would never do so again.
            Table::DuplicateDelivery if Fields::of(&key)?.u32()? < first_day => continue,
            _ => true,
        };
        match value {
            _ if !is_valid => return Ok(false),
            Some(value) => tx.put(key, value.clone()),
            None => tx.delete(key),
        }
    }
    Ok(true)
}

fn count(tx: &Tx<'_>, key: &[u8], value: Option<&[u8]>, emails: &mut Amount) -> Result<bool, EngineError> {
    if let Some(old) = tx.view().get(key)? {
        *emails = emails.minus(moving::email_amount(&old)?);
    }
    let Ok(new) = value.map(moving::email_amount).transpose() else { return Ok(false) };
    *emails = emails.plus(new.unwrap_or_default());
    Ok(true)
}

fn refer(
    tx: &mut Tx<'_>,
    account: AccountId,
    key: &[u8],
    value: Option<&[u8]>,
    listed: &BTreeSet<BlobId>,
) -> Result<bool, EngineError> {
    let mut fields = Fields::of(key)?;
    let _account = fields.u64()?;
    let (Ok(email), Ok(new)) = (fields.u64(), value.map(record::decode::<Vec<BlobId>>).transpose()) else {
        return Ok(false);
    };
    let owner = Owner::Email(account, EmailId::new(email));
    let old: Vec<BlobId> = tx.get_record(key)?.unwrap_or_default();
    let new = new.unwrap_or_default();
    old.iter().for_each(|blob| reachability::remove(tx, blob, owner));
    new.iter().for_each(|blob| reachability::add(tx, blob, owner));
    Ok(new.iter().all(|blob| listed.contains(blob)))
}

/// Deletes the next copied rows of an account that the shard does not serve, from an email on. Returns the first
/// email that is left.
pub(super) fn erase(tx: &mut Tx<'_>, account: AccountId, first: u64) -> Result<Option<u64>, EngineError> {
    if let Some(next) = moving::release_blobs(tx, account, EmailId::new(first))? {
        return Ok(Some(next.get()));
    }
    for range in tables::ranges(&tx.view(), account)? {
        // Most tables of most accounts are empty, and each range leaves a tombstone on the disk.
        if !tx.view().scan(&range, Direction::Forward, 1)?.is_empty() {
            tx.delete_range(range);
        }
    }
    Ok(None)
}
