//! Accounts without their credentials: ids, shards, status, quota.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Address, Epoch, GroupId, UnixMillis,
    directory::{Account, AccountStatus, DirectoryRefusal, DirectoryReply, Quota, Verifiers},
    placement::spread,
    policy::Scope,
};

use super::{
    Failure, Outcome,
    addresses::{self, AddressRow},
    aliases, cluster, credentials, forwardings, grants,
    placement::choice::{self, Origin},
    policies, references, removed, source,
};
use crate::{
    EngineError,
    keys::Table,
    tx::{ReadView, Tx},
};

/// Maximum length of a display name in bytes. It fits several times into a header line.
pub(super) const DISPLAY_NAME_BYTES_MAX: usize = 256;

/// The arguments of `CreateAccount` and `CreateAccountIn`.
pub(super) struct NewAccount<'c> {
    pub(super) address: &'c Address,
    pub(super) display_name: &'c str,
    pub(super) password: Option<&'c Verifiers>,
    pub(super) quota: Quota,
}

/// An account by id.
pub(super) fn get(view: &ReadView<'_>, id: AccountId) -> Result<Option<Account>, EngineError> {
    view.get_record(&view.key(Table::Account).u64(id.get()))
}

/// The account of an address, through aliases and with or without subaddress. None for a list.
pub(super) fn by_address(view: &ReadView<'_>, address: &Address) -> Result<Option<Account>, EngineError> {
    let Some(found) = addresses::find(view, address)? else { return Ok(None) };
    behind(view, &found.address, found.row)
}

/// The account of an address row, through aliases.
pub(super) fn behind(view: &ReadView<'_>, address: &Address, row: AddressRow) -> Result<Option<Account>, EngineError> {
    match row {
        AddressRow::Account(id) => get(view, id),
        AddressRow::Alias => match aliases::end_of(view, address)? {
            Some(AddressRow::Account(id)) => get(view, id),
            _ => Ok(None),
        },
        AddressRow::List | AddressRow::Elsewhere => Ok(None),
    }
}

/// The oldest active account, if any.
pub(super) fn oldest_active(view: &ReadView<'_>) -> Result<Option<Account>, EngineError> {
    let mut oldest = None;
    view.visit_records(&view.key(Table::Account).range(), Direction::Forward, |_, account: Account| {
        if account.status != AccountStatus::Active {
            return Ok(ControlFlow::Continue(()));
        }
        oldest = Some(account);
        Ok(ControlFlow::Break(()))
    })?;
    Ok(oldest)
}

/// Creates an account in a shard of the placement in which it belongs.
pub(super) fn create(tx: &mut Tx<'_>, clock: UnixMillis, new: &NewAccount<'_>, origin: Origin<'_>) -> Outcome {
    check_text("a display name", new.display_name, DISPLAY_NAME_BYTES_MAX)?;
    let id = AccountId::new(cluster::next_account(tx)?);
    let domain = addresses::claim(tx, new.address, AddressRow::Account(id))?;
    let account = Account {
        id,
        tenant: domain.tenant,
        domain: domain.id,
        address: new.address.clone(),
        display_name: new.display_name.to_owned(),
        status: AccountStatus::Active,
        quota: new.quota,
        group: choice::of_new_account(&tx.view(), id, domain.id, origin)?,
        epoch: Epoch::new(0),
        credential_version: 1,
        created: clock,
    };
    store(tx, &account);
    credentials::create(tx, id, new.password)?;
    Ok(DirectoryReply::Account(account))
}

pub(super) fn update(
    tx: &mut Tx<'_>,
    id: AccountId,
    display_name: Option<&str>,
    status: Option<AccountStatus>,
    quota: Option<Quota>,
) -> Outcome {
    let mut account = must_exist(tx, id)?;
    if let Some(name) = display_name {
        check_text("a display name", name, DISPLAY_NAME_BYTES_MAX)?;
        name.clone_into(&mut account.display_name);
    }
    account.quota = quota.unwrap_or(account.quota);
    if let Some(status) = status.filter(|status| *status != account.status) {
        account.status = status;
        account.credential_version += 1;
    }
    store(tx, &account);
    Ok(DirectoryReply::Account(account))
}

pub(super) fn delete(tx: &mut Tx<'_>, clock: UnixMillis, id: AccountId) -> Outcome {
    let account = must_exist(tx, id)?;
    removed::remember(tx, clock, id)?;
    source::forget_account(tx, id)?;
    addresses::free(tx, &account.address);
    references::remove_references_to(tx, &account.address)?;
    policies::forget(tx, Scope::Account(id));
    grants::forget(tx, id)?;
    forwardings::forget(tx, id)?;
    credentials::forget(tx, id);
    super::protection::restrictions::forget(tx, id)?;
    let key = tx.key(Table::Account).u64(id.get());
    tx.delete(key);
    Ok(DirectoryReply::Done)
}

/// Ends the sessions and cached logins of an account after a change of its credentials.
pub(super) fn raise_credential_version(tx: &mut Tx<'_>, id: AccountId) -> Result<(), Failure> {
    let mut account = must_exist(tx, id)?;
    account.credential_version += 1;
    store(tx, &account);
    Ok(())
}

pub(super) fn must_exist(tx: &Tx<'_>, id: AccountId) -> Result<Account, Failure> {
    get(&tx.view(), id)?.ok_or_else(|| DirectoryRefusal::NotFound(format!("account {id}")).into())
}

/// Checks a displayed text: its length, and that it has no control characters.
pub(super) fn check_text(what: &str, text: &str, bytes_max: usize) -> Result<(), DirectoryRefusal> {
    if text.len() > bytes_max || text.chars().any(char::is_control) {
        return Err(DirectoryRefusal::Invalid(format!(
            "{what} has at most {bytes_max} octets and no control characters"
        )));
    }
    Ok(())
}

/// The shard of a new account: a hash of its id distributes accounts over all shards. Later the account's row says
/// where it is, not this hash.
pub(super) fn initial_shard(id: AccountId, shards: u32) -> GroupId {
    GroupId::new(u32::try_from(spread(id.get()) % u64::from(shards.max(1))).unwrap_or(0) + 1)
}

/// The shard of a new account, out of the given ones.
pub(super) fn one_of(id: AccountId, shards: &[u32]) -> GroupId {
    let at = usize::try_from(spread(id.get()) % (shards.len() as u64).max(1)).unwrap_or(0);
    GroupId::new(shards.get(at).copied().unwrap_or(1))
}

pub(super) fn store(tx: &mut Tx<'_>, account: &Account) {
    let key = tx.key(Table::Account).u64(account.id.get());
    tx.put_record(key, account);
}
