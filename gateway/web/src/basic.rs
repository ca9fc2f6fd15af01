//! Logins with the Basic scheme (RFC 7617).

use base64::{Engine, prelude::BASE64_STANDARD};
use futures::FutureExt;
use hyper::{
    HeaderMap, StatusCode,
    header::{self, HeaderValue},
};
use parking_lot::Mutex;
use securanet_gateway::login::{Authenticator, Login, LoginError, SaslContext, encoding};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::Response;

/// The logins of one connection. Clients repeat their password in each request; it is checked when it changes, and after
/// the account's credentials have changed.
pub(crate) struct Logins {
    context: SaslContext,
    last: Mutex<Option<(HeaderValue, Login)>>,
}

impl Logins {
    pub(crate) fn new(context: SaslContext) -> Self {
        Self { context, last: Mutex::default() }
    }

    /// The login of a request, or the response that refuses it.
    pub(crate) async fn check(&self, authenticator: &Authenticator, headers: &HeaderMap) -> Result<Login, Response> {
        // No challenge, so that the client does not send a password.
        if !self.context.is_private() {
            return Err(Response::text(StatusCode::FORBIDDEN, LoginError::PrivacyRequired));
        }
        let field =
            headers.get(header::AUTHORIZATION).ok_or_else(|| challenge("log in with your address and password"))?;
        let last = self.last.lock().clone().filter(|(known, _)| known.as_bytes().ct_eq(field.as_bytes()).into());
        if let Some((_, login)) = last.filter(|(_, login)| login.ended().now_or_never().is_none()) {
            return Ok(login);
        }
        let (user, password) =
            credentials(field.as_bytes()).ok_or_else(|| challenge("only the Basic scheme is supported"))?;
        let login = authenticator
            .password(&user, password.as_bytes(), self.context.peer)
            .await
            .map_err(|error| refusal(&error))?;
        *self.last.lock() = Some((field.clone(), login.clone()));
        Ok(login)
    }
}

/// User name and password. Some clients ignore the challenge's charset and send Windows-1252 (RFC 7617 B.2).
pub(crate) fn credentials(field: &[u8]) -> Option<(String, Zeroizing<String>)> {
    let (scheme, encoded) = std::str::from_utf8(field).ok()?.trim().split_once(' ')?;
    let bytes =
        Zeroizing::new(BASE64_STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?);
    let text = Zeroizing::new(encoding::text(&bytes).into_owned());
    text.split_once(':').map(|(user, password)| (user.to_owned(), Zeroizing::new(password.to_owned())))
}

fn challenge(text: impl std::fmt::Display) -> Response {
    Response::text(StatusCode::UNAUTHORIZED, text)
        .with(header::WWW_AUTHENTICATE, "Basic realm=\"SecuraNET Mail\", charset=\"UTF-8\"")
}

/// Only 401 makes a client discard its password.
fn refusal(error: &LoginError) -> Response {
    match error {
        LoginError::TooManyAttempts { retry_after } => Response::text(StatusCode::TOO_MANY_REQUESTS, error)
            .with(header::RETRY_AFTER, &retry_after.as_secs().max(1).to_string()),
        LoginError::TooManySessions => Response::text(StatusCode::TOO_MANY_REQUESTS, error),
        LoginError::SourceUnavailable => Response::text(StatusCode::SERVICE_UNAVAILABLE, error),
        LoginError::Store(error) => Response::unavailable(error),
        _ => challenge(error),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use securanet_gateway::model::StoreError;

    use super::*;

    /// RFC 7617 2 and B.2.
    #[test]
    fn credentials_end_the_name_at_the_first_colon() {
        let check = |scheme: &str, decoded: &[u8], expected: Option<(&str, &str)>| {
            let found = credentials(format!("{scheme}{}", BASE64_STANDARD.encode(decoded)).as_bytes());
            let found = found.as_ref().map(|(user, password)| (user.as_str(), password.as_str()));
            assert_eq!(found, expected, "{scheme}{}", decoded.escape_ascii());
        };
        check("Basic ", b"ann:secret", Some(("ann", "secret")));
        check("bASIC   ", b"ann: a:b ", Some(("ann", " a:b ")));
        check("Basic ", b"ann:", Some(("ann", "")));
        check("Basic ", "zoë:5€".as_bytes(), Some(("zoë", "5€")));
        check("Basic ", b"zo\xeb:5\x80", Some(("zoë", "5€")));
        check("Basic ", b"ann", None);
        check("Basic ", b"", None);
        check("Basic *", b"ann:secret", None);
        check("Basic", b"ann:secret", None);
        check("Bearer ", b"ann:secret", None);
    }

    #[test]
    fn temporary_failure_does_not_ask_for_another_password() {
        let throttled = |millis| LoginError::TooManyAttempts { retry_after: Duration::from_millis(millis) };
        for (error, status, retry_after) in [
            (LoginError::Refused, 401, None),
            (LoginError::Disabled, 401, None),
            (LoginError::PasswordExpired, 401, None),
            (throttled(30_000), 429, Some("30")),
            (throttled(1), 429, Some("1")),
            (LoginError::TooManySessions, 429, None),
            (LoginError::SourceUnavailable, 503, None),
            (LoginError::Store(StoreError::Busy), 503, Some("10")),
        ] {
            let response = refusal(&error).0;
            let field = |name| response.headers().get(name).map(|value| value.to_str().unwrap());
            assert_eq!(response.status(), status, "{error:?}");
            assert_eq!(field(header::WWW_AUTHENTICATE).is_some(), status == 401, "{error:?}");
            assert_eq!(field(header::RETRY_AFTER), retry_after, "{error:?}");
        }
    }
}
