//! Delivery of a message to accounts of this group. This is the hot path.
//!
//! A small message that starts a thread writes eleven rows: the account, the counters of INBOX, the domain, the email,
//! its content, its instance with two indexes, its thread key, its change log entry, and the row for duplicate
//! detection. Recipients are independent: a refused one changes nothing and does not affect the others.

use securanet_model::{
    Flags, MailboxId, MailboxName, UnixMillis,
    account::{AccountRef, AccountRefusal},
    delivery::{Deliver, DeliverTo, Delivered, QuotaRule},
    level::Level,
    screening::JUNK_FOLDER,
};

use super::{
    change::{Change, Step, Stop, row_of},
    duplicates,
    emails::{self, Incoming},
    instances::Mailbox,
    junk,
    mailboxes::INBOX,
    names,
    tables::AccountKeys,
};
use crate::{EngineError, level, moves::gate, tx::Tx};

/// Delivers to each recipient; the outcomes are in their order.
pub(super) fn deliver(tx: &mut Tx<'_>, stamp: UnixMillis, deliver: &Deliver) -> Result<Vec<Delivered>, EngineError> {
    let mut outcomes = Vec::with_capacity(deliver.to.len());
    for to in &deliver.to {
        let savepoint = tx.savepoint();
        match deliver_to(tx, stamp, deliver, to) {
            Ok(outcome) => {
                tx.release(savepoint);
                outcomes.push(outcome);
            }
            Err(Stop::Refused(refusal)) => {
                tx.rollback(savepoint);
                outcomes.push(Delivered::Refused(refusal));
            }
            Err(Stop::Engine(error)) => return Err(error),
        }
    }
    gate::redirect(tx, stamp, deliver, &mut outcomes)?;
    Ok(outcomes)
}

fn deliver_to(tx: &mut Tx<'_>, stamp: UnixMillis, deliver: &Deliver, to: &DeliverTo) -> Step<Delivered> {
    let row = match row_of(&tx.view(), to.account) {
        Err(Stop::Refused(AccountRefusal::WrongEpoch(epoch))) if gate::has_arrived(&tx.view(), to.account.id)? => {
            row_of(&tx.view(), AccountRef { epoch, ..to.account })?
        }
        row => row?,
    };
    let keys = AccountKeys::new(tx.view().space(), to.account.id);
    let mut change = Change::begin(tx, stamp, keys, row);
    if let Some(key) = &to.duplicate_key {
        if duplicates::is_duplicate(&change.tx.view(), change.keys, stamp, key)? {
            duplicates::count(change.tx)?;
            return Ok(Delivered::Duplicate);
        }
        duplicates::record(change.tx, change.keys, stamp, key)?;
    }
    let incoming = Incoming { message: &deliver.message, prefix: &to.prefix, prefix_size_bytes: to.prefix_size_bytes };
    if deliver.quota == QuotaRule::Enforced {
        emails::check_quota(&change, &[incoming])?;
    }
    let mailbox = match to.folder.as_deref() {
        Some(JUNK_FOLDER) if level::level(&change.tx.view())? >= Level::SCREENING => junk::mailbox(&mut change)?,
        name => folder(&change, name)?,
    };
    let mut mailbox = Mailbox::open(&change, mailbox)?;
    let email = emails::create(&mut change, incoming)?;
    let uid = mailbox.add_instance(&mut change, email, incoming.size_bytes(), Flags::default())?;
    let stored = Delivered::Stored { mailbox: mailbox.id, uid, email };
    mailbox.close(&mut change);
    change.close()?;
    Ok(stored)
}

/// The mailbox of a subaddress, found case-insensitively; INBOX when there is none or the text is not a mailbox name.
fn folder(change: &Change<'_, '_>, folder: Option<&str>) -> Result<MailboxId, EngineError> {
    let Some(name) = folder.and_then(|folder| MailboxName::parse(folder).ok()) else { return Ok(INBOX) };
    Ok(names::find_without_case(&change.tx.view(), change.keys, &name)?.unwrap_or(INBOX))
}
