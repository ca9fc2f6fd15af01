//! Deleted mail and removed accounts ([`securanet_model::deleted`]): whether a group retains them, and how much.
//!
//! The rows of shards are in `account/deleted/`, those of the directory in `directory/removed/`.

use securanet_model::{
    Answer, GroupId, Reply, UnixMillis,
    deleted::{DeletedAnswer, DeletedCommand, DeletedQuery, DeletedReply, Retained},
};

use crate::{
    EngineError,
    account::{
        Stop,
        deleted::{self as mail, retired},
    },
    directory::removed,
    keys::Table,
    tx::{ReadView, Tx},
};

/// What the group retains; `None` while deletions are final.
pub(crate) fn retained(view: &ReadView<'_>) -> Result<Option<Retained>, EngineError> {
    view.get_record(&view.key(Table::Retained))
}

/// Whether the group retains deleted mail and removed accounts.
pub(crate) fn is_started(view: &ReadView<'_>) -> Result<bool, EngineError> {
    view.contains(&view.key(Table::Retained))
}

/// Changes the totals of a group that has started.
pub(crate) fn count(tx: &mut Tx<'_>, change: impl FnOnce(&mut Retained)) -> Result<(), EngineError> {
    let mut totals = retained(&tx.view())?
        .ok_or_else(|| EngineError::Inconsistent("the group has deleted mail, but no totals of it".to_owned()))?;
    change(&mut totals);
    tx.put_record(tx.key(Table::Retained), &totals);
    Ok(())
}

/// Applies a command. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(tx: &mut Tx<'_>, clock: UnixMillis, command: &DeletedCommand) -> Result<Reply, EngineError> {
    use DeletedCommand as C;
    let in_directory = tx.view().space().group == GroupId::DIRECTORY;
    Ok(Reply::Deleted(match (command, in_directory) {
        (C::Start, _) => start(tx)?,
        (C::Recover { account, emails, into }, false) => {
            match mail::recover(tx, clock, *account, emails, into.as_ref()) {
                Ok(reply) => reply,
                Err(Stop::Refused(refusal)) => DeletedReply::AccountRefused(refusal),
                Err(Stop::Engine(error)) => return Err(error),
            }
        }
        (C::Purge { account, emails }, false) => mail::purge(tx, *account, emails)?,
        (C::PurgeAccount(account), false) => retired::purge(tx, clock, *account)?,
        (C::RecoverAccount { account, address }, true) => removed::recover(tx, *account, address.as_ref())?,
        (C::FinishRecovery(account), true) => removed::finish_recovery(tx, *account)?,
        (C::ClaimAccount { account, removed: at }, true) => removed::claim(tx, *account, *at)?,
        (C::ForgetAccount(account), true) => removed::forget(tx, *account)?,
        (C::Recover { .. } | C::Purge { .. } | C::PurgeAccount(_), true)
        | (C::RecoverAccount { .. } | C::FinishRecovery(_) | C::ClaimAccount { .. } | C::ForgetAccount(_), false) => {
            return Ok(Reply::WrongGroup);
        }
    }))
}

/// Makes the group retain deleted mail from now on.
pub(crate) fn start(tx: &mut Tx<'_>) -> Result<DeletedReply, EngineError> {
    if !is_started(&tx.view())? {
        tx.put_record(tx.key(Table::Retained), &Retained::default());
    }
    Ok(DeletedReply::Done)
}

/// Answers a query.
pub(crate) fn answer(view: &ReadView<'_>, query: &DeletedQuery) -> Result<Answer, EngineError> {
    use DeletedAnswer as A;
    use DeletedQuery as Q;
    Ok(Answer::Deleted(match (query, view.space().group == GroupId::DIRECTORY) {
        (Q::Retained, _) => A::Retained(retained(view)?),
        (Q::Accounts(after), false) => A::Accounts(mail::query::accounts(view, *after)?),
        (Q::Retired(account), false) => A::Retired(retired::usage_of(view, *account)?),
        (Q::Messages { account, selection, after, with_headings }, false) => {
            A::Messages(mail::query::messages(view, *account, selection, *after, *with_headings)?)
        }
        (Q::Due { account, terms, now }, false) => A::Due(mail::query::due(view, *account, terms, *now)?),
        (Q::Terms(accounts), true) => A::Terms(removed::terms::of_accounts(view, accounts)?),
        (Q::RemovedAccounts(after), true) => A::RemovedAccounts(removed::page(view, *after)?),
        (Q::RemovedAccount(account), true) => A::RemovedAccounts(Vec::from_iter(removed::one(view, *account)?)),
        (Q::Accounts(_) | Q::Retired(_) | Q::Messages { .. } | Q::Due { .. }, true)
        | (Q::Terms(_) | Q::RemovedAccounts(_) | Q::RemovedAccount(_), false) => return Ok(Answer::WrongGroup),
    }))
}
