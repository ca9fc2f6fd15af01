//! What a synchronised entry says about other entries: members, permitted senders, forwarding and delegates.

use securanet_model::{
    AccountId, Address,
    directory::List,
    sending::{Grant, GrantKind},
    source::{EntryKind, Relations, Restriction},
};

use super::{
    super::{Failure, accounts, addresses::AllowedTargets, forwardings, grants, lists},
    entries::EntryRef,
    invalid,
    rows::{self, EntryRow, Kind},
};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

pub(super) fn put(tx: &mut Tx<'_>, (source, id): EntryRef<'_>, wanted: &Relations) -> Result<(), Failure> {
    let row = rows::entry(&tx.view(), source, id)?.unwrap_or_default();
    if let Some(account) = row.account {
        put_of_user(tx, account, row.user_relations.as_ref(), wanted)?;
        let row = EntryRow { user_relations: Some(wanted.clone()), ..row };
        tx.put_record(rows::of_entry(&tx.view(), source, id), &row);
        return Ok(());
    }
    let list = row.values.as_ref().filter(|values| values.kind == EntryKind::List).and_then(|values| values.target());
    put_of_list(tx, list.ok_or_else(|| invalid("the entry is neither an account nor a list"))?, wanted)
}

pub(super) fn put_of_list(tx: &mut Tx<'_>, address: &Address, wanted: &Relations) -> Result<(), Failure> {
    let Relations::List { owner, members, restrictions } = wanted else { return Err(invalid("the entry is a list")) };
    let list = List { address: address.clone(), owner: owner.clone(), members: members.clone() };
    lists::put(tx, &list, AllowedTargets::Any)?;
    let key = rows::of_address(&tx.view(), Kind::Restrictions, address);
    if restrictions.is_empty() {
        tx.delete(key);
    } else {
        tx.put_record(key, restrictions);
    }
    Ok(())
}

pub(super) fn of_list(view: &ReadView<'_>, address: &Address) -> Result<Option<Relations>, EngineError> {
    let Some(List { owner, members, .. }) = lists::get(view, address)? else { return Ok(None) };
    Ok(Some(Relations::List { owner, members, restrictions: restrictions(view, address)? }))
}

pub(super) fn restrictions(view: &ReadView<'_>, list: &Address) -> Result<Vec<Restriction>, EngineError> {
    Ok(view.get_record(&rows::of_address(view, Kind::Restrictions, list))?.unwrap_or_default())
}

/// Changes only what has changed in the source, so that an operator's own settings stay.
pub(super) fn put_of_user(
    tx: &mut Tx<'_>,
    id: AccountId,
    before: Option<&Relations>,
    wanted: &Relations,
) -> Result<(), Failure> {
    let Relations::User { quota_bytes, forwarding, delegates } = wanted else {
        return Err(invalid("the entry is an account"));
    };
    let (old_quota_bytes, old_forwarding, old_delegates) = match before {
        Some(Relations::User { quota_bytes, forwarding, delegates }) => (quota_bytes, forwarding, &delegates[..]),
        _ => (&None, &None, &[][..]),
    };
    let mut account = accounts::must_exist(tx, id)?;
    if quota_bytes != old_quota_bytes {
        account.quota.bytes_max = *quota_bytes;
        accounts::store(tx, &account);
    }
    if forwarding != old_forwarding {
        forwardings::set(tx, id, forwarding.as_ref())?;
    }
    for delegate in accounts_of(&tx.view(), old_delegates)? {
        for grant in grants::of(&tx.view(), delegate)?.iter().filter(|grant| grant.kind == GrantKind::OnBehalf) {
            // The grant may be for an earlier main address.
            if accounts::by_address(&tx.view(), &grant.address)?.is_some_and(|of| of.id == id) {
                grants::revoke(tx, grant)?;
            }
        }
    }
    for delegate in accounts_of(&tx.view(), delegates)? {
        grants::add(tx, &Grant { account: delegate, address: account.address.clone(), kind: GrantKind::OnBehalf })?;
    }
    Ok(())
}

fn accounts_of(view: &ReadView<'_>, addresses: &[Address]) -> Result<Vec<AccountId>, EngineError> {
    let mut found = Vec::new();
    for address in addresses {
        found.extend(accounts::by_address(view, address)?.map(|account| account.id));
    }
    Ok(found)
}
