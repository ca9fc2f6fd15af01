//! Passwords and app passwords: received in clear text, stored as verifiers. No response repeats a received password.

use std::collections::BTreeSet;

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    clock,
    login::password,
    model::{
        AppPasswordId, DomainName,
        directory::{AppPassword, DirectoryCommand, DirectoryRefusal, DirectoryReply, Verifiers},
        policy::Scope,
        protection::{AppPasswordRule, ProtectionCommand, Restrictions},
        queries,
    },
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem,
    accounts::find,
    domains::{self, change},
    input,
    input::PathParams,
};

/// Minimum length of a password (NIST SP 800-63B 5.1.1.2).
const PASSWORD_CHARACTERS_MIN: usize = 8;
/// Attempts to generate an app password. With the 32 that an account may have, one in 32,000 has the same prefix as
/// another one; four in a row mean that the random number generator is broken.
const DRAWS_MAX: usize = 4;

/// A password to set. No `Debug`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewPassword {
    /// The password; null removes it.
    password: Option<String>,
}

/// An app password to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewAppPassword {
    /// Label chosen by the owner.
    label: String,
    /// Protocols that it is for: `imap`, `pop3`, `smtp`, `carddav`, `ldap`; empty: all.
    #[serde(default)]
    protocols: Vec<String>,
    /// Days until it expires, at most 3,650; null: never.
    expires_in_days: Option<u32>,
}

impl NewAppPassword {
    fn rule(&self) -> Result<AppPasswordRule, ApiError> {
        let services = self.protocols.iter().map(|name| name.parse()).collect::<Result<BTreeSet<_>, _>>();
        if self.expires_in_days.is_some_and(|days| !(1..=3650).contains(&days)) {
            return Err(ApiError::unprocessable("an app password expires in 1 to 3650 days"));
        }
        let expires = self.expires_in_days.map(|days| clock::now().plus_millis(u64::from(days) * 86_400_000));
        Ok(AppPasswordRule {
            services: Vec::from_iter(services.map_err(ApiError::unprocessable)?),
            expires,
            last_used: None,
        })
    }
}

/// A new app password, which is shown only once. No `Debug`.
#[derive(Serialize, ToSchema)]
pub(crate) struct MadeAppPassword {
    /// Id.
    id: u32,
    /// The password.
    password: String,
}

/// An app password.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AppPasswordView {
    /// Id.
    id: u32,
    /// Label chosen by the owner.
    label: String,
    /// Creation time, in milliseconds since 1970.
    created_unix_millis: u64,
    /// Protocols that it is for; empty: all.
    protocols: Vec<String>,
    /// When it expires, in milliseconds since 1970.
    expires_unix_millis: Option<u64>,
    /// When it was last used, to an hour, in milliseconds since 1970.
    last_used_unix_millis: Option<u64>,
}

impl AppPasswordView {
    fn new(password: AppPassword, restrictions: &Restrictions) -> Self {
        let rule = restrictions.app_password(password.id);
        Self {
            id: password.id.get(),
            label: password.label,
            created_unix_millis: password.created.get(),
            protocols: rule.services.iter().map(ToString::to_string).collect(),
            expires_unix_millis: rule.expires.map(|time| time.get()),
            last_used_unix_millis: rule.last_used.map(|time| time.get()),
        }
    }
}

/// Verifiers of a password. They are computed on a blocking thread: argon2id takes tens of milliseconds by design.
pub(crate) async fn verifiers(api: &Api, domain: &DomainName, text: String) -> Result<Verifiers, ApiError> {
    if text.chars().count() < PASSWORD_CHARACTERS_MIN {
        let error = format!("the password must have at least {PASSWORD_CHARACTERS_MIN} characters");
        return Err(ApiError::unprocessable(error));
    }
    let with_scram = keeps_scram(api, domain).await?;
    let made = tokio::task::spawn_blocking(move || password::make_verifiers(&text, with_scram)).await;
    Ok(made.map_err(ApiError::internal)??)
}

async fn keeps_scram(api: &Api, domain: &DomainName) -> Result<bool, ApiError> {
    let scope = Scope::Domain(domains::find(api, domain).await?.id);
    let policy = api.client.read(queries::policy("login.scram", scope)).await?;
    Ok(policy.is_none_or(|(value, _)| value == "true"))
}

/// Sets or removes the password; open sessions end within a second.
#[utoipa::path(put, path = "/v1/accounts/{address}/password", params(("address" = String, Path)),
    request_body = NewPassword,
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn set(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<NewPassword>,
) -> Result<StatusCode, ApiError> {
    let account = find(&api, &address).await?;
    let password = match new.password {
        Some(password) => Some(verifiers(&api, account.address.domain(), password).await?),
        None => None,
    };
    change(&api, DirectoryCommand::SetPassword { account: account.id, password }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists app passwords; the list is empty where policy forbids their use.
#[utoipa::path(get, path = "/v1/accounts/{address}/app-passwords", params(("address" = String, Path)),
    responses((status = 200, body = [AppPasswordView]), (status = 404, body = Problem)))]
pub(crate) async fn list_app(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<Vec<AppPasswordView>>, ApiError> {
    let account = find(&api, &address).await?;
    let found = api.client.read(queries::credentials(account.address.to_string())).await?;
    let passwords = found.map(|found| found.app_passwords).unwrap_or_default();
    let restrictions = api.client.restrictions(&account).await?;
    Ok(Json(passwords.into_iter().map(|password| AppPasswordView::new(password, &restrictions)).collect()))
}

/// Creates an app password, which is shown only once.
#[utoipa::path(post, path = "/v1/accounts/{address}/app-passwords", params(("address" = String, Path)),
    request_body = NewAppPassword,
    responses((status = 201, body = MadeAppPassword), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn add_app(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
    input::Json(new): input::Json<NewAppPassword>,
) -> Result<(StatusCode, Json<MadeAppPassword>), ApiError> {
    let account = find(&api, &address).await?;
    let rule = new.rule()?;
    for _ in 0..DRAWS_MAX {
        let made = tokio::task::spawn_blocking(password::make_app_password).await.map_err(ApiError::internal)??;
        let label = new.label.clone();
        let verifiers = made.verifiers;
        // Without restrictions, stores of the previous release can add it too.
        let command = match rule == AppPasswordRule::default() {
            true => DirectoryCommand::AddAppPassword { account: account.id, label, verifiers },
            false => ProtectionCommand::AddAppPassword(account.id, label, verifiers, rule.clone()).into(),
        };
        match api.client.directory(command).await? {
            DirectoryReply::AppPassword(id) => {
                let password = made.password.expose().to_owned();
                return Ok((StatusCode::CREATED, Json(MadeAppPassword { id: id.get(), password })));
            }
            // The prefix selects the verifier, and another app password of the account has the same one.
            DirectoryReply::Refused(DirectoryRefusal::Exists(_)) => {}
            DirectoryReply::Refused(refusal) => return Err(refusal.into()),
            other => return Err(ApiError::unexpected_reply(other)),
        }
    }
    Err(ApiError::internal("every generated app password had the prefix of an existing one"))
}

/// Removes an app password; open sessions end within a second.
#[utoipa::path(delete, path = "/v1/accounts/{address}/app-passwords/{id}",
    params(("address" = String, Path), ("id" = u32, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn remove_app(
    State(api): State<Api>,
    PathParams((address, id)): PathParams<(String, u32)>,
) -> Result<StatusCode, ApiError> {
    let account = find(&api, &address).await?;
    change(&api, DirectoryCommand::RemoveAppPassword { account: account.id, id: AppPasswordId::new(id) }).await?;
    Ok(StatusCode::NO_CONTENT)
}
