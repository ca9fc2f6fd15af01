//! Links from accounts to entries: login names, cached verifiers, and claims to send a password.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId, Address, UnixMillis,
    directory::{Account, DirectoryRefusal, Domain},
    outbound::WorkerId,
    source::{
        BIND_CLAIM_MILLIS, CachedVerifier, ENTRY_NAME_BYTES_MAX, ENTRY_NAMES_MAX, EntryId, Link, LoginData,
        MAIL_AFTER_LEAVING, SourceName, UserState,
    },
};

use super::{
    super::{Failure, accounts, credentials, domains, nodes::too_many, policies},
    entries, invalid,
    rows::{self, EntryRow, Kind},
    sources,
};
use crate::{
    EngineError,
    keys::{Key, Table},
    tx::{ReadView, Tx},
};

pub(in super::super) fn link_of(view: &ReadView<'_>, account: AccountId) -> Result<Option<Link>, EngineError> {
    view.get_record(&rows::of_account(view, Kind::Link, account))
}

/// Whether the state of its user lets an account receive mail.
pub(in super::super) fn receives_mail(
    view: &ReadView<'_>,
    account: &Account,
    link: Option<&Link>,
) -> Result<bool, EngineError> {
    let has_left = link.is_some_and(|link| matches!(link.state, UserState::Disabled | UserState::Missing));
    Ok(!has_left || policies::is_true(view, MAIL_AFTER_LEAVING, account)?)
}

/// Links an account at an operator's request. If it is linked to this entry already, only its login names change.
pub(super) fn link(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    id: AccountId,
    source: &SourceName,
    entry: &EntryId,
    login_names: &[String],
) -> Result<(), Failure> {
    sources::must_exist(&tx.view(), source)?;
    let account = accounts::must_exist(tx, id)?;
    let login_names = login_names.to_vec();
    if let Some(link) = link_of(&tx.view(), id)? {
        if (&link.source, &link.entry) != (source, entry) {
            return Err(invalid(format!("{} is linked to another entry of source {}", account.address, link.source)));
        }
        return store(tx, &account, &Link { login_names, ..link });
    }
    let row = rows::entry(&tx.view(), source, entry)?.unwrap_or_default();
    if let Some(other) = row.account {
        return Err(invalid(format!("the entry is linked to {}", accounts::must_exist(tx, other)?.address)));
    }
    entries::release(tx, source, entry)?;
    credentials::set_password(tx, id, None)?;
    let row = EntryRow { account: Some(id), changed: clock, ..EntryRow::default() };
    tx.put_record(rows::of_entry(&tx.view(), source, entry), &row);
    let source = source.clone();
    let entry = entry.clone();
    let state = UserState::Enabled;
    store(tx, &account, &Link { source, entry, login_names, state, is_on_exchange: false, cached: None })
}

/// Writes a link and the index of its login names.
pub(super) fn store(tx: &mut Tx<'_>, account: &Account, link: &Link) -> Result<(), Failure> {
    check_names("login names", &link.login_names)?;
    remove_login_names(tx, account.id)?;
    for name in &link.login_names {
        tx.put(login_key(&tx.view(), name).u64(account.id.get()), Vec::new());
    }
    tx.put(rows::of_domain(&tx.view(), &link.source, account.domain), Vec::new());
    tx.put_record(rows::of_account(&tx.view(), Kind::Link, account.id), link);
    Ok(())
}

/// Checks texts that become parts of keys.
pub(super) fn check_names(what: &str, names: &[String]) -> Result<(), DirectoryRefusal> {
    if names.len() > ENTRY_NAMES_MAX {
        return Err(too_many(&format!("{what} of one entry"), ENTRY_NAMES_MAX));
    }
    names.iter().try_for_each(|name| accounts::check_text("a name", name, ENTRY_NAME_BYTES_MAX))
}

/// Removes the link of an account.
pub(super) fn remove(tx: &mut Tx<'_>, id: AccountId) -> Result<(), Failure> {
    remove_login_names(tx, id)?;
    for kind in [Kind::Link, Kind::BindClaim] {
        tx.delete(rows::of_account(&tx.view(), kind, id));
    }
    accounts::raise_credential_version(tx, id)
}

/// Forgets the entry of an account that is being deleted.
pub(in super::super) fn forget_account(tx: &mut Tx<'_>, id: AccountId) -> Result<(), Failure> {
    link_of(&tx.view(), id)?.map_or(Ok(()), |link| entries::release(tx, &link.source, &link.entry))
}

fn remove_login_names(tx: &mut Tx<'_>, id: AccountId) -> Result<(), EngineError> {
    for name in link_of(&tx.view(), id)?.map(|link| link.login_names).unwrap_or_default() {
        tx.delete(login_key(&tx.view(), &name).u64(id.get()));
    }
    Ok(())
}

fn login_key(view: &ReadView<'_>, name: &str) -> Key {
    rows::key(view, Kind::LoginName).text(name)
}

pub(in super::super) fn cache_verifier(
    tx: &mut Tx<'_>,
    id: AccountId,
    credential_version: u64,
    cached: Option<&CachedVerifier>,
) -> Result<(), Failure> {
    cached.map_or(Ok(()), |cached| credentials::check_verifiers(&cached.verifiers))?;
    let is_current = accounts::must_exist(tx, id)?.credential_version == credential_version;
    let link = link_of(&tx.view(), id)?.filter(|_| is_current);
    let link = link.ok_or_else(|| invalid("the credentials of the account have changed"))?;
    tx.put_record(rows::of_account(&tx.view(), Kind::Link, id), &Link { cached: cached.cloned(), ..link });
    Ok(())
}

pub(super) fn claim_bind(tx: &mut Tx<'_>, clock: UnixMillis, id: AccountId, by: WorkerId) -> Result<(), Failure> {
    link_of(&tx.view(), id)?.ok_or_else(|| DirectoryRefusal::NotFound(format!("link of account {id}")))?;
    let key = rows::of_account(&tx.view(), Kind::BindClaim, id);
    if tx.get_record::<(WorkerId, UnixMillis)>(&key)?.is_some_and(|(holder, until)| holder != by && clock < until) {
        return Err(DirectoryRefusal::Exists(format!("a claim for account {id}")).into());
    }
    tx.put_record(key, &(by, clock.plus_millis(BIND_CLAIM_MILLIS)));
    Ok(())
}

pub(super) fn release_bind(tx: &mut Tx<'_>, id: AccountId, by: WorkerId) -> Result<(), EngineError> {
    let key = rows::of_account(&tx.view(), Kind::BindClaim, id);
    if tx.get_record::<(WorkerId, UnixMillis)>(&key)?.is_some_and(|(holder, _)| holder == by) {
        tx.delete(key);
    }
    Ok(())
}

/// The account of a login name: one of its addresses, or else a login name of its entry. The login name of a current
/// user outranks the names and addresses of one who has left.
pub(super) fn by_login(view: &ReadView<'_>, name: &str) -> Result<LoginData, EngineError> {
    let credentials = match credentials::by_login(view, name)? {
        Some(left) if has_left(view, left.account.id)? => match by_login_name(view, name)? {
            Some(account) if !has_left(view, account.id)? => Some(credentials::of(view, account)?),
            _ => Some(left),
        },
        Some(credentials) => Some(credentials),
        None => by_login_name(view, name)?.map(|account| credentials::of(view, account)).transpose()?,
    };
    let link = credentials.as_ref().map(|credentials| link_of(view, credentials.account.id)).transpose()?.flatten();
    let domain = Address::parse(name).ok().map(|address| domains::get(view, address.domain())).transpose()?.flatten();
    let mut sources = Vec::new();
    for source in sources::all(view)? {
        let key = domain.as_ref().map(|domain| rows::of_domain(view, &source.name, domain.id));
        if key.map_or(Ok(true), |key| view.contains(&key))? {
            sources.push(source.name);
        }
    }
    Ok(LoginData { credentials, link, sources })
}

fn has_left(view: &ReadView<'_>, id: AccountId) -> Result<bool, EngineError> {
    Ok(link_of(view, id)?.is_some_and(|link| matches!(link.state, UserState::Disabled | UserState::Missing)))
}

/// The only current user with this login name, or else the only one who has left.
fn by_login_name(view: &ReadView<'_>, name: &str) -> Result<Option<Account>, EngineError> {
    if name.contains('\0') {
        return Ok(None);
    }
    let mut current = Vec::new();
    let mut left = Vec::new();
    view.visit(&login_key(view, name).range(), Direction::Forward, |mut fields, _| {
        let _kind = fields.u8()?;
        let _name = fields.text()?;
        let id = AccountId::new(fields.u64()?);
        if has_left(view, id)? { &mut left } else { &mut current }.push(id);
        Ok(if current.len() < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    let found = if current.is_empty() { left } else { current };
    match found[..] {
        [id] if name.contains(['@', '\\']) || !is_local_part_of_another(view, name, id)? => accounts::get(view, id),
        _ => Ok(None),
    }
}

fn is_local_part_of_another(view: &ReadView<'_>, local: &str, id: AccountId) -> Result<bool, EngineError> {
    let mut is_taken = false;
    view.visit_records(&view.key(Table::Domain).range(), Direction::Forward, |_, domain: Domain| {
        if let Ok(address) = Address::new(local, domain.name) {
            is_taken = match accounts::by_address(view, &address)? {
                Some(other) if other.id != id => !has_left(view, other.id)? || has_left(view, id)?,
                _ => false,
            };
        }
        Ok(if is_taken { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok(is_taken)
}
