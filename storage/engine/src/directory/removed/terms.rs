//! The policies for the deleted mail of existing and removed accounts.

use securanet_model::{
    AccountId,
    deleted::{ACCOUNTS_MAX, BYTES_MAX, KEEP, Terms},
    directory::Account,
    policy::{self, Scope},
};

use super::{
    super::{accounts, domains, policies},
    Head,
};
use crate::{EngineError, tx::ReadView};

/// For each account its terms; none if the account is unknown or a value is not understood.
pub(crate) fn of_accounts(view: &ReadView<'_>, ids: &[AccountId]) -> Result<Vec<Option<Terms>>, EngineError> {
    let one = |&id: &AccountId| match accounts::get(view, id)? {
        Some(account) => parse(&account, |key| effective(view, key, Scope::Account(id))),
        None => super::head(view, id)?.map_or(Ok(None), |head| of_removed(view, &head)),
    };
    ids.iter().take(ACCOUNTS_MAX).map(one).collect()
}

/// The terms of a removed account. Later changes for its domain and for the cluster apply to it.
pub(super) fn of_removed(view: &ReadView<'_>, head: &Head) -> Result<Option<Terms>, EngineError> {
    let has_domain = domains::by_id(view, head.account.domain)?.is_some();
    let of_domain = head.domain_policies.iter().filter(|_| !has_domain);
    let recorded = head.policies.iter().chain(of_domain);
    parse(&head.account, |key| match recorded.clone().find(|(own, _)| own == key) {
        Some((_, value)) => Ok(Some(value.clone())),
        None => effective(view, key, Scope::Domain(head.account.domain)),
    })
}

fn effective(view: &ReadView<'_>, key: &str, scope: Scope) -> Result<Option<String>, EngineError> {
    Ok(policies::effective(view, key, scope)?.map(|(value, _)| value))
}

fn parse(
    account: &Account,
    value: impl Fn(&str) -> Result<Option<String>, EngineError>,
) -> Result<Option<Terms>, EngineError> {
    let keep = value(KEEP)?.and_then(|keep| policy::seconds_of(&keep));
    let bytes_max = value(BYTES_MAX)?.and_then(|size| policy::bytes_of(&size));
    let (Some(&[keep_seconds]), Some(bytes_max)) = (keep.as_deref(), bytes_max) else { return Ok(None) };
    Ok(Some(Terms { keep_millis: u64::from(keep_seconds) * 1000, bytes_max, quota_bytes: account.quota.bytes_max }))
}
