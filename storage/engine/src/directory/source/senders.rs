//! The senders that synchronised entries accept ([`SenderRules`]).
//!
//! The rules belong to the entry, not to an address, so they stay when its addresses change.

use std::{collections::BTreeSet, ops::ControlFlow};

use securanet_kv::Direction;
use securanet_model::{
    Address,
    limits::{GROUP_MEMBERS_MAX, PAGE_SIZE_BYTES_MAX},
    record,
    source::{EntryId, MailSender, SenderRules, SourceName},
};

use super::{
    super::{Failure, accounts, addresses, domains, lists, nodes::too_many},
    entries::EntryRef,
    invalid,
    rows::{self, Kind},
};
use crate::{
    EngineError,
    keys::Key,
    tx::{ReadView, Tx},
};

fn key(view: &ReadView<'_>, (source, id): EntryRef<'_>) -> Key {
    rows::of_source(view, Kind::SenderRules, source).bytes(id.as_bytes())
}

pub(super) fn put(tx: &mut Tx<'_>, at: EntryRef<'_>, rules: Option<&SenderRules>) -> Result<(), Failure> {
    let Some(rules) = rules else { return Ok(forget(tx, at)?) };
    rows::entry(&tx.view(), at.0, at.1)?.ok_or_else(|| invalid("the entry does not exist"))?;
    if rules.permitted.iter().flatten().chain(&rules.refused).count() > GROUP_MEMBERS_MAX {
        return Err(too_many("permitted and refused senders of one entry", GROUP_MEMBERS_MAX).into());
    }
    tx.put_record(key(&tx.view(), at), rules);
    Ok(())
}

/// Writes nothing for an entry without rules, so that a removal has the same result at each level.
pub(super) fn forget(tx: &mut Tx<'_>, at: EntryRef<'_>) -> Result<(), EngineError> {
    let key = key(&tx.view(), at);
    if tx.view().contains(&key)? {
        tx.delete(key);
    }
    Ok(())
}

/// The rules of a source's entries after an id, until the page is full.
pub(super) fn page(
    view: &ReadView<'_>,
    source: &SourceName,
    after: Option<&EntryId>,
) -> Result<Vec<(EntryId, SenderRules)>, EngineError> {
    let all = rows::of_source(view, Kind::SenderRules, source).range();
    let range = match after {
        Some(after) => all.after(&key(view, (source, after))),
        None => all,
    };
    let mut page = Vec::new();
    let mut size_bytes = 0;
    view.visit_records(&range, Direction::Forward, |mut fields, rules: SenderRules| {
        let _kind = fields.u8()?;
        let _source = fields.text()?;
        let id = EntryId::new(fields.rest()).ok_or_else(|| EngineError::Inconsistent("rules have no id".to_owned()))?;
        size_bytes += record::encode(&(&id, &rules)).len();
        page.push((id, rules));
        Ok(if size_bytes < PAGE_SIZE_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(page)
}

/// Checks one sender against the rules of the entries that its mail reaches.
pub(in super::super) struct SenderCheck<'a> {
    view: &'a ReadView<'a>,
    is_authenticated: bool,
    /// Whether its address may be believed: it is authenticated, or it is an outsider's, which has no other proof.
    is_credible: bool,
    /// Its address and the main address of its entry, canonical.
    names: Vec<String>,
}

impl<'a> SenderCheck<'a> {
    /// `None` if no entry has rules.
    pub(super) fn new(view: &'a ReadView<'a>, sender: &MailSender) -> Result<Option<Self>, EngineError> {
        if view.scan(&rows::key(view, Kind::SenderRules).range(), Direction::Forward, 1)?.is_empty() {
            return Ok(None);
        }
        let is_authenticated = sender.is_authenticated;
        let mut check = Self { view, is_authenticated, is_credible: is_authenticated, names: Vec::new() };
        if let Some(address) = &sender.address {
            check.is_credible |= domains::get(view, address.domain())?.is_none();
            check.names.push(address.canonical());
            check.names.extend(main_address(view, address)?.as_ref().map(Address::canonical));
        }
        Ok(Some(check))
    }

    /// Whether the entry that has this address accepts the sender.
    pub(in super::super) fn is_accepted_by(&self, address: &Address) -> Result<bool, EngineError> {
        let Some(owner) = rows::owner(self.view, address)? else { return Ok(true) };
        let Some(rules) = self.view.get_record::<SenderRules>(&key(self.view, (&owner.source, &owner.entry)))? else {
            return Ok(true);
        };
        if rules.needs_authentication && !self.is_authenticated || self.is_among(rules.refused)? {
            return Ok(false);
        }
        rules.permitted.map_or(Ok(true), |permitted| Ok(self.is_credible && self.is_among(permitted)?))
    }

    /// Follows lists but no forwardings: the target of a member's forwarding is not a member.
    fn is_among(&self, mut open: Vec<Address>) -> Result<bool, EngineError> {
        let mut seen = BTreeSet::new();
        while let Some(address) = open.pop() {
            let name = address.canonical();
            if self.names.contains(&name) {
                return Ok(true);
            }
            if seen.insert(name)
                && let Some(list) = lists::get(self.view, &address)?
            {
                open.extend(list.members);
            }
        }
        Ok(false)
    }
}

/// The address by which lists and rules name the account or the entry behind an address.
fn main_address(view: &ReadView<'_>, address: &Address) -> Result<Option<Address>, EngineError> {
    if let Some(account) = accounts::by_address(view, address)? {
        return Ok(Some(account.address));
    }
    let Some(found) = addresses::find(view, address)? else { return Ok(None) };
    let Some(owner) = rows::owner(view, &found.address)? else { return Ok(None) };
    let values = rows::entry(view, &owner.source, &owner.entry)?.and_then(|row| row.values);
    Ok(values.and_then(|values| values.target().cloned()))
}
