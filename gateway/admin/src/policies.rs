//! Policies: the catalogue with all values, the effective value for a scope, and changes.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::model::source::VERIFY_RECIPIENTS;
use securanet_gateway::model::{
    DomainName,
    directory::DirectoryCommand,
    policy::{self, Kind, Scope},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Api, ApiError, Problem, accounts,
    domains::{self, change},
    input,
    input::{PathParams, QueryParams},
};

/// One policy with its values.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PolicyView {
    /// Key.
    key: &'static str,
    /// Permitted values.
    kind: String,
    /// Unit, if the value is a number.
    unit: &'static str,
    /// Default value.
    default: &'static str,
    /// Scopes for which it can be set: `cluster`, `domain`, `account`.
    scopes: Vec<&'static str>,
    /// Description.
    about: &'static str,
    /// Values that are set.
    values: Vec<PolicyValue>,
}

/// A value and the scope that set it.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PolicyValue {
    /// `default`, `cluster`, `domain 3` or `account 7`.
    scope: String,
    /// The value.
    value: String,
}

/// A value to set.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewValue {
    /// Apply to this domain only.
    domain: Option<String>,
    /// Apply to this account only.
    account: Option<String>,
    /// Value; null removes it, so that the value of the wider scope applies.
    value: Option<String>,
}

/// Query parameters: the scope of a policy.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScopeQuery {
    domain: Option<String>,
    account: Option<String>,
}

fn kind_text(kind: Kind) -> String {
    match kind {
        Kind::Boolean => "true or false".to_owned(),
        Kind::Number { min, max } => format!("{min} to {max}"),
        Kind::Word(words) => words.join(" or "),
        Kind::Networks => "networks such as 192.0.2.0/24,2001:db8::7, or empty".to_owned(),
        Kind::Domains => "domains such as example.org,example.net, or empty".to_owned(),
        Kind::Extensions => "extensions such as exe,js, or empty".to_owned(),
        Kind::Size => "a size such as 20G, or empty".to_owned(),
        Kind::Placement => "the name of a placement".to_owned(),
        Kind::Host => "a host name, or empty".to_owned(),
        Kind::Durations { count_min: 1, count_max: 1, .. } => "a time such as 4h".to_owned(),
        Kind::Durations { count_max: 1, .. } => "a time such as 4h, or empty".to_owned(),
        Kind::Durations { count_min, count_max, .. } => format!("{count_min} to {count_max} times such as 15m,2h,1d"),
    }
}

fn scopes(policy: &policy::Policy) -> Vec<&'static str> {
    let narrower = [(policy.per_domain, "domain"), (policy.per_account, "account")];
    let allowed = narrower.into_iter().filter_map(|(allowed, scope)| allowed.then_some(scope));
    std::iter::once("cluster").chain(allowed).collect()
}

pub(crate) fn scope_text(scope: Scope) -> String {
    match scope {
        Scope::Cluster => "cluster".to_owned(),
        Scope::Domain(domain) => format!("domain {domain}"),
        Scope::Account(account) => format!("account {account}"),
    }
}

async fn scope(api: &Api, domain: Option<&str>, account: Option<&str>) -> Result<Scope, ApiError> {
    match (domain, account) {
        (None, None) => Ok(Scope::Cluster),
        (None, Some(address)) => Ok(Scope::Account(accounts::find(api, address).await?.id)),
        (Some(name), None) => Ok(Scope::Domain(domains::find(api, &DomainName::parse(name)?).await?.id)),
        (Some(_), Some(_)) => Err(ApiError::unprocessable("a policy is set for a domain or an account, not for both")),
    }
}

/// Lists all policies with the values that are set.
#[utoipa::path(get, path = "/v1/policies", responses((status = 200, body = [PolicyView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<PolicyView>>, ApiError> {
    let set = api.client.read(queries::policies()).await?;
    let values = |key: &str| {
        let own = set.iter().filter(|(set_key, ..)| set_key == key);
        own.map(|(_, scope, value)| PolicyValue { scope: scope_text(*scope), value: value.clone() }).collect()
    };
    let view = |policy: &'static policy::Policy| PolicyView {
        key: policy.key,
        kind: kind_text(policy.kind),
        unit: policy.unit,
        default: policy.default,
        scopes: scopes(policy),
        about: policy.about,
        values: values(policy.key),
    };
    Ok(Json(policy::CATALOGUE.iter().map(view).collect()))
}

/// Shows the effective value for an account, a domain or the cluster, and the scope that set it.
#[utoipa::path(get, path = "/v1/policies/{key}",
    params(("key" = String, Path), ("domain" = Option<String>, Query), ("account" = Option<String>, Query)),
    responses((status = 200, body = PolicyValue), (status = 404, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(key): PathParams<String>,
    QueryParams(query): QueryParams<ScopeQuery>,
) -> Result<Json<PolicyValue>, ApiError> {
    let scope = scope(&api, query.domain.as_deref(), query.account.as_deref()).await?;
    let Some((value, scope)) = api.client.read(queries::policy(&key, scope)).await? else {
        return Err(ApiError::not_found(format!("policy {key}")).remedy("`securanet policy list` shows them all"));
    };
    Ok(Json(PolicyValue { scope: scope.map_or_else(|| "default".to_owned(), scope_text), value }))
}

/// Sets a policy.
#[utoipa::path(put, path = "/v1/policies/{key}", params(("key" = String, Path)), request_body = NewValue,
    responses((status = 204), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn set(
    State(api): State<Api>,
    PathParams(key): PathParams<String>,
    input::Json(new): input::Json<NewValue>,
) -> Result<StatusCode, ApiError> {
    let scope = scope(&api, new.domain.as_deref(), new.account.as_deref()).await?;
    if key == VERIFY_RECIPIENTS && new.value.as_deref() == Some("true") {
        crate::sources::operations::check_verification(&api, new.domain.as_deref()).await?;
    }
    change(&api, DirectoryCommand::SetPolicy { key, scope, value: new.value }).await?;
    Ok(StatusCode::NO_CONTENT)
}
