//! Estimates the maximum number of rows that a command of an account writes and removes.
//!
//! The leader checks it before it proposes a command. Every replica applies a log entry, and again after each restart,
//! so an entry that needs too much memory or time must not be logged. Counting stops as soon as the limit is exceeded.
//!
//! The state may change between the check and the execution. A command for explicit UIDs only becomes cheaper, because
//! UIDs are never reused. COPY also counts the UIDs that are not assigned yet: otherwise a thousand times `COPY 1:*`
//! into the same mailbox in one entry would double it a thousand times. All other commands grow only by what is added
//! in the meantime, which was counted for the request that adds it.

use std::ops::ControlFlow;

use securanet_kv::{Direction, KeyRange};
use securanet_model::{
    AccountId, EmailId, Flags, MailboxId, MailboxName, Uid,
    account::{AccountCommand, AppendMessage, UidSet},
    content::NewMessage,
    limits::REQUEST_ROWS_MAX,
};

use super::{
    instances,
    mailboxes::INBOX,
    names,
    records::{EmailHead, Instance, MailboxCounters},
    tables::AccountKeys,
};
use crate::{EngineError, deleted, keys::Table, tx::ReadView};

/// Each further `ROW_BYTES` of a value count as another row.
const ROW_BYTES: u64 = 256;
/// Rows of any command: the account, a mailbox and its counters, the domain, the change log.
const COMMAND_ROWS: u64 = 8;
/// Rows of a new message besides its values, its blobs and its threads.
const MESSAGE_ROWS: u64 = 12;
/// An instance with its two indexes, and the change log or tombstone rows that are trimmed for it.
const INSTANCE_ROWS: u64 = 4;
/// A deleted email besides its keywords: its row, with the longest name of a mailbox, and its index by time.
const DELETED_ROWS: u64 = 2 + MailboxName::BYTES_MAX as u64 / ROW_BYTES;

/// Rows of a renamed mailbox.
const RENAMED_ROWS: u64 = 6;
/// Size of a blob id (tenant and hash) in the blob list of a message.
const BLOB_BYTES: u64 = 33;
/// Number of rows that are read in the time of one write.
const READS_PER_ROW: u64 = 8;

/// The maximum cost of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cost {
    /// Rows that it writes and removes. Counting stops shortly after [`REQUEST_ROWS_MAX`].
    pub(crate) rows: u64,
    /// Instances that it adds without a new message.
    pub(crate) copied: u64,
}

/// Estimates the cost of a command.
pub(crate) fn cost(view: &ReadView<'_>, account: AccountId, command: &AccountCommand) -> Result<Cost, EngineError> {
    let keys = AccountKeys::new(view.space(), account);
    let mut counted = Counted { view: *view, keys, rows: COMMAND_ROWS, instances: 0 };
    match command {
        AccountCommand::Append { messages, .. } => {
            counted.rows += messages.iter().map(appended).sum::<u64>();
        }
        AccountCommand::Import { message, .. } => counted.rows += appended(message),
        AccountCommand::KeepSent { message, .. } => counted.rows += new_message_rows(message),
        AccountCommand::Copy { mailbox, uids, .. } => counted.copy(*mailbox, uids)?,
        AccountCommand::Move { mailbox, uids, .. } => counted.instances(*mailbox, uids, 2 * INSTANCE_ROWS)?,
        AccountCommand::StoreFlags { mailbox, uids, flags, .. } => {
            counted.instances(*mailbox, uids, INSTANCE_ROWS + keyword_rows(flags))?;
        }
        AccountCommand::Expunge { mailbox, uids, deleted_only } => counted.expunge(*mailbox, uids, *deleted_only)?,
        AccountCommand::DeleteMailbox { name } => counted.delete(name)?,
        AccountCommand::RenameMailbox { from, to } => counted.rename(from, to)?,
        // Only the account's row moves.
        AccountCommand::Remove if deleted::is_started(view)? => {}
        AccountCommand::Remove => counted.remove()?,
        // Only the UID ranges are written.
        AccountCommand::BeginCopy { uids, .. } => counted.rows += uids.ranges().len() as u64 * 8 / ROW_BYTES,
        AccountCommand::ContinueCopy { messages_max, .. } => {
            counted.rows += u64::from(*messages_max) * INSTANCE_ROWS;
        }
        AccountCommand::Provision { .. }
        | AccountCommand::SetQuota(_)
        | AccountCommand::CreateMailbox { .. }
        | AccountCommand::Subscribe { .. }
        | AccountCommand::LockMaildrop { .. }
        | AccountCommand::UnlockMaildrop { .. } => {}
    }
    let copied = if matches!(command, AccountCommand::Copy { .. }) { counted.instances } else { 0 };
    Ok(Cost { rows: counted.rows, copied })
}

/// Rows that a new message takes in one account.
pub(crate) fn new_message_rows(message: &NewMessage) -> u64 {
    let bytes = message.recipe.bytes.len() + message.summary.bytes.len();
    MESSAGE_ROWS + (message.blobs.len() + message.thread_keys.len()) as u64 + bytes as u64 / ROW_BYTES
}

fn keyword_rows(flags: &Flags) -> u64 {
    flags.keywords().iter().map(|keyword| keyword.as_str().len() as u64).sum::<u64>() / ROW_BYTES
}

fn appended(append: &AppendMessage) -> u64 {
    new_message_rows(&append.message) + append.flags.keywords().len() as u64
}

struct Counted<'v> {
    view: ReadView<'v>,
    keys: AccountKeys,
    rows: u64,
    /// Number of visited values.
    instances: u64,
}

impl Counted<'_> {
    fn flow(&self) -> ControlFlow<()> {
        if self.rows > REQUEST_ROWS_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// Counts the values of a range, without decoding them.
    fn visit(&mut self, range: &KeyRange, rows_of: impl Fn(&[u8]) -> u64) -> Result<(), EngineError> {
        let view = self.view;
        view.visit(range, Direction::Forward, |_, value| {
            self.rows = self.rows.saturating_add(rows_of(value));
            self.instances += 1;
            Ok(self.flow())
        })
    }

    fn instances(&mut self, mailbox: MailboxId, uids: &UidSet, rows_each: u64) -> Result<(), EngineError> {
        for &range in uids.ranges() {
            if self.flow().is_break() {
                break;
            }
            self.visit(&self.keys.instances(mailbox, range), |value| rows_each + value.len() as u64 / ROW_BYTES)?;
        }
        Ok(())
    }

    fn copy(&mut self, mailbox: MailboxId, uids: &UidSet) -> Result<(), EngineError> {
        let counters: Option<MailboxCounters> =
            self.view.get_record(&self.keys.mailbox(Table::MailboxCounters, mailbox))?;
        // Without the mailbox, the command is refused when it is applied.
        let Some(counters) = counters else { return Ok(()) };
        let to_come =
            uids.ranges().iter().map(|&(first, last)| unassigned_uids(counters.uid_next, first, last)).sum::<u64>();
        self.instances = to_come;
        self.rows = self.rows.saturating_add(to_come.saturating_mul(INSTANCE_ROWS));
        self.instances(mailbox, uids, INSTANCE_ROWS)
    }

    /// Expunged messages, with the rows that are deleted with their last instances.
    fn expunge(&mut self, mailbox: MailboxId, uids: &UidSet, deleted_only: bool) -> Result<(), EngineError> {
        let view = self.view;
        let keys = self.keys;
        let retains = deleted::is_started(&view)?;
        let mut read = 0_u64;
        instances::visit(&view, keys, mailbox, uids, |_, instance: Instance| {
            read += 1;
            self.rows += u64::from(read.is_multiple_of(READS_PER_ROW));
            if !deleted_only || instance.is_deleted() {
                let email =
                    if retains { DELETED_ROWS + keyword_rows(&instance.flags) } else { self.email(instance.email)? };
                self.rows += INSTANCE_ROWS + 1 + email;
            }
            Ok(self.flow())
        })
    }

    fn email(&self, email: EmailId) -> Result<u64, EngineError> {
        let head: Option<EmailHead> = self.view.get_record(&self.keys.email(Table::Email, email))?;
        Ok(head.map_or(0, |head| 3 + u64::from(head.blobs) + head.thread_keys.len() as u64))
    }

    fn delete(&mut self, name: &MailboxName) -> Result<(), EngineError> {
        let mailbox = names::find(&self.view, self.keys, name)?;
        let Some(mailbox) = mailbox.filter(|_| !name.is_inbox()) else { return Ok(()) };
        if names::below(&self.view, self.keys, name)?.is_empty() {
            self.expunge(mailbox, &UidSet::all(), false)?;
        }
        Ok(())
    }

    fn rename(&mut self, from: &MailboxName, to: &MailboxName) -> Result<(), EngineError> {
        if to.is_inbox() || names::find(&self.view, self.keys, to)?.is_some() {
            return Ok(());
        }
        if from.is_inbox() {
            return self.instances(INBOX, &UidSet::all(), 2 * INSTANCE_ROWS);
        }
        self.rows += RENAMED_ROWS * names::below(&self.view, self.keys, from)?.len() as u64;
        Ok(())
    }

    /// Most tables of an account are deleted as ranges; the references to blobs are deleted row by row.
    fn remove(&mut self) -> Result<(), EngineError> {
        self.visit(&self.keys.table(Table::EmailBlobs).range(), |value| 1 + value.len() as u64 / BLOB_BYTES)
    }
}

/// The number of unassigned UIDs in a range.
fn unassigned_uids(uid_next: Uid, first: Uid, last: Uid) -> u64 {
    let first = first.max(uid_next);
    if first > last { 0 } else { u64::from(last.get() - first.get()) + 1 }
}

#[cfg(test)]
mod tests;
