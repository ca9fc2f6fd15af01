//! What an operator does with an account that seems to be compromised.

use std::time::Duration;

use axum::{Json, extract::State};
use securanet_gateway::{
    model::{
        Freshness,
        directory::Account,
        outbound::{Action, State as RecipientState},
        protection::{Measure, ProtectionCommand},
        queries,
    },
    protection::measures,
    store::client::StoreClient,
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, accounts::find, domains::change, grants::GrantView, input::PathParams};

/// Held messages that are listed.
const LISTED_MAX: usize = 100;
/// The status must also work while the directory group does not.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// What an intruder may have left behind.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Secured {
    /// Whether logins with the password of its source are refused until that password is changed.
    awaits_source_password: bool,
    /// Number of held messages.
    held: u64,
    /// A hundred of them, submitted or forwarded.
    held_messages: Vec<HeldMessage>,
    /// Targets of its forwarding.
    forwarding: Vec<String>,
    /// When that was last changed, in milliseconds since 1970; null if not known.
    forwarding_changed_unix_millis: Option<u64>,
    /// Its permissions to send as other addresses.
    grants: Vec<GrantView>,
    /// When the last one was added, in milliseconds since 1970; null if not known.
    grants_changed_unix_millis: Option<u64>,
}

/// A held message.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HeldMessage {
    /// Id in the outbound queue.
    id: String,
    /// Envelope sender.
    sender: String,
    /// When it was queued, in milliseconds since 1970.
    queued_unix_millis: u64,
    /// First held recipient.
    to: String,
    /// Number of held recipients.
    recipients: usize,
}

/// Result of a release.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ReleasedAccount {
    /// Held recipients whose mail is sent now.
    recipients: usize,
}

/// Ends the sessions of an account, revokes its password and app passwords, and holds its queued mail. Mail that it submits
/// with a new password is sent.
#[utoipa::path(post, path = "/v1/accounts/{address}/secure", params(("address" = String, Path)),
    responses((status = 200, body = Secured), (status = 404, body = Problem)))]
pub(crate) async fn secure(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<Secured>, ApiError> {
    let id = find(&api, &address).await?.id;
    change(&api, ProtectionCommand::Secure(id).into()).await?;
    let account = find(&api, &address).await?;
    measures::operate(&api.client, &account, &Action::Hold).await?;
    measures::hold_new_mail(&api.client, &account, false).await?;
    tracing::info!(account = %account.address, "account secured");
    let restrictions = api.client.restrictions(&account).await?;
    let (held, held_messages) = held(&api, &account).await?;
    let (forwarding, grants) = futures::future::try_join(
        api.client.read(queries::forwarding(id)),
        api.client.read(queries::sending_grants(id)),
    )
    .await?;
    Ok(Json(Secured {
        awaits_source_password: restrictions.source_password_after.is_some(),
        held,
        held_messages,
        forwarding: forwarding.iter().flat_map(|forwarding| &forwarding.to).map(ToString::to_string).collect(),
        forwarding_changed_unix_millis: restrictions.forwarding_changed.map(|time| time.get()),
        grants: grants.into_iter().map(GrantView::from).collect(),
        grants_changed_unix_millis: restrictions.grants_changed.map(|time| time.get()),
    }))
}

/// Ends the hold or block of an account and its refusal after failed logins, and sends its held mail.
#[utoipa::path(post, path = "/v1/accounts/{address}/release", params(("address" = String, Path)),
    responses((status = 200, body = ReleasedAccount), (status = 404, body = Problem)))]
pub(crate) async fn release(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<ReleasedAccount>, ApiError> {
    let account = find(&api, &address).await?;
    change(&api, ProtectionCommand::Release(account.id).into()).await?;
    // While a shard is unavailable, the mail in the others is still released.
    let ended = measures::hold_new_mail(&api.client, &account, false).await;
    let recipients = measures::operate(&api.client, &account, &Action::Release).await?;
    ended?;
    tracing::info!(account = %account.address, "account released");
    Ok(Json(ReleasedAccount { recipients }))
}

/// The held and blocked accounts, for the status; none if the directory does not respond.
pub(crate) async fn problems(client: &StoreClient) -> Vec<String> {
    let query = client.read_as(queries::suspects(), Freshness::Any);
    let Ok(Ok(suspects)) = tokio::time::timeout(STATUS_TIMEOUT, query).await else {
        return Vec::new();
    };
    let problems = suspects.into_iter().map(|(address, suspicion)| {
        let state = if suspicion.measure == Measure::Block { "it is blocked" } else { "its mail is held" };
        format!(
            "{address} seems compromised, {state}: {}; run `securanet account secure` or `account release`",
            suspicion.reason
        )
    });
    problems.collect()
}

async fn held(api: &Api, account: &Account) -> Result<(u64, Vec<HeldMessage>), ApiError> {
    let mut count = 0;
    let mut listed = Vec::new();
    measures::visit_all_mail(&api.client, account, |shard, item| {
        let held: Vec<_> = item.recipients.iter().filter(|to| to.state == RecipientState::Held).collect();
        count += u64::from(!held.is_empty());
        listed.extend(held.first().filter(|_| listed.len() < LISTED_MAX).map(|first| HeldMessage {
            id: format!("{}-{}", shard.get(), item.item),
            sender: item.sender.to_string(),
            queued_unix_millis: item.queued.get(),
            to: first.recipient.address.to_string(),
            recipients: held.len(),
        }));
    })
    .await?;
    Ok((count, listed))
}
