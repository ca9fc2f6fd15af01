//! Records of removed accounts: what a recovery needs, and the decision between recovery and purge.
//!
//! A removed account has no other row in the directory, so its address is free and no other query finds it.

mod relations;
pub(crate) mod terms;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Address, UnixMillis,
    deleted::{ACCOUNTS_MAX, BYTES_MAX, DeletedReply, KEEP, RemovalState, RemovedAccount},
    directory::{Account, AccountStatus, DirectoryRefusal},
    policy::{self, Scope},
    protection::Restrictions,
    request::Topic,
};
use serde::{Deserialize, Serialize};

use self::relations::Relation;
use super::{
    Failure, accounts,
    addresses::{self, AddressRow},
    changes,
    credentials::{self, CredentialsRow},
    policies,
    protection::restrictions,
    source,
};
use crate::{
    EngineError, deleted,
    keys::{Key, Table},
    tx::{ReadView, Tx},
};

/// The start of a row of [`Table::RemovedAccount`]; queries decode only this.
#[derive(Serialize, Deserialize)]
struct Head {
    account: Account,
    removed: UnixMillis,
    state: RemovalState,
    /// Its own policies, as keys and values.
    policies: Vec<(String, String)>,
    /// Those of its domain for deleted mail, because the domain may be deleted next.
    domain_policies: Vec<(String, String)>,
}

/// A row of [`Table::RemovedAccount`].
#[derive(Serialize, Deserialize)]
struct Row {
    head: Head,
    /// Its passwords with their rules; none if it was suspected or linked.
    login: Option<(CredentialsRow, Restrictions)>,
    relations: Vec<Relation>,
    /// What a recovery does not restore.
    notes: Vec<String>,
}

/// Records an account that is about to be deleted, if the group retains them.
pub(super) fn remember(tx: &mut Tx<'_>, clock: UnixMillis, id: AccountId) -> Result<(), Failure> {
    let view = tx.view();
    if !deleted::is_started(&view)? {
        return Ok(());
    }
    let account = accounts::must_exist(tx, id)?;
    let restrictions = restrictions::get(&view, id)?;
    let is_suspected = restrictions.suspicion.is_some();
    let mut notes = Vec::new();
    if is_suspected {
        notes.push(
            "it was suspected of a break-in: its passwords, its forwarding and its permissions to send are not restored"
                .to_owned(),
        );
    }
    if let Some(link) = source::link_of(&view, id)? {
        notes.push(format!("it was linked to source {}: link it again, or set a password", link.source));
    }
    let login = if notes.is_empty() { Some((credentials::get(&view, id)?, restrictions)) } else { None };
    let mut relations = relations::to(&view, &account.address)?;
    if !is_suspected {
        relations.extend(relations::own(&view, id)?);
    }
    let policies = values(&view, Scope::Account(id), policy::CATALOGUE.iter().map(|policy| policy.key))?;
    let domain_policies = values(&view, Scope::Domain(account.domain), [KEEP, BYTES_MAX])?;
    let head = Head { account, removed: clock, state: RemovalState::Recoverable, policies, domain_policies };
    store(tx, &Row { head, login, relations, notes });
    Ok(())
}

/// The account as it was removed.
pub(super) fn account(view: &ReadView<'_>, id: AccountId) -> Result<Option<Account>, EngineError> {
    Ok(get(view, id)?.map(|row| row.head.account))
}

/// Records that an account has moved while it was removed. Returns whether it is a removed account.
pub(super) fn relocate(
    tx: &mut Tx<'_>,
    id: AccountId,
    group: securanet_model::GroupId,
    epoch: securanet_model::Epoch,
) -> Result<bool, EngineError> {
    let Some(mut row) = get(&tx.view(), id)? else { return Ok(false) };
    if row.head.account.epoch < epoch {
        row.head.account.group = group;
        row.head.account.epoch = epoch;
        store(tx, &row);
    }
    Ok(true)
}

fn values(
    view: &ReadView<'_>,
    scope: Scope,
    keys: impl IntoIterator<Item = &'static str>,
) -> Result<Vec<(String, String)>, EngineError> {
    let mut values = Vec::new();
    for key in keys {
        values.extend(policies::own(view, key, scope)?.map(|value| (key.to_owned(), value)));
    }
    Ok(values)
}

/// Adds a removed account again. Until the recovery is finished, a repetition gets the same reply.
pub(crate) fn recover(tx: &mut Tx<'_>, id: AccountId, address: Option<&Address>) -> Result<DeletedReply, EngineError> {
    let savepoint = tx.savepoint();
    let outcome = add_again(tx, id, address);
    if outcome.is_ok() {
        changes::follow(tx, &savepoint)?;
        tx.touch(Topic::Directory);
    }
    tx.release(savepoint);
    match outcome {
        Ok(reply) => Ok(reply),
        Err(Failure::Refused(refusal)) => Ok(DeletedReply::DirectoryRefused(refusal)),
        Err(Failure::Engine(error)) => Err(error),
    }
}

fn add_again(tx: &mut Tx<'_>, id: AccountId, address: Option<&Address>) -> Result<DeletedReply, Failure> {
    let mut row = get(&tx.view(), id)?.ok_or_else(|| not_found(id))?;
    match row.head.state {
        RemovalState::Purging => {
            return Err(DirectoryRefusal::Invalid(format!("removed account {id} is being purged")).into());
        }
        RemovalState::Recovering => {}
        RemovalState::Recoverable => {
            restore(tx, &mut row, address)?;
            row.head.state = RemovalState::Recovering;
            store(tx, &row);
        }
    }
    Ok(DeletedReply::Account { account: Box::new(accounts::must_exist(tx, id)?), notes: row.notes })
}

fn restore(tx: &mut Tx<'_>, row: &mut Row, address: Option<&Address>) -> Result<(), Failure> {
    let former = &row.head.account;
    let address = address.unwrap_or(&former.address);
    let domain = addresses::claim(tx, address, AddressRow::Account(former.id))?;
    if domain.tenant != former.tenant {
        return Err(DirectoryRefusal::Invalid(format!("domain {} belongs to another tenant", domain.name)).into());
    }
    let account = Account {
        domain: domain.id,
        address: address.clone(),
        status: AccountStatus::Suspended,
        credential_version: former.credential_version + 1,
        ..former.clone()
    };
    accounts::store(tx, &account);
    match row.login.take() {
        Some((passwords, rules)) => {
            credentials::store(tx, account.id, &passwords);
            restrictions::update(tx, account.id, |empty| *empty = rules)?;
        }
        None => credentials::create(tx, account.id, None)?,
    }
    for (key, value) in &row.head.policies {
        match policies::set(tx, key, Scope::Account(account.id), Some(value)) {
            Ok(_) => {}
            Err(Failure::Refused(why)) => row.notes.push(format!("not restored: policy {key}: {why}")),
            Err(error) => return Err(error),
        }
    }
    let relations = std::mem::take(&mut row.relations);
    row.notes.extend(relations::restore(tx, &former.address, &account, &relations)?);
    Ok(())
}

/// Decides that an account is purged.
pub(crate) fn claim(tx: &mut Tx<'_>, id: AccountId, removed: UnixMillis) -> Result<DeletedReply, EngineError> {
    let is_removed = |row: &Row| row.head.removed == removed && row.head.state != RemovalState::Recovering;
    let Some(mut row) = get(&tx.view(), id)?.filter(is_removed) else {
        return Ok(DeletedReply::DirectoryRefused(not_found(id)));
    };
    row.head.state = RemovalState::Purging;
    store(tx, &row);
    Ok(DeletedReply::Done)
}

/// Deletes the record of a recovered account.
pub(crate) fn finish_recovery(tx: &mut Tx<'_>, id: AccountId) -> Result<DeletedReply, EngineError> {
    delete_in(tx, id, RemovalState::Recovering)
}

/// Deletes the record of a purged account.
pub(crate) fn forget(tx: &mut Tx<'_>, id: AccountId) -> Result<DeletedReply, EngineError> {
    delete_in(tx, id, RemovalState::Purging)
}

/// A record in another state is that of a later removal, and stays.
fn delete_in(tx: &mut Tx<'_>, id: AccountId, state: RemovalState) -> Result<DeletedReply, EngineError> {
    if head(&tx.view(), id)?.is_some_and(|head| head.state == state) {
        tx.delete(key(&tx.view(), id));
    }
    Ok(DeletedReply::Done)
}

/// One removed account.
pub(crate) fn one(view: &ReadView<'_>, id: AccountId) -> Result<Option<RemovedAccount>, EngineError> {
    head(view, id)?.map(|head| shown(view, head)).transpose()
}

/// The next removed accounts, by id.
pub(crate) fn page(view: &ReadView<'_>, after: Option<AccountId>) -> Result<Vec<RemovedAccount>, EngineError> {
    let all = view.key(Table::RemovedAccount).range();
    let range = match after {
        Some(after) => all.after(&key(view, after)),
        None => all,
    };
    let mut found = Vec::new();
    view.visit_records(&range, Direction::Forward, |_, head| {
        found.push(shown(view, head)?);
        Ok(if found.len() < ACCOUNTS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(found)
}

fn shown(view: &ReadView<'_>, head: Head) -> Result<RemovedAccount, EngineError> {
    let terms = terms::of_removed(view, &head)?;
    Ok(RemovedAccount { account: head.account, removed: head.removed, state: head.state, terms })
}

fn not_found(id: AccountId) -> DirectoryRefusal {
    DirectoryRefusal::NotFound(format!("removed account {id}"))
}

fn head(view: &ReadView<'_>, id: AccountId) -> Result<Option<Head>, EngineError> {
    view.get_record(&key(view, id))
}

fn get(view: &ReadView<'_>, id: AccountId) -> Result<Option<Row>, EngineError> {
    view.get_record(&key(view, id))
}

fn store(tx: &mut Tx<'_>, row: &Row) {
    tx.put_record(key(&tx.view(), row.head.account.id), row);
}

fn key(view: &ReadView<'_>, id: AccountId) -> Key {
    view.key(Table::RemovedAccount).u64(id.get())
}
