//! OpenAPI description of the API, served at `/openapi.json`. Its operations are those of [`OPERATIONS`].

use axum::Json;
use utoipa::{
    OpenApi,
    openapi::{
        self,
        path::{Operation, PathItem},
        security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme},
    },
};

use crate::routes::OPERATIONS;

#[derive(OpenApi)]
#[openapi(info(
    title = "SecuraNET Mail admin API",
    description = "Paths below /v1 require the node's bearer token and accept connections from this machine only.",
    license(name = "Apache-2.0")
))]
struct Description;

/// The OpenAPI description as a value.
pub(crate) fn description() -> openapi::OpenApi {
    let mut description = Description::openapi();
    for operation in OPERATIONS {
        operation.describe(&mut description);
    }
    require_token(&mut description);
    description
}

pub(crate) async fn show() -> Json<openapi::OpenApi> {
    Json(description())
}

/// The operations of a path.
pub(crate) fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    [&mut item.get, &mut item.post, &mut item.put, &mut item.patch, &mut item.delete].into_iter().flatten()
}

/// Adds the bearer token requirement to all paths below `/v1`.
fn require_token(description: &mut openapi::OpenApi) {
    let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    description.components.get_or_insert_default().add_security_scheme("token", scheme);
    let needed = SecurityRequirement::new("token", [""; 0]);
    let below_v1 = description.paths.paths.iter_mut().filter(|(path, _)| path.starts_with("/v1/"));
    for operation in below_v1.flat_map(|(_, item)| operations(item)) {
        operation.security = Some(vec![needed.clone()]);
    }
}
