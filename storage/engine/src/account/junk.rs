//! The mailbox with the attribute `\Junk`: delivery to it, and training of the spam filter by moves.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{EmailId, MailboxId, MailboxName, SpecialUse, account::AccountRef, level::Level};

use super::{
    change::{Change, Step, Stop},
    mailboxes::{self, INBOX},
    names,
    records::MailboxRow,
};
use crate::{EngineError, keys::Table, level, screening::training};

/// The mailbox; it is created if it is missing. INBOX if the account can have no further mailbox.
pub(super) fn mailbox(change: &mut Change<'_, '_>) -> Step<MailboxId> {
    if mailboxes::has_use(&change.row, SpecialUse::Junk) {
        return Ok(find(change)?.unwrap_or(INBOX));
    }
    let Ok(name) = MailboxName::parse(SpecialUse::Junk.default_name()) else { return Ok(INBOX) };
    if let Some(named) = names::find_without_case(&change.tx.view(), change.keys, &name)? {
        return Ok(named);
    }
    let made = mailboxes::make(change, &name, Some(SpecialUse::Junk));
    match made.and_then(|made| mailboxes::subscribe(change, &name, true).map(|_| made)) {
        Err(Stop::Refused(_)) => Ok(INBOX),
        made => made,
    }
}

fn find(change: &Change<'_, '_>) -> Result<Option<MailboxId>, EngineError> {
    let mut found = None;
    let range = change.keys.table(Table::Mailbox).range();
    change.tx.view().visit_records(&range, Direction::Forward, |mut fields, row: MailboxRow| {
        if row.special_use != Some(SpecialUse::Junk) {
            return Ok(ControlFlow::Continue(()));
        }
        found = Some(MailboxId::new((fields.u64()?, fields.u32()?).1));
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

/// Adds training jobs for messages that a user copies or moves into Junk, or from there to a mailbox other than Trash.
pub(super) fn train(
    change: &mut Change<'_, '_>,
    from: MailboxId,
    to: MailboxId,
    emails: impl Iterator<Item = EmailId>,
) -> Result<(), EngineError> {
    if from == to || level::level(&change.tx.view())? < Level::SCREENING {
        return Ok(());
    }
    let is_spam = match (mailboxes::row(change, from)?.special_use, mailboxes::row(change, to)?.special_use) {
        (_, Some(SpecialUse::Junk)) => true,
        (Some(SpecialUse::Junk), target) if target != Some(SpecialUse::Trash) => false,
        _ => return Ok(()),
    };
    let account = AccountRef { id: change.keys.account(), epoch: change.row.epoch };
    training::add(change.tx, change.stamp, account, is_spam, emails)
}
