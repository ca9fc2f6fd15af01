//! Local addresses: the row that makes an address unique, and the lookup of subaddresses.

use securanet_model::{
    AccountId, Address,
    directory::{DirectoryRefusal, Domain},
};
use serde::{Deserialize, Serialize};

use super::{Failure, domains};
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::{ReadView, Tx},
};

/// The separator between local part and subaddress: `user+folder`.
const SUBADDRESS_SEPARATOR: char = '+';

/// A row of [`Table::Address`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum AddressRow {
    /// An account's main address.
    Account(AccountId),
    /// An alias; its target is in [`Table::Alias`].
    Alias,
    /// A list; its members are in [`Table::List`].
    List,
    /// An address whose mailbox is on Exchange; its entry is in [`Table::Source`].
    Elsewhere,
}

/// The result of a lookup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Found {
    /// The address that has the row: the requested one, or its base without subaddress.
    pub(super) address: Address,
    pub(super) row: AddressRow,
    /// The subaddress, when only the base has a row.
    pub(super) folder: Option<String>,
}

/// The row of exactly this address.
pub(super) fn exact(view: &ReadView<'_>, address: &Address) -> Result<Option<AddressRow>, EngineError> {
    view.get_record(&key(view, address))
}

/// The row of this address, or else that of its base: `user` for `user+folder`.
pub(super) fn find(view: &ReadView<'_>, address: &Address) -> Result<Option<Found>, EngineError> {
    if let Some(row) = exact(view, address)? {
        return Ok(Some(Found { address: address.clone(), row, folder: None }));
    }
    let Some((base, folder)) = split_subaddress(address) else { return Ok(None) };
    let row = exact(view, &base)?;
    Ok(row.map(|row| Found { address: base, row, folder: (!folder.is_empty()).then_some(folder) }))
}

/// The base and the subaddress of `base+subaddress@domain`.
pub(super) fn split_subaddress(address: &Address) -> Option<(Address, String)> {
    let (base, folder) = address.local().split_once(SUBADDRESS_SEPARATOR)?;
    let base = Address::new(base, address.domain().clone()).ok()?;
    Some((base, folder.to_owned()))
}

/// Reserves a free address of a local domain. Returns the domain.
pub(super) fn claim(tx: &mut Tx<'_>, address: &Address, row: AddressRow) -> Result<Domain, Failure> {
    let domain = domain_of(&tx.view(), address)?;
    if exact(&tx.view(), address)?.is_some() {
        return Err(DirectoryRefusal::Exists(address.to_string()).into());
    }
    let key = key(&tx.view(), address);
    tx.put_record(key, &row);
    Ok(domain)
}

/// Frees an address.
pub(super) fn free(tx: &mut Tx<'_>, address: &Address) {
    let key = key(&tx.view(), address);
    tx.delete(key);
}

/// The domain of an address, which must be local.
pub(super) fn domain_of(view: &ReadView<'_>, address: &Address) -> Result<Domain, Failure> {
    let domain = domains::get(view, address.domain())?;
    domain.ok_or_else(|| DirectoryRefusal::ForeignDomain(address.domain().clone()).into())
}

/// The allowed targets of an alias or a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum AllowedTargets {
    /// Only local addresses.
    Local,
    /// Local and remote addresses.
    Any,
}

impl AllowedTargets {
    /// Checks a target of an alias or a list.
    pub(super) fn check(self, view: &ReadView<'_>, address: &Address) -> Result<(), Failure> {
        match self {
            Self::Local => check_local(view, address),
            Self::Any => check_target(view, address),
        }
    }
}

/// Checks that an address can be a forwarding target: remote, or local and existing.
pub(super) fn check_target(view: &ReadView<'_>, address: &Address) -> Result<(), Failure> {
    match check_local(view, address) {
        Err(Failure::Refused(DirectoryRefusal::Outside(_))) => Ok(()),
        checked => checked,
    }
}

/// Checks that an address is local and exists.
pub(super) fn check_local(view: &ReadView<'_>, address: &Address) -> Result<(), Failure> {
    if domains::get(view, address.domain())?.is_none() {
        return Err(DirectoryRefusal::Outside(address.clone()).into());
    }
    match find(view, address)? {
        Some(_) => Ok(()),
        None => Err(DirectoryRefusal::NotFound(address.to_string()).into()),
    }
}

fn key(view: &ReadView<'_>, address: &Address) -> Key {
    view.key(Table::Address).address(address)
}
