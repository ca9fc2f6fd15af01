//! The bounded table of changes ([`securanet_model::changes`]).
//!
//! A command's changes are derived from the rows that it has changed, so no command can forget to report one.
//!
//! Invariant: the table has exactly the rows with the numbers above `floor` and up to `last`.

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, ops::ControlFlow};

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Address, DomainName,
    changes::{
        ACCOUNTS_MAX, APP_PASSWORDS_POLICY, Access, AccountAccess, CHANGES_MAX, CardOwner, Changed, ChangesAnswer,
        ChangesQuery, Cursor, OwnedEntry,
    },
    contacts::{BookCommand, LocalEntry, account_of_card},
    level::Level,
    limits::PAGE_SIZE_BYTES_MAX,
    policy::Scope,
    record,
    request::Topic,
};
use serde::{Deserialize, Serialize};

use super::{
    accounts,
    addresses::{self, AddressRow},
    aliases, policies, source,
};
use crate::{
    EngineError, contacts,
    counter_jump::Jump,
    keys::{Fields, Key, SPACE_BYTES, Table},
    level,
    tx::{ReadView, Savepoint, Tx},
};

/// The first field of those rows of [`Table::Source`] that say which entry manages an address.
const OWNER_OF_ADDRESS: u8 = 5;

/// What a change concerns. The variants are part of the data format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Subject {
    /// An account's row, its policy for app passwords, or its details.
    Account(AccountId),
    /// What an address is, or whether a source manages it.
    Address(Address),
    /// The policy for app passwords of a domain or the cluster.
    AppPasswords,
    /// The details of all accounts.
    Details,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct State {
    floor: u64,
    last: u64,
}

/// Records what a command has changed since its savepoint.
pub(super) fn follow(tx: &mut Tx<'_>, since: &Savepoint) -> Result<(), EngineError> {
    if level::level(&tx.view())? < Level::CHANGES {
        return Ok(());
    }
    let mut subjects = Vec::new();
    for key in tx.changed_since(since, &[Table::Account, Table::Address, Table::Policy, Table::Source])? {
        subjects.extend(subject_of(&key)?);
    }
    append(tx, &subjects)
}

/// Records a change of the book with the details of accounts.
pub(crate) fn follow_details(tx: &mut Tx<'_>, command: &BookCommand) -> Result<(), EngineError> {
    if level::level(&tx.view())? < Level::CHANGES {
        return Ok(());
    }
    let subject = match command {
        BookCommand::PutCard(name, ..) | BookCommand::DeleteCard(name, _) => {
            account_of_card(name).map_or(Subject::Details, Subject::Account)
        }
        BookCommand::Put { .. } | BookCommand::Delete => Subject::Details,
    };
    append(tx, &[subject])
}

/// Invalidates all cursors: their readers may know changes that were lost.
pub(super) fn recover(tx: &mut Tx<'_>, jump: Jump) -> Result<(), EngineError> {
    if level::level(&tx.view())? < Level::CHANGES {
        return Ok(());
    }
    let last = jump.large(state(&tx.view())?.last);
    tx.delete_range(tx.key(Table::Changes).range());
    tx.put_record(tx.key(Table::Changes), &State { floor: last, last });
    Ok(())
}

pub(super) fn answer(view: &ReadView<'_>, query: &ChangesQuery) -> Result<ChangesAnswer, EngineError> {
    Ok(match query {
        ChangesQuery::Access(after) => ChangesAnswer::Access(changed_access(view, *after)?),
        ChangesQuery::AccessOf(ids) => ChangesAnswer::AccessOf(access(view, ids.iter().take(ACCOUNTS_MAX).copied())?),
        ChangesQuery::Entries(after) => ChangesAnswer::Entries(changed_entries(view, *after)?),
    })
}

fn subject_of(key: &[u8]) -> Result<Option<Subject>, EngineError> {
    let mut fields = Fields::of(key)?;
    let is_of = |table: Table| key[SPACE_BYTES] == table as u8;
    if is_of(Table::Account) {
        return Ok(Some(Subject::Account(AccountId::new(fields.u64()?))));
    }
    if is_of(Table::Policy) {
        return Ok(match policies::parse(fields)? {
            (_, policy) if policy != APP_PASSWORDS_POLICY => None,
            (Scope::Account(id), _) => Some(Subject::Account(id)),
            (Scope::Domain(_) | Scope::Cluster, _) => Some(Subject::AppPasswords),
        });
    }
    if is_of(Table::Source) && fields.u8()? != OWNER_OF_ADDRESS {
        return Ok(None);
    }
    let invalid = |error| EngineError::Inconsistent(format!("a stored address is invalid: {error}"));
    let domain = DomainName::parse(fields.text()?).map_err(invalid)?;
    // Lower case can make a local part longer than an address permits. That must not stop the replicas.
    Ok(Some(Address::new(&String::from_utf8_lossy(fields.rest()), domain).map_or(Subject::Details, Subject::Address)))
}

fn append(tx: &mut Tx<'_>, subjects: &[Subject]) -> Result<(), EngineError> {
    if subjects.is_empty() {
        return Ok(());
    }
    let mut state = state(&tx.view())?;
    for subject in subjects {
        state.last += 1;
        tx.put_record(row_key(&tx.view(), state.last), subject);
        if state.last - state.floor > CHANGES_MAX {
            state.floor += 1;
            tx.delete(row_key(&tx.view(), state.floor));
        }
    }
    tx.put_record(tx.key(Table::Changes), &state);
    tx.touch(Topic::Directory);
    Ok(())
}

fn state(view: &ReadView<'_>) -> Result<State, EngineError> {
    Ok(view.get_record(&view.key(Table::Changes))?.unwrap_or_default())
}

fn row_key(view: &ReadView<'_>, number: u64) -> Key {
    view.key(Table::Changes).u64(number)
}

/// The subjects after a cursor, in order; none if they are not all stored or one of them is `too_wide`.
fn subjects(view: &ReadView<'_>, after: Option<Cursor>, too_wide: &Subject) -> Result<Changed<Subject>, EngineError> {
    let State { floor, last } = state(view)?;
    let unknown = Changed { rows: None, cursor: Cursor::new(last), has_more: false };
    let is_recorded = level::level(view)? >= Level::CHANGES;
    let Some(after) = after.filter(|after| is_recorded && (floor..=last).contains(&after.get())) else {
        return Ok(unknown);
    };
    let mut subjects = Vec::new();
    let range = view.key(Table::Changes).range().after(&row_key(view, after.get()));
    view.visit_records(&range, Direction::Forward, |_, subject| {
        subjects.push(subject);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(if subjects.contains(too_wide) { unknown } else { Changed { rows: Some(subjects), ..unknown } })
}

fn changed_access(view: &ReadView<'_>, after: Option<Cursor>) -> Result<Changed<AccountAccess>, EngineError> {
    let Changed { rows, cursor, has_more } = subjects(view, after, &Subject::AppPasswords)?;
    let account = |subject| if let Subject::Account(id) = subject { Some(id) } else { None };
    let ids = rows.map(|subjects| subjects.into_iter().filter_map(account).collect::<BTreeSet<_>>());
    Ok(Changed { rows: ids.map(|ids| access(view, ids)).transpose()?, cursor, has_more })
}

fn access(view: &ReadView<'_>, ids: impl IntoIterator<Item = AccountId>) -> Result<Vec<AccountAccess>, EngineError> {
    let one = |id| {
        let Some(account) = accounts::get(view, id)? else { return Ok((id, None)) };
        Ok((id, Some(Access::of(&account, policies::is_true(view, APP_PASSWORDS_POLICY, &account)?))))
    };
    ids.into_iter().map(one).collect()
}

fn changed_entries(view: &ReadView<'_>, after: Option<Cursor>) -> Result<Changed<OwnedEntry>, EngineError> {
    let Changed { rows, cursor, .. } = subjects(view, after, &Subject::Details)?;
    let Some(subjects) = rows else { return Ok(Changed { rows: None, cursor, has_more: false }) };
    let mut unread = subjects.into_iter();
    let mut entries = Vec::new();
    let mut size_bytes = 0;
    while size_bytes < PAGE_SIZE_BYTES_MAX
        && let Some(subject) = unread.next()
    {
        let of_subject = entries_of(view, subject)?;
        size_bytes += record::encode(&of_subject).len();
        entries.extend(of_subject);
    }
    let cursor = Cursor::new(cursor.get() - unread.len() as u64);
    Ok(Changed { rows: Some(entries), cursor, has_more: unread.len() > 0 })
}

fn entries_of(view: &ReadView<'_>, subject: Subject) -> Result<Vec<OwnedEntry>, EngineError> {
    let address = match subject {
        Subject::Account(id) => return Ok(vec![account_entry(view, id)?]),
        Subject::Address(address) => address,
        Subject::AppPasswords | Subject::Details => return Ok(Vec::new()),
    };
    let target = aliases::get(view, &address)?.map(|alias| addresses::find(view, &alias.target)).transpose()?.flatten();
    let mut entries = address_entries(view, address)?;
    if let Some(target) = target.filter(|target| target.row != AddressRow::Alias) {
        entries.extend(address_entries(view, target.address)?);
    }
    Ok(entries)
}

fn address_entries(view: &ReadView<'_>, address: Address) -> Result<Vec<OwnedEntry>, EngineError> {
    let row = addresses::exact(view, &address)?;
    let mut list = None;
    if row == Some(AddressRow::List) && source::managed_address(view, &address)?.is_none() {
        list = Some(LocalEntry {
            address: address.clone(),
            account: None,
            display_name: String::new(),
            aliases: source::aliases_of(view, &address)?,
            details: None,
        });
    }
    let mut entries = vec![(CardOwner::List(address), list)];
    if let Some(AddressRow::Account(id)) = row {
        entries.push(account_entry(view, id)?);
    }
    Ok(entries)
}

fn account_entry(view: &ReadView<'_>, id: AccountId) -> Result<OwnedEntry, EngineError> {
    let entry = match accounts::get(view, id)? {
        Some(account) if source::managed_address(view, &account.address)?.is_none() => Some(LocalEntry {
            aliases: source::aliases_of(view, &account.address)?,
            address: account.address,
            account: Some(id),
            display_name: account.display_name,
            details: contacts::details(view, id)?,
        }),
        Some(_) | None => None,
    };
    Ok((CardOwner::Account(id), entry))
}
