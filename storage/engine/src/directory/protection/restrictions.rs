//! The restrictions of accounts: suspicions, rules of app passwords, and the times of security-relevant changes.

use securanet_model::{
    AccountId, Address, AppPasswordId, UnixMillis,
    directory::{DirectoryCommand, DirectoryReply, Verifiers},
    level::Level,
    protection::{AppPasswordRule, Counter, Measure, Restrictions, Suspicion},
};

use super::{super::credentials, Failure, Outcome, accounts, counters, source};
use crate::{
    EngineError,
    keys::Table,
    level,
    recent::{Kind, Recent},
    tx::{ReadView, Tx},
};

/// The accounts that are held or blocked.
const SUSPECTS: Recent<AccountId> = Recent::new(Kind::Suspects as u8, u64::MAX, u64::MAX);
/// Those that a query returns.
const SUSPECTS_MAX: usize = 100;

pub(in super::super) fn get(view: &ReadView<'_>, id: AccountId) -> Result<Restrictions, EngineError> {
    Ok(view.get_record(&view.key(Table::Restrictions).u64(id.get()))?.unwrap_or_default())
}

pub(in super::super) fn update(
    tx: &mut Tx<'_>,
    id: AccountId,
    change: impl FnOnce(&mut Restrictions),
) -> Result<(), EngineError> {
    let mut row = get(&tx.view(), id)?;
    change(&mut row);
    tx.put_record(tx.key(Table::Restrictions).u64(id.get()), &row);
    Ok(())
}

/// Follows another command of the directory that has succeeded.
pub(in super::super) fn follow(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    command: &DirectoryCommand,
) -> Result<(), EngineError> {
    use DirectoryCommand as C;
    match command {
        _ if level::level(&tx.view())? < Level::PROTECTION => Ok(()),
        C::SetForwarding { account, .. } => update(tx, *account, |row| row.forwarding_changed = Some(clock)),
        C::GrantSending(grant) => update(tx, grant.account, |row| row.grants_changed = Some(clock)),
        C::RemoveAppPassword { account, id } => {
            update(tx, *account, |row| row.app_passwords.retain(|(of, _)| of != id))
        }
        _ => Ok(()),
    }
}

/// Removes the rows of a deleted account.
pub(in super::super) fn forget(tx: &mut Tx<'_>, id: AccountId) -> Result<(), EngineError> {
    tx.delete(tx.key(Table::Restrictions).u64(id.get()));
    SUSPECTS.remove(tx, &id.get().to_be_bytes())
}

pub(super) fn suspect(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    id: AccountId,
    measure: Measure,
    reason: &str,
) -> Result<(), Failure> {
    accounts::must_exist(tx, id)?;
    accounts::check_text("a reason", reason, 200)?;
    if measure == Measure::Block {
        accounts::raise_credential_version(tx, id)?;
    }
    if measure != Measure::Notify {
        SUSPECTS.put(tx, clock, &id.get().to_be_bytes(), &id)?;
    }
    Ok(update(tx, id, |row| row.suspicion = Some(Suspicion { since: clock, reason: reason.to_owned(), measure }))?)
}

pub(super) fn suspects(view: &ReadView<'_>) -> Result<Vec<(Address, Suspicion)>, EngineError> {
    let mut suspects = Vec::new();
    for id in SUSPECTS.read(view, &mut 0, SUSPECTS_MAX)? {
        suspects.extend(accounts::get(view, id)?.map(|account| account.address).zip(get(view, id)?.suspicion));
    }
    Ok(suspects)
}

/// Ends the suspicion, and the refusal of logins after too many failures.
pub(super) fn clear(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    id: AccountId,
    source_password_after: Option<UnixMillis>,
) -> Result<(), Failure> {
    accounts::must_exist(tx, id)?;
    SUSPECTS.remove(tx, &id.get().to_be_bytes())?;
    counters::reset(tx, clock, Counter::Failures(id))?;
    Ok(update(tx, id, |row| {
        (row.suspicion, row.cleared, row.source_password_after) = (None, clock, source_password_after);
    })?)
}

pub(super) fn secure(tx: &mut Tx<'_>, clock: UnixMillis, id: AccountId) -> Result<(), Failure> {
    credentials::revoke_all(tx, id)?;
    let is_linked = source::link_of(&tx.view(), id)?.is_some();
    if is_linked {
        let version = accounts::must_exist(tx, id)?.credential_version;
        source::cache_verifier(tx, id, version, None)?;
    }
    update(tx, id, |row| row.app_passwords.clear())?;
    clear(tx, clock, id, is_linked.then_some(clock))
}

pub(super) fn add_app_password(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    id: AccountId,
    label: &str,
    verifiers: &Verifiers,
    rule: &AppPasswordRule,
) -> Outcome {
    let reply = credentials::add_app_password(tx, clock, id, label, verifiers)?;
    if let DirectoryReply::AppPassword(number) = reply {
        update(tx, id, |row| row.app_passwords.push((number, rule.clone())))?;
    }
    Ok(reply)
}

pub(super) fn note_use(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    id: AccountId,
    used: AppPasswordId,
) -> Result<(), EngineError> {
    let Some(account) = accounts::get(&tx.view(), id)? else { return Ok(()) };
    if credentials::of(&tx.view(), account)?.app_passwords.iter().all(|password| password.id != used) {
        return Ok(());
    }
    update(tx, id, |row| {
        let rule = AppPasswordRule { last_used: Some(clock), ..row.app_password(used) };
        row.app_passwords.retain(|(of, _)| *of != used);
        row.app_passwords.push((used, rule));
    })
}
