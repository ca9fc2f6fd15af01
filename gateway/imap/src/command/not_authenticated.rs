//! STARTTLS, AUTHENTICATE, LOGIN (RFC 9051 6.2).

use base64::{Engine as _, engine::general_purpose::STANDARD};
use securanet_gateway::{
    login::{Login, LoginError, Mechanism, SaslStep},
    model::request::Topic,
};

use super::capability;
use crate::{
    error::ImapError,
    grammar::command::{NotAuthenticatedCommand, Secret},
    mailbox::Account,
    response::{Code, CommandError, Tagged},
    session::{
        Session,
        state::{Authenticated, CommandOutcome, NextAction, NotAuthenticated, State},
    },
};

/// RFC 9051 does not limit a SASL response. RFC 4954 4 requires 12,288 bytes for SMTP, which uses the same mechanisms.
const SASL_LINE_BYTES_MAX: usize = 12_288;

/// Returns the response with the next state.
pub(crate) async fn run(
    session: &mut Session,
    state: NotAuthenticated,
    command: NotAuthenticatedCommand,
) -> Result<CommandOutcome, ImapError> {
    let login = match command {
        NotAuthenticatedCommand::StartTls => return Ok(start_tls(session, state)),
        NotAuthenticatedCommand::Login { user, password } => login(session, &user, &password).await,
        NotAuthenticatedCommand::Authenticate { mechanism, initial } => {
            authenticate(session, &mechanism, initial).await
        }
    };
    match login {
        Ok(login) => Ok(logged_in(session, login)),
        Err(CommandError::Refused(tagged)) => {
            session.failed_logins += 1;
            Ok(State::NotAuthenticated(state).answer(tagged))
        }
        Err(CommandError::Fatal(error)) => Err(error),
    }
}

fn start_tls(session: &Session, state: NotAuthenticated) -> CommandOutcome {
    let state = State::NotAuthenticated(state);
    if session.wire.tls().is_some() {
        return state.answer(Tagged::bad("TLS is already active"));
    }
    if session.tls.is_none() {
        return state.answer(Tagged::no("TLS support isn't enabled"));
    }
    CommandOutcome { then: NextAction::StartTls, ..state.answer(Tagged::ok("Begin TLS negotiation now")) }
}

fn logged_in(session: &mut Session, login: Login) -> CommandOutcome {
    tracing::info!(account = %login.account.address, "logged in");
    session.failed_logins = 0;
    session.login_notifier.logged_in();
    let store = session.service.store.for_session();
    let changes = store.store().watch_in(login.place.group, Topic::Account(login.account.id));
    let state = State::Authenticated(Authenticated { account: Account { store, login }, changes });
    let capabilities = capability::after_login(session);
    state.answer(Tagged::ok("Logged in").code(Code::capability(&capabilities)))
}

async fn login(session: &mut Session, user: &[u8], password: &Secret) -> Result<Login, CommandError> {
    if !session.sasl_context().is_private() {
        return Err(refused(&LoginError::PrivacyRequired));
    }
    let user = securanet_gateway::login::encoding::text(user);
    let peer = session.peer.ip();
    session.service.authenticator.password(&user, password.expose(), peer).await.map_err(|error| refused(&error))
}

async fn authenticate(session: &mut Session, mechanism: &str, initial: Option<Secret>) -> Result<Login, CommandError> {
    let context = session.sasl_context();
    let Some(mechanism) = Mechanism::parse(mechanism) else {
        return Err(Tagged::no("Unsupported authentication mechanism").code(Code::CANNOT).into());
    };
    if !context.is_private() {
        return Err(refused(&LoginError::PrivacyRequired));
    }
    if !session.service.authenticator.mechanisms(&context).contains(&mechanism) {
        return Err(Tagged::no("Authentication mechanism is disabled").code(Code::CANNOT).into());
    }
    let mut exchange = session.service.authenticator.start(mechanism, context);
    let mut response = match initial {
        Some(initial) if initial.expose() == b"=" => Vec::new(),
        Some(initial) => decode(initial.expose())?,
        None => Vec::new(),
    };
    loop {
        match exchange.step(&response).await.map_err(|error| refused(&error))? {
            SaslStep::Done(login) => return Ok(login),
            SaslStep::Challenge(challenge) => {
                session.out.continuation(&STANDARD.encode(challenge));
                session.send().await?;
                let deadline = session.login_time_left();
                match session.wire.line(SASL_LINE_BYTES_MAX, deadline).await? {
                    None => return Err(Tagged::bad("Authentication response too large").into()),
                    Some(line) if &line[..] == b"*" => return Err(refused(&LoginError::Cancelled)),
                    Some(line) => response = decode(&line)?,
                }
            }
        }
    }
}

fn decode(base64: &[u8]) -> Result<Vec<u8>, CommandError> {
    STANDARD.decode(base64).map_err(|_| Tagged::bad("Invalid base64 data in authentication response").into())
}

fn refused(error: &LoginError) -> CommandError {
    let tagged = match error {
        LoginError::Refused => Tagged::no("Authentication failed").code(Code::AUTHENTICATION_FAILED),
        LoginError::Disabled => Tagged::no("Account is disabled").code(Code::CONTACT_ADMIN),
        LoginError::PasswordExpired => Tagged::no("Password expired, change it in Windows").code(Code::EXPIRED),
        LoginError::SourceUnavailable => {
            Tagged::no("Temporary authentication failure, try again later").code(Code::UNAVAILABLE)
        }
        LoginError::PrivacyRequired => {
            Tagged::no("Plaintext authentication disallowed on non-secure (SSL/TLS) connections")
                .code(Code::PRIVACY_REQUIRED)
        }
        LoginError::TooManyAttempts { .. } => {
            Tagged::no("Too many failed login attempts, try again later").code(Code::UNAVAILABLE)
        }
        LoginError::TooManySessions => {
            Tagged::no("Maximum number of sessions for this account exceeded").code(Code::LIMIT)
        }
        LoginError::Malformed(what) => Tagged::bad(*what),
        LoginError::Cancelled => Tagged::bad("Authentication aborted by client"),
        LoginError::Store(error) => error.clone().into(),
    };
    tagged.into()
}
