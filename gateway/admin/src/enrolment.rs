//! Enrolment secrets, with which nodes join by themselves. Stores add them from their node files.

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    link::secret_id,
    model::{
        lifecycle::{EnrolmentSecret, LifecycleCommand},
        queries,
    },
};
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Api, ApiError, Problem, domains::change, input::PathParams};

/// An enrolment secret, without its value.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SecretView {
    /// Its public name, as in the logs.
    id: String,
    /// `store` or `gateway`.
    role: String,
    /// Pattern of the names that it admits.
    names: String,
    /// Limit of the members with this role and such a name.
    nodes_max: u32,
    /// When it was added, in milliseconds since 1970.
    added_unix_millis: u64,
    /// Whether it is revoked.
    revoked: bool,
}

/// Lists the enrolment secrets, oldest first.
#[utoipa::path(get, path = "/v1/enrolment-secrets", responses((status = 200, body = [SecretView])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<SecretView>>, ApiError> {
    let mut secrets = secrets(&api).await?;
    secrets.sort_by_key(|secret| secret.added);
    let view = |secret: EnrolmentSecret| SecretView {
        id: secret_id(&secret.digest),
        role: secret.scope.role().to_owned(),
        names: secret.scope.names,
        nodes_max: secret.scope.nodes_max,
        added_unix_millis: secret.added.get(),
        revoked: secret.revoked,
    };
    Ok(Json(secrets.into_iter().map(view).collect()))
}

/// Revokes an enrolment secret for good. Nodes that have joined with it stay.
#[utoipa::path(delete, path = "/v1/enrolment-secrets/{id}", params(("id" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
pub(crate) async fn revoke(State(api): State<Api>, PathParams(id): PathParams<String>) -> Result<StatusCode, ApiError> {
    let secret = secrets(&api).await?.into_iter().find(|secret| secret_id(&secret.digest).eq_ignore_ascii_case(&id));
    let secret = secret.ok_or_else(|| ApiError::not_found(format!("enrolment secret {id:?}")))?;
    change(&api, LifecycleCommand::RevokeSecret(secret.digest).into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn secrets(api: &Api) -> Result<Vec<EnrolmentSecret>, ApiError> {
    Ok(api.client.read(queries::enrolment_secrets()).await?)
}
