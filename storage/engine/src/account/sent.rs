//! Copies of submitted messages in Sent, and detection of the client's own upload of the same message.
//!
//! Many clients append to Sent what they have just submitted. For [`WINDOW_MILLIS`] after a copy was stored, an APPEND
//! of a message with the same Message-ID to its mailbox returns the copy's UID and stores nothing; missing flags are
//! added to the copy. A copy that was moved or deleted is not found.
//!
//! The mailbox is the one with the special use `\Sent`, otherwise the one with the default name, otherwise a new one.
//! At most [`REMEMBERED_MAX`] copies per account are remembered; each new copy deletes expired entries, and the oldest
//! ones beyond the limit.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    Flags, KeyedHash, MailboxId, MailboxName, SpecialUse, SystemFlags, Uid, UnixMillis,
    account::{AccountReply, UidMap},
    content::{NewMessage, Sealed},
};

use super::{
    change::{Change, Step},
    duplicates,
    emails::{self, Incoming},
    instances::Mailbox,
    mailboxes, names,
    records::{MailboxRow, SentCopy},
};
use crate::{EngineError, keys::Table};

/// Time after the copy was stored in which an upload of the same message returns it.
pub(super) const WINDOW_MILLIS: u64 = 10 * 60 * 1000;
/// Maximum number of remembered copies of an account: the submissions of a busy account within the window.
pub(super) const REMEMBERED_MAX: usize = 256;

/// Stores a copy of a submitted message, once per key.
pub(super) fn keep(change: &mut Change<'_, '_>, message: &NewMessage, key: &KeyedHash) -> Step<AccountReply> {
    if duplicates::is_duplicate(&change.tx.view(), change.keys, change.stamp, key)? {
        return Ok(AccountReply::Uids(UidMap::default()));
    }
    duplicates::record(change.tx, change.keys, change.stamp, key)?;
    let no_prefix = Sealed::plain(1, Vec::new());
    let incoming = Incoming { message, prefix: &no_prefix, prefix_size_bytes: 0 };
    emails::check_quota(change, &[incoming])?;
    let mailbox = mailbox(change)?;
    let mut mailbox = Mailbox::open(change, mailbox)?;
    let row = mailboxes::row(change, mailbox.id)?;
    let email = emails::create(change, incoming)?;
    let uid = mailbox.add_instance(change, email, incoming.size_bytes(), Flags::new(SystemFlags::SEEN, []))?;
    if let Some(own) = message.thread_keys.first() {
        delete_old_copies(change)?;
        let copy = SentCopy { mailbox: mailbox.id, uid, at: change.stamp };
        change.tx.put_record(change.keys.sent_copy(own), &copy);
    }
    mailbox.close(change);
    Ok(AccountReply::Uids(UidMap { uid_validity: Some(row.uid_validity), from: Vec::new(), to: vec![uid] }))
}

/// The existing copy that matches an upload of this message to this mailbox.
pub(super) fn copy_of(
    change: &Change<'_, '_>,
    mailbox: MailboxId,
    message: &NewMessage,
) -> Result<Option<Uid>, EngineError> {
    // The first key is that of the message itself. Without a Message-ID it is derived from the content, which is
    // unique.
    let Some(own) = message.thread_keys.first() else { return Ok(None) };
    let copy: Option<SentCopy> = change.tx.get_record(&change.keys.sent_copy(own))?;
    let Some(copy) = copy.filter(|copy| copy.mailbox == mailbox && !is_expired(copy, change.stamp)) else {
        return Ok(None);
    };
    let is_there = change.tx.contains(&change.keys.instance(mailbox, copy.uid))?;
    Ok(is_there.then_some(copy.uid))
}

fn is_expired(copy: &SentCopy, now: UnixMillis) -> bool {
    now.millis_since(copy.at) >= WINDOW_MILLIS
}

fn mailbox(change: &mut Change<'_, '_>) -> Step<MailboxId> {
    if let Some(mailbox) = with_special_use(change)? {
        return Ok(mailbox);
    }
    let text = SpecialUse::Sent.default_name();
    let name = MailboxName::parse(text).map_err(|error| EngineError::Inconsistent(format!("{text}: {error}")))?;
    match names::find(&change.tx.view(), change.keys, &name)? {
        Some(mailbox) => Ok(mailbox),
        None => mailboxes::make(change, &name, Some(SpecialUse::Sent)),
    }
}

/// Finds the mailbox with the special use `\Sent`. It is created with the account, so it is usually among the first
/// ones.
fn with_special_use(change: &Change<'_, '_>) -> Result<Option<MailboxId>, EngineError> {
    let mut found = None;
    if !mailboxes::has_use(&change.row, SpecialUse::Sent) {
        return Ok(found);
    }
    let all = change.keys.table(Table::Mailbox).range();
    change.tx.view().visit_records(&all, Direction::Forward, |mut fields, row: MailboxRow| {
        let _account = fields.u64()?;
        let mailbox = fields.u32()?;
        if row.special_use != Some(SpecialUse::Sent) {
            return Ok(ControlFlow::Continue(()));
        }
        found = Some(MailboxId::new(mailbox));
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// Makes room for one more copy: deletes expired entries, and the oldest ones beyond the limit.
fn delete_old_copies(change: &mut Change<'_, '_>) -> Result<(), EngineError> {
    let mut left: Vec<(UnixMillis, KeyedHash)> = Vec::new();
    let mut over = Vec::new();
    let all = change.keys.table(Table::SentCopy).range();
    change.tx.view().visit_records(&all, Direction::Forward, |mut fields, copy: SentCopy| {
        fields.u64()?;
        let key = KeyedHash(fields.array()?);
        if is_expired(&copy, change.stamp) {
            over.push(key)
        } else {
            left.push((copy.at, key))
        }
        Ok(ControlFlow::Continue(()))
    })?;
    left.sort_unstable_by_key(|(at, key)| (*at, key.0));
    let too_many = (left.len() + 1).saturating_sub(REMEMBERED_MAX);
    over.extend(left.into_iter().take(too_many).map(|(_, key)| key));
    over.iter().for_each(|key| change.tx.delete(change.keys.sent_copy(key)));
    Ok(())
}
