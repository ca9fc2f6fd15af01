//! Accounts: creation, listing, changes and removal.
//!
//! An account is a row in the directory and mailboxes in its shard, and no commit spans both. Creation writes the row
//! first. Removal suspends the account, removes it from its shard and deletes the row last. An interrupted request therefore
//! leaves a row, and the same request sent again completes it. No mailboxes are left without a row.

use axum::{Json, extract::State, http::StatusCode, response::Response};
use securanet_gateway::{
    model::{
        Address, DomainName, Freshness,
        account::{AccountCommand, AccountRefusal, AccountReply},
        directory::{Account, AccountStatus, DirectoryCommand, DirectoryRefusal, DirectoryReply, Quota, Verifiers},
        queries,
        source::UserState,
    },
    store::client::AccountLocation,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    domains::{QuotaView, change},
    input,
    input::{PathParams, QueryParams},
    listing::{self, Kind},
    moves::AccountPage,
    names, passwords, placements,
    sources::links,
};

/// An account.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AccountView {
    /// Account id.
    id: u64,
    /// Main address, which is also the login name.
    address: String,
    /// Name of the owner.
    display_name: String,
    /// `active` or `suspended`.
    status: &'static str,
    /// Quota.
    quota: QuotaView,
    /// Shard that stores its mailboxes.
    group: u32,
    /// Creation time, in milliseconds since 1970.
    created_unix_millis: u64,
    /// Bytes used; only when a single account is shown.
    used_bytes: Option<u64>,
    /// Messages stored; only when a single account is shown.
    used_messages: Option<u64>,
    /// Source that it is linked to; only when a single account is shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
    /// State of its user there, likewise: `enabled`, `disabled`, `shared` or `missing`.
    #[serde(skip_serializing_if = "Option::is_none")]
    source_state: Option<&'static str>,
    /// Placement of its shard; only when a single account is shown, and all nodes know placements.
    #[serde(skip_serializing_if = "Option::is_none")]
    placement: Option<String>,
    /// Placement in which it belongs by policy or source rule, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    belongs_in: Option<String>,
}

impl From<Account> for AccountView {
    fn from(account: Account) -> Self {
        Self {
            id: account.id.get(),
            address: account.address.to_string(),
            display_name: account.display_name,
            status: match account.status {
                AccountStatus::Active => "active",
                AccountStatus::Suspended => "suspended",
            },
            quota: account.quota.into(),
            group: account.group.get(),
            created_unix_millis: account.created.get(),
            used_bytes: None,
            used_messages: None,
            source: None,
            source_state: None,
            placement: None,
            belongs_in: None,
        }
    }
}

/// An account to create. No `Debug`: it contains a password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewAccount {
    /// Main address.
    address: String,
    /// Name of the owner.
    #[serde(default)]
    display_name: String,
    /// Password; without one, the account cannot log in.
    password: Option<String>,
    /// Source that checks its password instead; a user there must have the address.
    source: Option<String>,
    /// Home site; any site if absent.
    site: Option<String>,
    /// Quota.
    #[serde(default)]
    quota: QuotaView,
}

/// The checked values of a [`NewAccount`].
#[derive(Clone)]
struct RequestedAccount {
    address: Address,
    display_name: String,
    password: Option<Verifiers>,
    quota: Quota,
}

impl RequestedAccount {
    /// The command that creates the account in this site, or in any.
    fn into_command(self, site: Option<String>) -> Result<DirectoryCommand, ApiError> {
        let Self { address, display_name, password, quota } = self;
        let Some(site) = site else {
            return Ok(DirectoryCommand::CreateAccount { address, display_name, password, quota });
        };
        let site = site.parse().map_err(|error| ApiError::unprocessable(format!("site: {error}")))?;
        Ok(DirectoryCommand::CreateAccountIn { site, address, display_name, password, quota })
    }
}

/// Changes to an account; absent fields stay unchanged.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AccountChange {
    /// New name of the owner.
    display_name: Option<String>,
    /// Whether the account is suspended.
    suspended: Option<bool>,
    /// New quota.
    quota: Option<QuotaView>,
}

/// Query parameters of the account list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    domain: Option<String>,
}

/// The account with this main address. An alias is refused: removing the account behind an alias by mistake would
/// delete a mailbox.
pub(crate) async fn find(api: &Api, address: &str) -> Result<Account, ApiError> {
    find_exactly(api, names::existing(&api.client, address).await?).await
}

/// The account with exactly this main address. Other spellings are not tried: they may belong to another account.
async fn find_exactly(api: &Api, address: Address) -> Result<Account, ApiError> {
    match api.client.read(queries::account_by_address(address.clone())).await? {
        Some(account) if account.address == address => Ok(account),
        Some(account) => Err(ApiError::not_found(format!("account {address}"))
            .remedy(format!("it belongs to {}: use the main address of that account", account.address))),
        None => Err(ApiError::not_found(format!("account {address}"))),
    }
}

/// Location of an account: group, id and epoch.
pub(crate) fn location(account: &Account) -> AccountLocation {
    AccountLocation::of(account)
}

/// Sends a command to the account's shard; returns refusals as errors.
pub(crate) async fn command(api: &Api, account: &Account, command: AccountCommand) -> Result<AccountReply, ApiError> {
    match api.client.account(location(account), command).await? {
        AccountReply::Refused(refusal) => Err(refusal.into()),
        reply => Ok(reply),
    }
}

/// Lists all accounts or those of one domain, sorted by domain and local part.
#[utoipa::path(get, path = "/v1/accounts",
    params(("domain" = Option<String>, Query, description = "only accounts of this domain")),
    responses((status = 200, body = [AccountView])))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(filter): QueryParams<ListQuery>,
) -> Result<Response, ApiError> {
    let domain = filter.domain.as_deref().map(DomainName::parse).transpose()?;
    let kind = Kind { name: |account: &Account| account.address.canonical(), view: AccountView::from };
    listing::answer(&api, move |page| queries::accounts(domain.clone(), page), kind).await
}

/// Creates an account with INBOX and special-use mailboxes. Repeat an interrupted request to complete it.
#[utoipa::path(post, path = "/v1/accounts", request_body = NewAccount,
    responses((status = 201, body = AccountView), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn create(
    State(api): State<Api>,
    input::Json(mut new): input::Json<NewAccount>,
) -> Result<(StatusCode, Json<AccountView>), ApiError> {
    let address = api.names.new_address(&api.client, &new.address, None).await?;
    let user = match (&new.source, &new.password) {
        (Some(_), Some(_)) => return Err(ApiError::unprocessable("an account has a source or a password, not both")),
        (Some(source), None) => Some(links::find_user(&api, source, &address.to_string()).await?),
        (None, _) => None,
    };
    if let Some(user) = user.as_ref().filter(|_| new.display_name.is_empty()) {
        new.display_name.clone_from(&user.found.display_name);
    }
    let quota = Quota::from(new.quota);
    let password = match new.password {
        Some(password) => Some(passwords::verifiers(&api, address.domain(), password).await?),
        None => None,
    };
    let requested = RequestedAccount { address, display_name: new.display_name, password, quota };
    let create = requested.clone().into_command(new.site)?;
    let account = match api.client.directory(create).await? {
        DirectoryReply::Account(account) => account,
        DirectoryReply::Refused(refusal @ DirectoryRefusal::Exists(_)) => {
            complete_interrupted(&api, refusal, requested).await?
        }
        DirectoryReply::Refused(refusal) => return Err(refusal.into()),
        other => return Err(ApiError::unexpected_reply(other)),
    };
    if let Some(user) = user
        && let Err(refusal) = links::link(&api, &account, user).await
    {
        // It has no mailboxes yet.
        change(&api, DirectoryCommand::DeleteAccount { account: account.id }).await?;
        return Err(refusal);
    }
    let provision = AccountCommand::Provision { tenant: account.tenant, domain: account.domain, quota };
    command(&api, &account, provision).await?;
    Ok((StatusCode::CREATED, Json(account.into())))
}

/// Updates an account that an interrupted request left without mailboxes to the values of this request. Returns the
/// refusal if the existing account has mailboxes, even hidden ones, or is suspended.
async fn complete_interrupted(
    api: &Api,
    refusal: DirectoryRefusal,
    RequestedAccount { address, display_name, password, quota }: RequestedAccount,
) -> Result<Account, ApiError> {
    let Ok(account) = find_exactly(api, address.clone()).await else { return Err(refusal.into()) };
    let there = api.client.read_account(location(&account), queries::quota()).await?;
    if there != Err(AccountRefusal::NoAccount) || account.status != AccountStatus::Active {
        return Err(refusal.into());
    }
    // After an interrupted removal or recovery, `Provision` would show the old mail to the holder of the new password.
    if api.client.supports_deleted_mail(account.group)
        && api.client.read_group(account.group, queries::retired_account(account.id), Freshness::Now).await?.is_some()
    {
        return Err(ApiError::conflict(format!("{address} exists already, and its removal or recovery has not ended"))
            .remedy("run `securanet account remove`; then add a new account, or recover the old one"));
    }
    let update = DirectoryCommand::UpdateAccount {
        account: account.id,
        display_name: Some(display_name),
        status: None,
        quota: Some(quota),
    };
    change(api, update).await?;
    change(api, DirectoryCommand::SetPassword { account: account.id, password }).await?;
    find_exactly(api, address).await
}

/// Shows an account with its usage.
#[utoipa::path(get, path = "/v1/accounts/{address}", params(("address" = String, Path)),
    responses((status = 200, body = AccountView), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<AccountView>, ApiError> {
    let account = find(&api, &address).await?;
    let usage = api.client.read_account(location(&account), queries::quota()).await??;
    let link = links::of(&api, &account).await?;
    let mut view = AccountView::from(account.clone());
    if placements::is_supported(&api) {
        let layout = placements::layout(&api).await?;
        let placement = layout.shard(account.group).map(|shard| &shard.placement);
        let wanted = AccountPage::of(&api, vec![account]).await?.accounts.pop().map(|(_, wanted)| wanted);
        view.belongs_in = wanted.filter(|wanted| Some(wanted) != placement).map(String::from);
        view.placement = placement.map(ToString::to_string);
    }
    view.source = link.as_ref().map(|link| link.source.to_string());
    view.source_state = link.map(|link| match link.state {
        UserState::Enabled => "enabled",
        UserState::Disabled => "disabled",
        UserState::Shared => "shared",
        UserState::Missing => "missing",
    });
    view.used_bytes = Some(usage.bytes);
    view.used_messages = Some(usage.messages);
    Ok(Json(view))
}

/// Changes an account. Suspending it ends its sessions within a second.
#[utoipa::path(patch, path = "/v1/accounts/{address}", params(("address" = String, Path)),
    request_body = AccountChange,
    responses((status = 200, body = AccountView), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn update(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<AccountChange>,
) -> Result<Json<AccountView>, ApiError> {
    let account = find(&api, &address).await?.id;
    let status = new.suspended.map(|yes| if yes { AccountStatus::Suspended } else { AccountStatus::Active });
    let quota = new.quota.map(Quota::from);
    let update = DirectoryCommand::UpdateAccount { account, display_name: new.display_name, status, quota };
    let account = match change(&api, update).await? {
        DirectoryReply::Account(account) => account,
        other => return Err(ApiError::unexpected_reply(other)),
    };
    if let Some(quota) = quota {
        command(&api, &account, AccountCommand::SetQuota(quota)).await?;
    }
    Ok(Json(account.into()))
}

/// Removes an account with all its mail, the aliases that point to it, and its list memberships. It can be recovered
/// for the time of the policy `deleted.keep`.
#[utoipa::path(delete, path = "/v1/accounts/{address}", params(("address" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    let account = find_exactly(&api, Address::parse(&address)?).await?;
    match api.client.delete_account(&account).await? {
        AccountReply::Refused(refusal) => Err(refusal.into()),
        _ => Ok(StatusCode::NO_CONTENT),
    }
}
