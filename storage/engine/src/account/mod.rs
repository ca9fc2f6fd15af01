//! Accounts: mailboxes, messages and delivery.
//!
//! A message (an *email*) is stored once per account. Its copies in mailboxes are *instances*, each with its own UID,
//! flags and saved date. All numbers that clients store come from counters of the account: mailbox ids, email ids,
//! UIDVALIDITY, and one MODSEQ for the whole account, of which each changing command takes the next. They only grow,
//! and none is issued twice (promise P3), not even after a mailbox was deleted.
//!
//! [`tables`] lists the rows, [`records`] defines their values. A command opens the account as a [`change::Change`],
//! changes it, and closes it. The dispatcher rolls back a refused command as a whole.
//!
//! The cost of a command grows with what it affects: messages for STORE, COPY, MOVE and EXPUNGE, a mailbox for DELETE
//! and RENAME of INBOX, the emails with blobs for the removal of an account. [`cost()`] estimates it before a command
//! is proposed; gateways split what is too large for one log entry. Data that grows with time (change log, tombstones,
//! duplicate detection) is limited and deleted in its own file.
//!
//! Not here: permissions (gateways), message contents (the store's front end), other references to blobs (queue).

mod append;
pub(crate) mod attached;
mod blobs;
mod change;
mod change_log;
mod copies;
mod copy_move;
mod cost;
pub(crate) mod deleted;
mod deliver;
mod duplicates;
mod emails;
mod expunge;
mod flags;
mod info;
mod instances;
pub mod inventory;
mod junk;
mod keywords;
mod mailboxes;
mod maildrop;
pub(crate) mod moving;
mod names;
mod provision;
mod query;
mod records;
mod recover;
mod rename;
mod sent;
mod tables;
mod threads;
mod tombstones;
mod usage;

use securanet_model::{
    AccountId, BlobId, UnixMillis,
    account::{AccountAnswer, AccountCommand, AccountQuery, AccountRef, AccountReply},
    delivery::{Deliver, Delivered},
    request::{DomainUsage, Totals},
};

#[cfg(test)]
pub(crate) use self::tables::OF_ONE_ACCOUNT;
pub(crate) use self::{
    change::Stop,
    copies::stalled as stalled_copies,
    cost::{Cost, cost, new_message_rows},
    recover::{ids, recover},
};
use self::{
    change::{Change, Step},
    tables::AccountKeys,
};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

/// Changes an account. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(
    tx: &mut Tx<'_>,
    stamp: UnixMillis,
    account: AccountRef,
    command: &AccountCommand,
) -> Result<AccountReply, EngineError> {
    let done = match command {
        AccountCommand::Provision { tenant, domain, quota } => {
            provision::provision(tx, stamp, account, *tenant, *domain, *quota)
        }
        AccountCommand::Remove => provision::remove(tx, stamp, account),
        AccountCommand::SetQuota(quota) => provision::set_quota(tx, account, *quota),
        AccountCommand::LockMaildrop { session, until } => maildrop::lock(tx, stamp, account, *session, *until),
        AccountCommand::UnlockMaildrop { session } => maildrop::unlock(tx, account, *session),
        AccountCommand::CreateMailbox { name, special_use } => change(tx, stamp, account, |change| {
            Ok(AccountReply::Created(mailboxes::create(change, name, *special_use)?))
        }),
        AccountCommand::DeleteMailbox { name } => change(tx, stamp, account, |change| mailboxes::delete(change, name)),
        AccountCommand::RenameMailbox { from, to } => {
            change(tx, stamp, account, |change| rename::rename(change, from, to))
        }
        AccountCommand::Subscribe { name, subscribed } => {
            change(tx, stamp, account, |change| mailboxes::subscribe(change, name, *subscribed))
        }
        AccountCommand::Append { mailbox, messages } => {
            change(tx, stamp, account, |change| append::append(change, *mailbox, messages))
        }
        AccountCommand::Import { mailbox, message, key } => {
            change(tx, stamp, account, |change| append::import(change, *mailbox, message, key))
        }
        AccountCommand::KeepSent { message, key } => {
            change(tx, stamp, account, |change| sent::keep(change, message, key))
        }
        AccountCommand::StoreFlags { mailbox, uids, change: how, flags, unchanged_since } => {
            let store = flags::Store { uids, how: *how, flags, unchanged_since: *unchanged_since };
            change(tx, stamp, account, |change| flags::store(change, *mailbox, &store))
        }
        AccountCommand::Copy { mailbox, uids, to } => {
            change(tx, stamp, account, |change| copy_move::copy_messages(change, *mailbox, uids, *to))
        }
        AccountCommand::BeginCopy { mailbox, uids, to } => {
            change(tx, stamp, account, |change| copies::begin(change, *mailbox, uids, *to))
        }
        AccountCommand::ContinueCopy { copy, messages_max } => {
            change(tx, stamp, account, |change| copies::continue_copy(change, *copy, *messages_max))
        }
        AccountCommand::Move { mailbox, uids, to } => {
            change(tx, stamp, account, |change| copy_move::move_messages(change, *mailbox, uids, *to))
        }
        AccountCommand::Expunge { mailbox, uids, deleted_only } => {
            change(tx, stamp, account, |change| expunge::expunge(change, *mailbox, uids, *deleted_only))
        }
    };
    match done {
        Ok(reply) => Ok(reply),
        Err(Stop::Refused(refusal)) => Ok(AccountReply::Refused(refusal)),
        Err(Stop::Engine(error)) => Err(error),
    }
}

/// Runs a command that takes a mod-sequence.
fn change(
    tx: &mut Tx<'_>,
    stamp: UnixMillis,
    account: AccountRef,
    work: impl FnOnce(&mut Change<'_, '_>) -> Step<AccountReply>,
) -> Step<AccountReply> {
    let mut change = Change::open(tx, stamp, account)?;
    let reply = work(&mut change)?;
    change.close()?;
    Ok(reply)
}

/// Whether the command runs only if all previous commands of its request succeeded.
pub(crate) const fn requires_previous_success(command: &AccountCommand) -> bool {
    matches!(command, AccountCommand::KeepSent { .. })
}

/// How many message instances the account has.
pub(crate) fn instances(view: &ReadView<'_>, account: AccountId) -> Result<u64, EngineError> {
    instances::total(view, AccountKeys::new(view.space(), account))
}

/// Delivers a message to accounts of this group; one outcome per recipient, in order.
pub(crate) fn deliver(tx: &mut Tx<'_>, stamp: UnixMillis, deliver: &Deliver) -> Result<Vec<Delivered>, EngineError> {
    deliver::deliver(tx, stamp, deliver)
}

/// Answers a query about an account.
pub(crate) fn answer(
    view: &ReadView<'_>,
    account: AccountRef,
    query: &AccountQuery,
) -> Result<AccountAnswer, EngineError> {
    match query::answer(view, account, query) {
        Ok(answer) => Ok(answer),
        Err(Stop::Refused(refusal)) => Ok(AccountAnswer::Refused(refusal)),
        Err(Stop::Engine(error)) => Err(error),
    }
}

/// The usage of this group's accounts by domain, ascending.
pub(crate) fn domain_usage(view: &ReadView<'_>) -> Result<Vec<DomainUsage>, EngineError> {
    usage::by_domain(view)
}

/// For each blob, whether this group refers to it.
pub(crate) fn blobs_reachable(view: &ReadView<'_>, blobs: &[BlobId]) -> Result<Vec<bool>, EngineError> {
    blobs::reachable(view, blobs)
}

/// The blobs that this group refers to, ascending, at most `rows_max` (1 to 10,000).
pub(crate) fn blobs(view: &ReadView<'_>, after: Option<BlobId>, rows_max: u32) -> Result<Vec<BlobId>, EngineError> {
    blobs::page(view, after, rows_max)
}

/// Sums over the group.
pub(crate) fn totals(view: &ReadView<'_>) -> Result<Totals, EngineError> {
    usage::totals(view)
}
