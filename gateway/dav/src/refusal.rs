//! The responses to requests that fail (RFC 4918 16, RFC 6352 6.3.2.1).

use securanet_gateway::{
    contacts::BookError,
    model::{StoreError, account::AccountRefusal, contacts::BookRefusal},
};
use securanet_web::{Response, StatusCode};

use crate::xml::{CARDDAV, DAV, DECLARATION, MEDIA_TYPE, Name, PREFIXES};

/// Why a request fails.
#[derive(Debug)]
pub(crate) enum Refusal {
    NotFound,
    /// A status with an explanation.
    Text(StatusCode, String),
    /// A status with the element of a precondition.
    Precondition(StatusCode, String),
    Store(StoreError),
}

impl Refusal {
    pub(crate) fn dav(precondition: &str) -> Self {
        Self::Precondition(StatusCode::FORBIDDEN, Name::new(DAV, precondition).around(""))
    }

    pub(crate) fn carddav(precondition: &str) -> Self {
        Self::Precondition(StatusCode::FORBIDDEN, Name::new(CARDDAV, precondition).around(""))
    }

    pub(crate) fn bad_request(cause: impl std::fmt::Display) -> Self {
        Self::Text(StatusCode::BAD_REQUEST, format!("invalid request: {cause}"))
    }

    pub(crate) fn into_response(self) -> Response {
        match self {
            Self::NotFound => Response::text(StatusCode::NOT_FOUND, "not found"),
            Self::Text(status, text) => Response::text(status, text),
            Self::Precondition(status, element) => {
                Response::new(status, MEDIA_TYPE, format!("{DECLARATION}<d:error {PREFIXES}>{element}</d:error>\n"))
            }
            Self::Store(error) => Response::unavailable(&error),
        }
    }
}

impl From<StoreError> for Refusal {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<BookError> for Refusal {
    fn from(error: BookError) -> Self {
        let refusal = match error {
            BookError::Refused(refusal) => refusal,
            BookError::Store(error) => return Self::Store(error),
        };
        let status = match &refusal {
            BookRefusal::NoBook | BookRefusal::NoCard => return Self::NotFound,
            // RFC 4331 6
            BookRefusal::Account(AccountRefusal::OverQuota) => {
                return Self::Precondition(StatusCode::INSUFFICIENT_STORAGE, "<d:quota-not-exceeded/>".to_owned());
            }
            BookRefusal::Account(_) => StatusCode::SERVICE_UNAVAILABLE,
            BookRefusal::BookExists => StatusCode::METHOD_NOT_ALLOWED,
            BookRefusal::ConditionFailed => StatusCode::PRECONDITION_FAILED,
            BookRefusal::UidConflict(_) => StatusCode::CONFLICT,
            BookRefusal::TooMany(..) => StatusCode::INSUFFICIENT_STORAGE,
            BookRefusal::Invalid(_) => StatusCode::FORBIDDEN,
        };
        Self::Text(status, refusal.to_string())
    }
}
