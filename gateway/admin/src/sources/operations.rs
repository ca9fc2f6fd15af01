//! Testing and synchronising a source, and the check before Exchange verifies recipients.

use axum::{Json, extract::State};
use securanet_gateway::{
    model::{Address, DomainName, Freshness, source::SourceCommand},
    source::TestStep,
    store::client::request_id,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    access, find,
    view::{RunView, SourceView},
};
use crate::{Api, ApiError, Problem, domains::change, input, input::PathParams};

/// The user of a test. No `Debug`: it contains a password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TestRequest {
    /// Address or login name; without one, only the servers are tested.
    user: Option<String>,
    /// Password; without one, no bind of the user is tested.
    password: Option<String>,
}

/// A step of a test.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StepView {
    /// `DNS name`, `TLS`, `reader`, `search`, `account` or `password`.
    step: String,
    /// What was found, or the cause of the failure.
    text: String,
    /// Null if the step has passed.
    remedy: Option<String>,
}

impl From<TestStep> for StepView {
    fn from(step: TestStep) -> Self {
        match step {
            Ok((step, text)) => Self { step: step.to_string(), text, remedy: None },
            Err(fault) => Self { step: fault.step.to_string(), text: fault.cause, remedy: Some(fault.remedy) },
        }
    }
}

/// A request to synchronise.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SyncRequest {
    /// Whether this run may deactivate any number of accounts.
    #[serde(default)]
    allow_removals: bool,
}

/// Takes each step of a login from this node, at each server up to the first step that fails.
#[utoipa::path(post, path = "/v1/sources/{name}/test", params(("name" = String, Path)), request_body = TestRequest,
    responses((status = 200, body = [StepView]), (status = 404, body = Problem)))]
pub(crate) async fn test(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(TestRequest { user, password }): input::Json<TestRequest>,
) -> Result<Json<Vec<StepView>>, ApiError> {
    let source = find(&api, &name).await?;
    let password = password.as_deref().map(str::as_bytes);
    let steps = access(&api)?.client.test(&source, user.as_deref().map(str::trim), password).await;
    Ok(Json(steps.into_iter().map(StepView::from).collect()))
}

/// Reads the whole source from this node and shows what a run would do.
#[utoipa::path(get, path = "/v1/sources/{name}/sync", params(("name" = String, Path)),
    responses((status = 200, body = RunView), (status = 404, body = Problem)))]
pub(crate) async fn dry_run(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<RunView>, ApiError> {
    Ok(Json(access(&api)?.client.dry_run(&find(&api, &name).await?).await.into()))
}

/// Requests a full run and continuous synchronisation. The run has ended when `runs_completed` reaches the returned
/// `runs_requested`.
#[utoipa::path(post, path = "/v1/sources/{name}/sync", params(("name" = String, Path)), request_body = SyncRequest,
    responses((status = 200, body = SourceView), (status = 404, body = Problem)))]
pub(crate) async fn sync(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    input::Json(SyncRequest { allow_removals }): input::Json<SyncRequest>,
) -> Result<Json<SourceView>, ApiError> {
    let source = find(&api, &name).await?;
    if api.client.is_paused(Freshness::Now).await? {
        return Err(ApiError::conflict("sources are not synchronised while the policy cluster.paused is on")
            .remedy("after a restore, end the pause with `securanet backup resume`"));
    }
    change(&api, SourceCommand::RequestSync { source: source.name.clone(), allow_removals }.into()).await?;
    super::view(&api, source).await.map(Json)
}

/// Refuses to verify the recipients of a domain at an Exchange that accepts any address.
pub(crate) async fn check_verification(api: &Api, domain: Option<&str>) -> Result<(), ApiError> {
    let domain =
        domain.ok_or_else(|| ApiError::unprocessable("this policy is set for each domain").remedy("add --domain"))?;
    let route = api.client.sources(Freshness::Now).await?.into_iter().find_map(|source| source.exchange.route);
    let route = route.ok_or_else(|| {
        ApiError::unprocessable("no source has a route to Exchange")
            .remedy("set one: `securanet source set NAME --route ROUTE`")
    })?;
    let made_up = Address::new(&format!("no-such-user-{}", request_id()), DomainName::parse(domain)?)?;
    match access(api)?.verifier.accepts(&route, &made_up).await {
        Ok(false) => Ok(()),
        Ok(true) => Err(ApiError::unprocessable(format!("Exchange accepts any address, such as {made_up}")).remedy(
            "leave this policy off, and give the missing recipients an entry in the search base; only an Edge Transport \
             server rejects unknown recipients at RCPT, and Microsoft advises against recipient filtering on Mailbox \
             servers, where one unknown recipient rejects the whole message",
        )),
        Err(cause) => Err(ApiError::unprocessable(format!("Exchange gave no answer about an address: {cause}"))
            .remedy(format!("check route {route} of this node"))),
    }
}
