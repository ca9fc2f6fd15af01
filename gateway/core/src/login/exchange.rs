//! A SASL exchange for any mechanism, with a state for each expected message.

use std::sync::Arc;

use super::{
    Login, LoginError, Mechanism, SaslContext, SaslStep,
    authenticator::{Authenticator, Found, nonce, report},
    encoding,
    login_name::LoginName,
    plain::PlainMessage,
    protected::Permit,
    scram::{ClientFirst, ExpectFinal, Offer, ScramError},
    sessions::Proof,
};

/// A SASL exchange (RFC 4422). Messages are already decoded from base64.
pub struct Exchange {
    authenticator: Arc<Authenticator>,
    mechanism: Mechanism,
    context: SaslContext,
    state: State,
}

/// The expected message.
enum State {
    /// The optional initial response.
    Begin,
    /// The first message of the client, after an empty challenge.
    ClientSpeaks,
    /// The user name of LOGIN.
    LoginUser,
    /// The password of LOGIN.
    LoginPassword { user: String },
    /// The proof of SCRAM.
    ScramFinal(Box<ScramFinal>),
    /// The empty response to the server's SCRAM signature.
    ScramDone(Login),
    /// None: the exchange has ended.
    Over,
}

struct ScramFinal {
    user: String,
    authzid: Option<String>,
    found: Found,
    waiting: ExpectFinal,
    permit: Permit,
}

impl Exchange {
    pub(crate) fn new(authenticator: Arc<Authenticator>, mechanism: Mechanism, context: SaslContext) -> Self {
        Self { authenticator, mechanism, context, state: State::Begin }
    }

    /// The mechanism of this exchange.
    #[must_use]
    pub const fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Processes the client's next response. Pass the initial response to the first step, or an empty one if there was
    /// none; the result is then the first challenge (empty if the client sends first). The exchange ends with the first
    /// error.
    ///
    /// # Errors
    /// [`LoginError`]
    pub async fn step(&mut self, response: &[u8]) -> Result<SaslStep, LoginError> {
        let offered = self.authenticator.mechanisms(&self.context).contains(&self.mechanism);
        match std::mem::replace(&mut self.state, State::Over) {
            State::Begin if !self.context.is_private() => Err(LoginError::PrivacyRequired),
            State::Begin if !offered => Err(LoginError::Malformed("mechanism is not offered on this connection")),
            State::Begin if response.is_empty() => Ok(self.ask_first()),
            State::Begin | State::ClientSpeaks => self.first(response).await,
            State::LoginUser => Ok(self.login_user(response)),
            State::LoginPassword { user } => self.with_password(&user, None, response).await,
            State::ScramFinal(last) => self.scram_final(*last, response).await,
            State::ScramDone(login) if response.is_empty() => Ok(SaslStep::Done(login)),
            State::ScramDone(_) => Err(LoginError::Malformed("SCRAM must end with an empty response")),
            State::Over => Err(LoginError::Malformed("the authentication exchange has ended")),
        }
    }

    fn ask_first(&mut self) -> SaslStep {
        let (state, challenge) = match self.mechanism {
            Mechanism::Login => (State::LoginUser, &b"Username:"[..]),
            Mechanism::Plain | Mechanism::ScramSha256 | Mechanism::ScramSha256Plus => (State::ClientSpeaks, &b""[..]),
        };
        self.state = state;
        SaslStep::Challenge(challenge.to_vec())
    }

    async fn first(&mut self, response: &[u8]) -> Result<SaslStep, LoginError> {
        match self.mechanism {
            Mechanism::Login => Ok(self.login_user(response)),
            Mechanism::Plain => {
                let message = PlainMessage::parse(response).map_err(LoginError::Malformed)?;
                self.with_password(&message.authcid, Some(&message.authzid), message.password).await
            }
            Mechanism::ScramSha256 | Mechanism::ScramSha256Plus => self.scram_first(response).await,
        }
    }

    fn login_user(&mut self, response: &[u8]) -> SaslStep {
        // Some old clients append a NUL.
        let name = response.strip_suffix(b"\0").unwrap_or(response);
        self.state = State::LoginPassword { user: encoding::text(name).into_owned() };
        SaslStep::Challenge(b"Password:".to_vec())
    }

    async fn with_password(&self, user: &str, authzid: Option<&str>, password: &[u8]) -> Result<SaslStep, LoginError> {
        let outcome = self.authenticator.check_password(user, authzid, password, self.context.peer).await;
        report(self.mechanism.name(), user, &outcome);
        outcome.map(SaslStep::Done)
    }

    async fn scram_first(&mut self, response: &[u8]) -> Result<SaslStep, LoginError> {
        let context = self.context.clone();
        let exporter = context.tls.as_ref().and_then(|tls| tls.exporter.as_ref());
        let offer = Offer { plus: self.mechanism == Mechanism::ScramSha256Plus, exporter };
        let first = ClientFirst::parse(response, offer).map_err(scram_error)?;
        let user = first.user.clone();
        let outcome = self.scram_answer(first, offer).await;
        if let Err(error) = &outcome {
            report(self.mechanism.name(), &user, &Err(error.clone()));
        }
        outcome
    }

    async fn scram_answer(&mut self, first: ClientFirst, offer: Offer<'_>) -> Result<SaslStep, LoginError> {
        let user = first.user.clone();
        let authzid = first.authzid.clone();
        let name = LoginName::parse(&user);
        // Waits for the delay after earlier failures. The result of this attempt is recorded with its proof.
        let attempt = self.authenticator.begin(name.as_ref(), &user, self.context.peer).await?;
        let found = self.authenticator.find(name.as_ref()).await?;
        let text = name.as_ref().map_or(&user, |name| &name.canonical);
        let permit = self.authenticator.permit(attempt, text, &found, self.context.peer).await?;
        let verifier = self.authenticator.scram_verifier(&found, name.as_ref()).await?;
        let (waiting, challenge) = first.answer(&nonce()?, &verifier, offer);
        self.state = State::ScramFinal(Box::new(ScramFinal { user, authzid, found, waiting, permit }));
        Ok(SaslStep::Challenge(challenge))
    }

    async fn scram_final(&mut self, last: ScramFinal, response: &[u8]) -> Result<SaslStep, LoginError> {
        let ScramFinal { user, authzid, found, waiting, permit } = last;
        let checked = match (waiting.finish(response), &found.credentials) {
            (Ok(proof), Some(credentials)) if found.may_act_as(credentials, authzid.as_deref()) => {
                self.authenticator.check_restrictions(&credentials.account, None).await.map(|_| (credentials, proof))
            }
            // Malformed data contains no guess, so it does not count as a failure.
            (Err(ScramError::Malformed(what)), _) => Err(LoginError::Malformed(what)),
            _ => Err(LoginError::Refused),
        };
        let outcome = match checked {
            Ok((credentials, proof)) => {
                let login = self.authenticator.admit(permit, credentials, found.seen(), Proof::Password, None);
                login.map(|login| (login, proof))
            }
            Err(LoginError::Refused) => {
                self.authenticator.count_failure(permit, None).await;
                Err(LoginError::Refused)
            }
            Err(error) => Err(error),
        };
        report(self.mechanism.name(), &user, &outcome.as_ref().map(|(login, _)| login.clone()).map_err(Clone::clone));
        let (login, proof) = outcome?;
        self.state = State::ScramDone(login);
        Ok(SaslStep::Challenge(proof))
    }
}

const fn scram_error(error: ScramError) -> LoginError {
    match error {
        ScramError::Malformed(what) => LoginError::Malformed(what),
        ScramError::Refused => LoginError::Refused,
    }
}
