//! AUTH (RFC 4954): runs the SASL exchange with the client.

use std::sync::Arc;

use securanet_gateway::{
    listener::line::{Line, LineEnding},
    login::{Login, LoginError, Mechanism, SaslContext, SaslStep, encoding},
    model::StoreError,
};

use super::{
    conversation::{Conversation, End},
    state::{Greeted, State},
};
use crate::{
    grammar::{Reply, Secret, command::AUTH_LINE_BYTES_MAX},
    store_error,
};

/// Failed logins before the client is disconnected. Each one was delayed already.
const FAILURES_MAX: u32 = 5;

impl Conversation {
    /// Connection properties that the authenticator needs.
    pub(super) fn sasl(&self) -> SaslContext {
        SaslContext { peer: self.peer, tls: self.io.tls().cloned(), trusted: self.trusted }
    }

    /// Handles AUTH.
    pub(super) async fn authenticate(
        &mut self,
        state: Greeted,
        mechanism: &str,
        initial: Option<Secret>,
    ) -> Result<State, End> {
        let outcome = self.exchange(mechanism, initial).await?;
        let reply = match outcome {
            Ok(login) => {
                self.login = Some(login);
                self.login_notifier.logged_in();
                Reply::new(235, (7, 0), "Authentication successful")
            }
            Err(reply) => reply,
        };
        self.reply_with(&reply).await?;
        if reply.code() == store_error::draining().code() {
            return Err(End::Done);
        }
        if reply.code() == 535 {
            self.failed_logins += 1;
            if self.failed_logins >= FAILURES_MAX {
                return Err(self
                    .close_with(&Reply::new(421, (7, 0), "Error: too many failed authentication attempts"))
                    .await);
            }
        }
        self.count(&reply).await?;
        Ok(State::Greeted(state))
    }

    async fn exchange(&mut self, mechanism: &str, initial: Option<Secret>) -> Result<Result<Login, Reply>, End> {
        let smtp = Arc::clone(&self.smtp);
        let Some(submission) = &smtp.submission else {
            return Ok(Err(Reply::new(502, (5, 1), "Error: authentication not enabled")));
        };
        let context = self.sasl();
        let Some(mechanism) = Mechanism::parse(mechanism) else {
            return Ok(Err(Reply::new(504, (5, 4), "Unrecognized authentication type")));
        };
        let offered = submission.authenticator.mechanisms(&context).contains(&mechanism);
        if context.is_private() && !offered {
            let offers_scram = submission.authenticator.mechanisms(&context).contains(&Mechanism::ScramSha256);
            let text = if offers_scram {
                "Authentication mechanism requires TLS 1.3"
            } else {
                "Unrecognized authentication type"
            };
            return Ok(Err(Reply::new(504, (5, 4), text)));
        }
        let mut exchange = submission.authenticator.start(mechanism, context);
        let mut response = match initial.map(|initial| encoding::decode_initial_response(&initial.0)) {
            None => Vec::new(),
            Some(Ok(response)) => response,
            Some(Err(error)) => return Ok(Err(reply_to(&error))),
        };
        loop {
            let challenge = match exchange.step(&response).await {
                Ok(SaslStep::Done(login)) => return Ok(Ok(login)),
                Ok(SaslStep::Challenge(challenge)) => challenge,
                Err(error) => return Ok(Err(reply_to(&error))),
            };
            // Challenges may exceed the length limit of replies (RFC 4954 4), and base64 needs no escaping.
            self.io.write(format!("334 {}\r\n", encoding::encode_challenge(&challenge)).as_bytes()).await?;
            let line = self.io.line(AUTH_LINE_BYTES_MAX, self.smtp.settings.command_timeout).await?;
            response = match line {
                Line::Complete { bytes, ending: LineEnding::CrLf } => match encoding::decode_response(&bytes) {
                    Ok(response) => response,
                    Err(error) => return Ok(Err(reply_to(&error))),
                },
                Line::Complete { .. } => return Ok(Err(Reply::new(500, (5, 2), "Error: bare <LF> received"))),
                Line::TooLong { .. } => {
                    return Ok(Err(Reply::new(500, (5, 6), "Authentication exchange line is too long")));
                }
            };
        }
    }
}

/// The reply to a failed login (RFC 4954 4 and 6).
fn reply_to(error: &LoginError) -> Reply {
    match error {
        LoginError::Refused | LoginError::Disabled | LoginError::PasswordExpired => {
            Reply::new(535, (7, 8), format!("Error: {error}"))
        }
        LoginError::PrivacyRequired => Reply::new(538, (7, 11), error.to_string()),
        LoginError::TooManyAttempts { .. } | LoginError::TooManySessions | LoginError::SourceUnavailable => {
            Reply::new(454, (7, 0), error.to_string())
        }
        LoginError::Malformed(_) => Reply::new(501, (5, 2), error.to_string()),
        LoginError::Cancelled => Reply::new(501, (7, 0), "Authentication aborted"),
        LoginError::Store(StoreError::Draining) => store_error::draining(),
        LoginError::Store(store) => {
            tracing::warn!(error = %store, "login not checked, store unavailable");
            Reply::new(454, (7, 0), "Temporary authentication failure")
        }
    }
}
