//! Lookup of mailboxes by name, and of the mailboxes below a name.
//!
//! Names are case-sensitive except for INBOX. The rows are sorted by the name in lower case first, so that the
//! case-insensitive lookup of a subaddress takes one seek. Only ASCII letters are folded: Unicode tables differ between
//! releases, and replicas of two releases must agree.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{MailboxId, MailboxName};

use super::tables::AccountKeys;
use crate::{
    EngineError,
    keys::Fields,
    tx::{ReadView, Tx},
};

/// The mailbox of this name.
pub(super) fn find(
    view: &ReadView<'_>,
    keys: AccountKeys,
    name: &MailboxName,
) -> Result<Option<MailboxId>, EngineError> {
    view.get_record(&keys.name(name))
}

/// The mailbox of this name, case-insensitively. An exact match wins, then the first name in byte order.
pub(super) fn find_without_case(
    view: &ReadView<'_>,
    keys: AccountKeys,
    name: &MailboxName,
) -> Result<Option<MailboxId>, EngineError> {
    let mut found = find(view, keys, name)?;
    if found.is_none() {
        view.visit_records(&keys.names_without_case(name).range(), Direction::Forward, |_, mailbox| {
            found = Some(mailbox);
            Ok(ControlFlow::Break(()))
        })?;
    }
    Ok(found)
}

/// The mailboxes below a name, at any depth.
pub(super) fn below(
    view: &ReadView<'_>,
    keys: AccountKeys,
    name: &MailboxName,
) -> Result<Vec<(MailboxName, MailboxId)>, EngineError> {
    let mut found = Vec::new();
    view.visit_records(&keys.names_below(name).range(), Direction::Forward, |fields, mailbox| {
        let below = parse(fields)?;
        if below.is_below(name) {
            found.push((below, mailbox));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

/// Assigns the name to this mailbox.
pub(super) fn add(tx: &mut Tx<'_>, keys: AccountKeys, name: &MailboxName, mailbox: MailboxId) {
    tx.put_record(keys.name(name), &mailbox);
}

/// Removes the name.
pub(super) fn remove(tx: &mut Tx<'_>, keys: AccountKeys, name: &MailboxName) {
    tx.delete(keys.name(name));
}

fn parse(mut fields: Fields<'_>) -> Result<MailboxName, EngineError> {
    let _account = fields.u64()?;
    let _folded = fields.text()?;
    text(fields.rest())
}

/// Parses a name that is the last field of a key.
pub(super) fn text(bytes: &[u8]) -> Result<MailboxName, EngineError> {
    std::str::from_utf8(bytes)
        .ok()
        .and_then(|name| MailboxName::parse(name).ok())
        .ok_or_else(|| EngineError::Inconsistent(format!("invalid mailbox name in a key: {bytes:02x?}")))
}
