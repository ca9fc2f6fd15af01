//! The accounts and lists that no source manages, for the company address list and for publication in a source.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{Address, DomainName, contacts::LocalEntry, limits::PAGE_SIZE_BYTES_MAX, record};

use super::{
    super::{
        accounts,
        addresses::AddressRow,
        references::{self, Referrer},
    },
    rows,
};
use crate::{EngineError, contacts, keys::Table, tx::ReadView};

/// Addresses that one query examines.
const ROWS_MAX: usize = 2000;
/// Aliases of an entry that are returned.
const ALIASES_MAX: usize = 100;

/// A page of them, and the address after which the next page begins.
pub(super) fn page(
    view: &ReadView<'_>,
    after: Option<&Address>,
) -> Result<(Vec<LocalEntry>, Option<Address>), EngineError> {
    let all = view.key(Table::Address).range();
    let range = match after {
        Some(after) => all.after(&view.key(Table::Address).address(after)),
        None => all,
    };
    let mut entries = Vec::new();
    let mut next = None;
    let mut rows = 0;
    let mut size_bytes = 0;
    view.visit_records(&range, Direction::Forward, |mut fields, row| {
        let invalid = |error| EngineError::Inconsistent(format!("a stored address is invalid: {error}"));
        let domain = DomainName::parse(fields.text()?).map_err(invalid)?;
        let address = Address::new(&String::from_utf8_lossy(fields.rest()), domain).map_err(invalid)?;
        let entry = entry(view, &address, row)?;
        size_bytes += entry.as_ref().map_or(0, |entry| record::encode(entry).len());
        entries.extend(entry);
        rows += 1;
        next = (rows >= ROWS_MAX || size_bytes >= PAGE_SIZE_BYTES_MAX).then_some(address);
        Ok(if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok((entries, next))
}

fn entry(view: &ReadView<'_>, address: &Address, row: AddressRow) -> Result<Option<LocalEntry>, EngineError> {
    if matches!(row, AddressRow::Alias | AddressRow::Elsewhere) || rows::owner(view, address)?.is_some() {
        return Ok(None);
    }
    let aliases = aliases_of(view, address)?;
    let list =
        LocalEntry { address: address.clone(), account: None, display_name: String::new(), aliases, details: None };
    let AddressRow::Account(id) = row else { return Ok(Some(list)) };
    let details = contacts::details(view, id)?;
    Ok(accounts::get(view, id)?.map(|account| LocalEntry {
        address: account.address,
        account: Some(id),
        display_name: account.display_name,
        details,
        ..list
    }))
}

/// The aliases that lead directly to an address.
pub(in crate::directory) fn aliases_of(view: &ReadView<'_>, address: &Address) -> Result<Vec<Address>, EngineError> {
    let alias = |reference: references::Reference| match reference.by {
        Referrer::Alias(alias) => Some(alias),
        _ => None,
    };
    Ok(references::to(view, address)?.into_iter().filter_map(alias).take(ALIASES_MAX).collect())
}
