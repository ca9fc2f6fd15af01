//! Explains which policies apply to a message between two addresses, and which scope set each value.
//!
//! Policies on the mail that an account sends (queue, submission, login) are taken from the sender, policies on
//! incoming mail from the recipient. Account policies do not apply to external addresses. The retry schedule of the
//! queue applies to all mail: for messages that no local account submitted, the value of the cluster is used.

use axum::{Json, extract::State};
use securanet_gateway::model::{
    RecipientAddress,
    directory::Account,
    policy::{self, Scope},
    queries,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, input::QueryParams, policies::scope_text};

/// Query parameters.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExplainQuery {
    sender: String,
    recipient: String,
}

/// A policy that applies to the message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Explained {
    /// Key.
    key: &'static str,
    /// Effective value.
    value: String,
    /// Unit, if the value is a number.
    unit: &'static str,
    /// Scope that set the value: `default`, `cluster`, `domain 3` or `account 7`.
    scope: String,
    /// Default value.
    default: &'static str,
    /// Party whose policy applies: `sender`, `recipient` or `all mail`.
    of: &'static str,
}

/// Party whose policy applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PolicyParty {
    Sender,
    SenderOrCluster,
    Recipient,
}

/// The first part of the key determines the party.
fn party(key: &str) -> PolicyParty {
    match key.split('.').next() {
        Some("filter" | "smtp" | "source") => PolicyParty::Recipient,
        Some("queue") => PolicyParty::SenderOrCluster,
        _ => PolicyParty::Sender,
    }
}

/// The local account with this address, if any.
async fn account(api: &Api, address: &str) -> Result<Option<Account>, ApiError> {
    if matches!(address, "" | "<>") {
        return Ok(None);
    }
    // Local accounts have no address literals.
    let RecipientAddress::Named(address) = RecipientAddress::parse(address)? else { return Ok(None) };
    let address = api.client.stored_form(&address).await?;
    Ok(api.client.read(queries::account_by_address(address)).await?)
}

/// Shows which policies apply to a message, with their values and the scopes that set them.
#[utoipa::path(get, path = "/v1/policies/explain",
    params(("sender" = String, Query, description = "`<>` for DSNs"), ("recipient" = String, Query)),
    responses((status = 200, body = [Explained]), (status = 422, body = Problem)))]
pub(crate) async fn show(
    State(api): State<Api>,
    QueryParams(ExplainQuery { sender, recipient }): QueryParams<ExplainQuery>,
) -> Result<Json<Vec<Explained>>, ApiError> {
    let scope = |account: Option<Account>| account.map(|account| Scope::Account(account.id));
    let sender = scope(account(&api, &sender).await?);
    let recipient = scope(account(&api, &recipient).await?);
    let mut explained = Vec::new();
    for policy in policy::CATALOGUE {
        let found = match party(policy.key) {
            PolicyParty::Sender => sender.map(|scope| ("sender", scope)),
            PolicyParty::SenderOrCluster => {
                sender.map(|scope| ("sender", scope)).or(Some(("all mail", Scope::Cluster)))
            }
            PolicyParty::Recipient => recipient.map(|scope| ("recipient", scope)),
        };
        let Some((of, scope)) = found else { continue };
        let found = api.client.read(queries::policy(policy.key, scope)).await?;
        let (value, set_by) = found.ok_or_else(|| ApiError::unexpected_reply(policy.key))?;
        let scope = set_by.map_or_else(|| "default".to_owned(), scope_text);
        explained.push(Explained { key: policy.key, value, unit: policy.unit, scope, default: policy.default, of });
    }
    Ok(Json(explained))
}
