//! Synchronised entries: their accounts, lists, aliases and elsewhere addresses.
//!
//! A change frees all addresses of the entry and creates the new ones. References to an address that stays are not
//! touched, so a user who moves from Exchange stays in all lists.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Address, UnixMillis,
    directory::{Alias, DirectoryRefusal, DirectoryReply, List, Quota},
    limits::PAGE_SIZE_BYTES_MAX,
    record,
    source::{ENTRY_NAMES_MAX, EntryId, EntryKind, EntryValues, Link, Relations, SourceName, StoredEntry, User},
};

use super::{
    super::{
        Failure, accounts,
        addresses::{self, AddressRow, AllowedTargets},
        aliases, lists,
        nodes::too_many,
        placement::{choice::Origin, rules},
        references,
    },
    invalid, links, relations,
    rows::{self, EntryRow, Kind, Mailbox, Owner},
    senders, sources,
};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

/// An entry's source and id.
pub(super) type EntryRef<'e> = (&'e SourceName, &'e EntryId);

pub(super) fn put(tx: &mut Tx<'_>, clock: UnixMillis, at: EntryRef<'_>, new: &EntryValues) -> Result<(), Failure> {
    if new.all_addresses().count() > ENTRY_NAMES_MAX {
        return Err(too_many("addresses of one entry", ENTRY_NAMES_MAX).into());
    }
    links::check_names("X500 addresses", &new.legacy_names)?;
    let mut row = rows::entry(&tx.view(), at.0, at.1)?.unwrap_or_default();
    row.account.map_or(Ok(()), |account| remove_own_aliases(tx, account, new))?;
    let before = free_addresses(tx, &row)?;
    let target = new.target().ok_or_else(|| invalid("the entry has no address"))?;
    match &new.kind {
        EntryKind::User(user) => row.account = Some(put_account(tx, clock, at, &row, target, user)?),
        _ if row.account.is_some() => return Err(invalid("the entry has an account and is no longer a user")),
        EntryKind::List => put_list(tx, target, before.list)?,
        EntryKind::Contact(_) | EntryKind::Elsewhere | EntryKind::Moving => {}
    }
    for address in new.all_addresses() {
        put_address(tx, address, new, target)?;
        let owner = Owner { source: at.0.clone(), entry: at.1.clone(), mailbox: mailbox_of(&new.kind) };
        tx.put_record(rows::of_address(&tx.view(), Kind::Owner, address), &owner);
    }
    for name in &new.legacy_names {
        tx.put_record(rows::of_text(&tx.view(), Kind::LegacyName, name), target);
    }
    remove_references(tx, &before.addresses)?;
    if let (Some(account), Some(unchanged)) = (row.account, &row.user_relations) {
        // Delegates need a grant for a new main address.
        relations::put_of_user(tx, account, Some(unchanged), unchanged)?;
    }
    if row.values.as_ref().is_some_and(|old| mailbox_of(&old.kind) == Mailbox::OnExchange) {
        sources::forget_loops(tx, at.0, &before.addresses)?;
    }
    let row = EntryRow { values: Some(new.clone()), changed: clock, ..row };
    tx.put_record(rows::of_entry(&tx.view(), at.0, at.1), &row);
    Ok(())
}

/// Forgets an entry. An account keeps its aliases.
pub(super) fn release(tx: &mut Tx<'_>, source: &SourceName, id: &EntryId) -> Result<(), Failure> {
    let Some(row) = rows::entry(&tx.view(), source, id)? else { return Ok(()) };
    tx.delete(rows::of_entry(&tx.view(), source, id));
    senders::forget(tx, (source, id))?;
    rules::locate(tx, source, id, None)?;
    if let Some(account) = row.account {
        row.values.iter().try_for_each(|values| remove_names(tx, values))?;
        return links::remove(tx, account);
    }
    let before = free_addresses(tx, &row)?;
    Ok(remove_references(tx, &before.addresses)?)
}

/// Removes the aliases among an entry's addresses that lead to its account already, as after an operator has linked it.
fn remove_own_aliases(tx: &mut Tx<'_>, account: AccountId, new: &EntryValues) -> Result<(), EngineError> {
    let mut own = Vec::new();
    for address in new.all_addresses() {
        if aliases::end_of(&tx.view(), address)? == Some(AddressRow::Account(account)) {
            own.extend(aliases::get(&tx.view(), address)?);
        }
    }
    own.iter().for_each(|alias| aliases::remove(tx, alias));
    Ok(())
}

/// What an entry had before a change.
#[derive(Default)]
struct Freed {
    addresses: Vec<Address>,
    list: Option<Relations>,
}

fn free_addresses(tx: &mut Tx<'_>, row: &EntryRow) -> Result<Freed, Failure> {
    let mut freed = Freed::default();
    if let Some(account) = row.account {
        let address = accounts::must_exist(tx, account)?.address;
        addresses::free(tx, &address);
        freed.addresses.push(address);
    }
    let Some(values) = &row.values else { return Ok(freed) };
    remove_names(tx, values)?;
    for address in values.all_addresses() {
        if let Some(alias) = aliases::get(&tx.view(), address)? {
            aliases::remove(tx, &alias);
        } else if let Some(list) = lists::get(&tx.view(), address)? {
            freed.list = relations::of_list(&tx.view(), address)?;
            tx.delete(rows::of_address(&tx.view(), Kind::Restrictions, address));
            lists::remove(tx, &list);
        } else if addresses::exact(&tx.view(), address)? == Some(AddressRow::Elsewhere) {
            addresses::free(tx, address);
        }
        freed.addresses.push(address.clone());
    }
    Ok(freed)
}

fn remove_names(tx: &mut Tx<'_>, values: &EntryValues) -> Result<(), EngineError> {
    for address in values.all_addresses() {
        tx.delete(rows::of_address(&tx.view(), Kind::Owner, address));
    }
    for name in &values.legacy_names {
        let key = rows::of_text(&tx.view(), Kind::LegacyName, name);
        // Another entry may have taken the name since.
        if tx.get_record::<Address>(&key)?.as_ref() == values.target() {
            tx.delete(key);
        }
    }
    Ok(())
}

/// Removes the references to those of the addresses that no longer exist.
fn remove_references(tx: &mut Tx<'_>, freed: &[Address]) -> Result<(), EngineError> {
    for address in freed {
        if addresses::exact(&tx.view(), address)?.is_none() {
            references::remove_references_to(tx, address)?;
        }
    }
    Ok(())
}

fn put_account(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    at: EntryRef<'_>,
    row: &EntryRow,
    address: &Address,
    user: &User,
) -> Result<AccountId, Failure> {
    accounts::check_text("a display name", &user.display_name, accounts::DISPLAY_NAME_BYTES_MAX)?;
    let id = match row.account {
        Some(id) => id,
        None => create_account(tx, clock, at, address)?,
    };
    let mut account = accounts::must_exist(tx, id)?;
    if row.account.is_some() {
        let domain = addresses::claim(tx, address, AddressRow::Account(id))?;
        if domain.tenant != account.tenant {
            return Err(invalid(format!("{address} belongs to another tenant than the account")));
        }
        (account.address, account.domain) = (address.clone(), domain.id);
    }
    account.display_name.clone_from(&user.display_name);
    let before = links::link_of(&tx.view(), id)?;
    let has_new_password = matches!(&row.values, Some(EntryValues { kind: EntryKind::User(old), .. }) if old.password_set != user.password_set);
    let is_revoked = has_new_password || before.as_ref().is_some_and(|link| link.state != user.state);
    account.credential_version += u64::from(is_revoked);
    accounts::store(tx, &account);
    let link = Link {
        source: at.0.clone(),
        entry: at.1.clone(),
        login_names: user.login_names.clone(),
        state: user.state,
        is_on_exchange: user.is_on_exchange,
        cached: before.and_then(|link| link.cached).filter(|_| !is_revoked),
    };
    links::store(tx, &account, &link)?;
    Ok(id)
}

fn create_account(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    at: EntryRef<'_>,
    address: &Address,
) -> Result<AccountId, Failure> {
    let new = accounts::NewAccount { address, display_name: "", password: None, quota: Quota::default() };
    match accounts::create(tx, clock, &new, Origin::Entry(at.0, at.1))? {
        DirectoryReply::Account(account) => Ok(account.id),
        other => Err(EngineError::Inconsistent(format!("a new account has the reply {other:?}")).into()),
    }
}

/// Creates a list with the members that it had before; a new one has none.
fn put_list(tx: &mut Tx<'_>, address: &Address, before: Option<Relations>) -> Result<(), Failure> {
    if lists::get(&tx.view(), address)?.is_some() {
        return Err(DirectoryRefusal::Exists(address.to_string()).into());
    }
    lists::put(tx, &List { address: address.clone(), owner: None, members: Vec::new() }, AllowedTargets::Any)?;
    before.map_or(Ok(()), |before| relations::put_of_list(tx, address, &before))
}

/// Creates an address, unless it is the main address of an account or a list.
fn put_address(tx: &mut Tx<'_>, address: &Address, of: &EntryValues, target: &Address) -> Result<(), Failure> {
    match of.kind {
        EntryKind::Elsewhere | EntryKind::Moving => addresses::claim(tx, address, AddressRow::Elsewhere).map(drop),
        EntryKind::User(_) | EntryKind::List if address == target => Ok(()),
        _ => aliases::create(tx, &Alias { address: address.clone(), target: target.clone() }, AllowedTargets::Any)
            .map(drop),
    }
}

const fn mailbox_of(kind: &EntryKind) -> Mailbox {
    match kind {
        EntryKind::Elsewhere | EntryKind::User(User { is_on_exchange: true, .. }) => Mailbox::OnExchange,
        EntryKind::Moving => Mailbox::Moving,
        EntryKind::User(_) | EntryKind::List | EntryKind::Contact(_) => Mailbox::Here,
    }
}

/// The entries of a source after an id, until the page is full.
pub(super) fn page(
    view: &ReadView<'_>,
    source: &SourceName,
    after: Option<&EntryId>,
) -> Result<Vec<StoredEntry>, EngineError> {
    let all = rows::of_source(view, Kind::Entry, source).range();
    let range = match after {
        Some(after) => all.after(&rows::of_entry(view, source, after)),
        None => all,
    };
    let mut page = Vec::new();
    let mut size_bytes = 0;
    view.visit_records(&range, Direction::Forward, |mut fields, row: EntryRow| {
        let _kind = fields.u8()?;
        let _source = fields.text()?;
        let id = EntryId::new(fields.rest());
        let entry = stored(view, id.ok_or_else(|| EngineError::Inconsistent("an entry has no id".to_owned()))?, row)?;
        size_bytes += record::encode(&entry).len();
        page.push(entry);
        Ok(if size_bytes < PAGE_SIZE_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(page)
}

fn stored(view: &ReadView<'_>, id: EntryId, row: EntryRow) -> Result<StoredEntry, EngineError> {
    let account = row.account.map(|account| accounts::get(view, account)).transpose()?.flatten();
    let list = row.values.as_ref().filter(|values| values.kind == EntryKind::List).and_then(EntryValues::target);
    let relations = match list {
        Some(list) => relations::of_list(view, list)?,
        None => row.user_relations,
    };
    Ok(StoredEntry { id, account, values: row.values, relations, changed: row.changed })
}
