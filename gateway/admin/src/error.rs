//! Errors of the API: HTTP status, description and remedy.
//!
//! | status | cause |
//! |---|---|
//! | 400, 404, 405, 413, 415, 422 | the request is invalid |
//! | 401, 403, 421 | the caller has no valid token, is not on this machine, or uses another host name |
//! | 409 | the object exists already, or is not empty |
//! | 503, 504, 507 | a temporary condition of the server: no quorum, draining, disk full |
//! | 500 | an internal error, which is logged |

use axum::{
    Json,
    http::{Method, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use securanet_gateway::{
    login::PasswordError,
    model::{
        AddressError, StoreError, account::AccountRefusal, directory::DirectoryRefusal, mailbox::MailboxNameError,
    },
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Body of every error response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Description of the error.
    pub error: String,
    /// How to correct it, if possible.
    pub remedy: Option<String>,
}

/// An error response.
#[derive(Debug)]
pub struct ApiError {
    status: StatusCode,
    problem: Problem,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, error: impl ToString) -> Self {
        Self { status, problem: Problem { error: error.to_string(), remedy: None } }
    }

    pub(crate) fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.problem.remedy = Some(remedy.into());
        self
    }

    pub(crate) fn not_found(what: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("there is no {what}"))
    }

    /// The request is well formed, but its content is invalid.
    pub(crate) fn unprocessable(error: impl ToString) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, error)
    }

    /// The request conflicts with an existing object.
    pub(crate) fn conflict(error: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, error)
    }

    /// An internal error; it is logged.
    pub(crate) fn internal(error: impl ToString) -> Self {
        let error = error.to_string();
        tracing::error!(error, "admin request failed");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error)
    }

    /// The store sent a reply of another type than the request requires.
    pub(crate) fn unexpected_reply(what: impl std::fmt::Debug) -> Self {
        Self::internal(format!("unexpected reply from the store: {what:?}"))
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(self.problem)).into_response()
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        match &error {
            StoreError::NotFound => Self::new(StatusCode::NOT_FOUND, &error),
            StoreError::TooLarge { .. } => Self::new(StatusCode::PAYLOAD_TOO_LARGE, &error)
                .remedy("raise `message_size_bytes_max` in the node file, or skip this message"),
            StoreError::DiskFull { .. } => Self::new(StatusCode::INSUFFICIENT_STORAGE, &error),
            // Such a request has already waited longer than an election takes.
            StoreError::Unavailable(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, &error).remedy(
                "run `securanet status`: a group without a leader needs more than half of its voting stores to run and reach \
                 each other",
            ),
            StoreError::Draining | StoreError::Busy | StoreError::NotLeader { .. } => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, &error).remedy("try again in a few seconds")
            }
            StoreError::NeedsUpgrade { .. } => Self::new(StatusCode::SERVICE_UNAVAILABLE, &error).remedy(
                "upgrade all nodes to this release, and remove nodes that no longer exist: `securanet node remove`",
            ),
            StoreError::NoGroup(_) | StoreError::Damaged(_) | StoreError::Internal(_) => Self::internal(&error),
        }
    }
}

impl From<DirectoryRefusal> for ApiError {
    fn from(refusal: DirectoryRefusal) -> Self {
        use DirectoryRefusal as R;
        match &refusal {
            R::NotFound(_) => Self::new(StatusCode::NOT_FOUND, &refusal),
            R::Exists(_) | R::AlreadyInitialised | R::NodeExists(_) | R::Node { .. } => {
                Self::new(StatusCode::CONFLICT, &refusal)
            }
            R::NotInitialised => {
                Self::new(StatusCode::SERVICE_UNAVAILABLE, &refusal).remedy("wait until the node is ready")
            }
            R::ForeignDomain(name) => Self::unprocessable(format!("{name} is not a local domain"))
                .remedy(format!("add it first: `securanet domain add {name}`")),
            R::NotEmpty { name, addresses } => {
                Self::new(StatusCode::CONFLICT, format!("domain {name} still has {addresses} addresses"))
                    .remedy("remove its accounts, aliases and lists first")
            }
            R::Outside(_) | R::Loop(_) | R::TooMany { .. } | R::Policy(_) | R::Invalid(_) | R::Token => {
                Self::unprocessable(&refusal)
            }
        }
    }
}

impl From<AccountRefusal> for ApiError {
    fn from(refusal: AccountRefusal) -> Self {
        use AccountRefusal as R;
        match &refusal {
            R::NoAccount => Self::new(StatusCode::CONFLICT, "the account has no mailboxes yet")
                .remedy("create the account again with the same address to complete the interrupted request"),
            R::WrongEpoch(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, "the account is being moved")
                .remedy("try again in a few seconds"),
            R::NoMailbox => Self::new(StatusCode::NOT_FOUND, &refusal),
            R::OverQuota => Self::new(StatusCode::INSUFFICIENT_STORAGE, &refusal)
                .remedy("raise the account's quota: `securanet account quota`"),
            R::HasChildren => {
                Self::new(StatusCode::CONFLICT, "the mailbox has child mailboxes").remedy("delete or rename them first")
            }
            R::MailboxExists
            | R::SpecialUseTaken
            | R::Inbox
            | R::BelowItself
            | R::TooMany(_)
            | R::Locked
            | R::NoUidsLeft
            | R::NotSent => Self::new(StatusCode::CONFLICT, &refusal),
        }
    }
}

impl From<AddressError> for ApiError {
    fn from(error: AddressError) -> Self {
        Self::unprocessable(error)
    }
}

impl From<MailboxNameError> for ApiError {
    fn from(error: MailboxNameError) -> Self {
        Self::unprocessable(error)
    }
}

impl From<PasswordError> for ApiError {
    fn from(error: PasswordError) -> Self {
        match error {
            PasswordError::Computation(_) => Self::internal(error),
            PasswordError::Empty | PasswordError::TooLong | PasswordError::Character => Self::unprocessable(error),
        }
    }
}

/// Response to a path that does not exist.
pub(crate) async fn no_route(uri: Uri) -> ApiError {
    ApiError::not_found(format!("path {} in this API", uri.path())).remedy("/openapi.json lists all paths and methods")
}

/// Response to a method that the path does not support.
pub(crate) async fn no_method(method: Method, uri: Uri) -> ApiError {
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, format!("{method} is not supported for {}", uri.path()))
        .remedy("/openapi.json lists all paths and methods")
}
