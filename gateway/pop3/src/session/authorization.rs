//! AUTHORIZATION state (RFC 1939 4): authenticates the client and locks its maildrop.

use std::sync::Arc;

use securanet_gateway::{
    listener::line::{Line, StartTlsError},
    login::{Login, LoginError, Mechanism, SaslStep, encoding},
};

use super::{ClientConnection, End, Input, Pop3, transaction::Transaction};
use crate::{
    command::{Command, RESPONSE_BYTES_MAX, Secret},
    reply::{Reply, capabilities},
};

/// Failed logins before the client is disconnected. Each one was delayed already.
const FAILURES_MAX: u32 = 5;

/// A client that is not authenticated yet.
pub(super) struct Authorization {
    pop3: Arc<Pop3>,
    connection: ClientConnection,
    user: Option<String>,
    failures: u32,
}

/// The state after a command.
enum Next {
    Stay(Authorization),
    Go(Transaction),
}

impl Authorization {
    pub(super) const fn new(pop3: Arc<Pop3>, connection: ClientConnection) -> Self {
        Self { pop3, connection, user: None, failures: 0 }
    }

    /// Runs until the client is authenticated and has its maildrop.
    pub(super) async fn run(mut self) -> Result<Transaction, End> {
        if let Err(end) = self.connection.reply(&Reply::ok("SecuraNET Mail POP3 ready")).await {
            return Err(self.connection.close(end).await);
        }
        loop {
            let line = match self.connection.next().await {
                Ok(Input::Line(line)) => line,
                Ok(Input::TooLong) => {
                    self = self.answer_error(&Reply::err(None, "Command line too long.")).await?;
                    continue;
                }
                Ok(Input::Draining) => return Err(self.connection.close(End::Drained).await),
                Err(error) => return Err(self.connection.close(End::of(&error)).await),
            };
            self = match self.line(&line).await? {
                Next::Stay(state) => state,
                Next::Go(transaction) => return Ok(transaction),
            };
        }
    }

    async fn line(self, line: &[u8]) -> Result<Next, End> {
        let command = match Command::parse(line) {
            Ok(command) => command,
            Err(error) => return self.answer_error(&error.into()).await.map(Next::Stay),
        };
        if self.connection.shutdown.is_draining() && command != Command::Quit {
            return Err(self.connection.close(End::Drained).await);
        }
        match command {
            Command::Quit => {
                let state = self.answer(&Reply::ok("Logging out.")).await?;
                Err(state.connection.close(End::Quit).await)
            }
            Command::Capa => self.capa().await.map(Next::Stay),
            Command::Utf8 => self.answer(&Reply::ok("UTF8 enabled.")).await.map(Next::Stay),
            Command::AuthList => self.auth_list().await.map(Next::Stay),
            Command::Stls => self.stls().await.map(Next::Stay),
            Command::User(name) => self.user(name).await.map(Next::Stay),
            Command::Pass(password) => self.pass(password).await,
            Command::Auth { mechanism, initial } => self.auth(&mechanism, initial).await,
            _ => self.answer_error(&Reply::err(None, "Not logged in.")).await.map(Next::Stay),
        }
    }

    async fn answer(mut self, reply: &Reply) -> Result<Self, End> {
        match self.connection.reply(reply).await {
            Ok(()) => Ok(self),
            Err(end) => Err(self.connection.close(end).await),
        }
    }

    async fn answer_error(mut self, reply: &Reply) -> Result<Self, End> {
        match self.connection.error(reply).await {
            Ok(()) => Ok(self),
            Err(end) => Err(self.connection.close(end).await),
        }
    }

    async fn capa(self) -> Result<Self, End> {
        let context = self.connection.sasl();
        let mechanisms = self.pop3.authenticator.mechanisms(&context);
        let starttls = self.connection.tls.is_some() && context.tls.is_none();
        let lines = capabilities(&mechanisms, context.is_private(), starttls);
        self.answer(&Reply::list("capabilities", lines)).await
    }

    async fn auth_list(self) -> Result<Self, End> {
        let mechanisms = self.pop3.authenticator.mechanisms(&self.connection.sasl());
        let names = mechanisms.iter().map(|mechanism| mechanism.name().to_owned());
        self.answer(&Reply::list("mechanisms", names)).await
    }

    /// RFC 2595 4: the server discards what it knew about the client before TLS.
    async fn stls(self) -> Result<Self, End> {
        let Some(tls) = self.connection.tls.clone().filter(|_| self.connection.stream.tls().is_none()) else {
            return self.answer_error(&Reply::err(None, "TLS is not available or already active.")).await;
        };
        let Self { pop3, connection, .. } = self.answer(&Reply::ok("Begin TLS negotiation now.")).await?;
        match connection.stream.start_tls(&tls).await {
            Ok(stream) => Ok(Self::new(pop3, ClientConnection { stream, ..connection })),
            Err(error @ StartTlsError::PipelinedPlaintext { .. }) => {
                tracing::warn!(%error, "connection closed, plaintext after STLS may be an injection attempt");
                Err(End::Tls)
            }
            Err(error) => {
                tracing::debug!(%error, "TLS handshake failed");
                Err(End::Tls)
            }
        }
    }

    async fn user(mut self, name: String) -> Result<Self, End> {
        if !self.connection.sasl().is_private() {
            return self.answer_error(&Reply::from(&LoginError::PrivacyRequired)).await;
        }
        self.user = Some(name);
        // The reply does not reveal whether the user exists.
        self.answer(&Reply::ok("Send PASS.")).await
    }

    async fn pass(mut self, password: Secret) -> Result<Next, End> {
        if !self.connection.sasl().is_private() {
            return self.answer_error(&Reply::from(&LoginError::PrivacyRequired)).await.map(Next::Stay);
        }
        let Some(user) = self.user.take() else {
            return self.answer_error(&Reply::err(None, "No username given.")).await.map(Next::Stay);
        };
        let outcome = self.pop3.authenticator.password(&user, &password.0, self.connection.peer).await;
        self.finish(outcome).await
    }

    async fn auth(mut self, name: &str, initial: Option<Secret>) -> Result<Next, End> {
        let Some(mechanism) = Mechanism::parse(name) else {
            return self.answer_error(&Reply::err(None, "Unsupported authentication mechanism.")).await.map(Next::Stay);
        };
        match self.exchange(mechanism, initial).await {
            Ok(outcome) => self.finish(outcome).await,
            Err(end) => Err(self.connection.close(end).await),
        }
    }

    /// RFC 5034 4: exchanges challenges and responses until the client is authenticated or refused.
    async fn exchange(
        &mut self,
        mechanism: Mechanism,
        initial: Option<Secret>,
    ) -> Result<Result<Login, LoginError>, End> {
        let mut exchange = self.pop3.authenticator.start(mechanism, self.connection.sasl());
        let mut response = match initial.map(|initial| encoding::decode_initial_response(&initial.0)) {
            None => Vec::new(),
            Some(Ok(response)) => response,
            Some(Err(error)) => return Ok(Err(error)),
        };
        loop {
            let challenge = match exchange.step(&response).await {
                Ok(SaslStep::Done(login)) => return Ok(Ok(login)),
                Ok(SaslStep::Challenge(challenge)) => challenge,
                Err(error) => return Ok(Err(error)),
            };
            self.connection.reply(&Reply::challenge(&challenge)).await?;
            let patience = self.connection.patience();
            let line =
                self.connection.stream.line(RESPONSE_BYTES_MAX, patience).await.map_err(|error| End::of(&error))?;
            let decoded = match line {
                Line::Complete { bytes, .. } => encoding::decode_response(&bytes),
                Line::TooLong { .. } => Err(LoginError::Malformed("Authentication response too long.")),
            };
            match decoded {
                Ok(decoded) => response = decoded,
                Err(error) => return Ok(Err(error)),
            }
        }
    }

    async fn finish(mut self, outcome: Result<Login, LoginError>) -> Result<Next, End> {
        let error = match outcome {
            Ok(login) => return self.open(login).await,
            Err(error) => error,
        };
        if error == LoginError::Refused {
            self.failures += 1;
        }
        let last = self.failures >= FAILURES_MAX;
        let state = self.answer_error(&Reply::from(&error)).await?;
        if last { Err(state.connection.close(End::Errors).await) } else { Ok(Next::Stay(state)) }
    }

    async fn open(self, login: Login) -> Result<Next, End> {
        let Self { pop3, mut connection, failures, .. } = self;
        connection.logged_in();
        match Transaction::open(pop3.clone(), connection, login).await {
            Ok(transaction) => Ok(Next::Go(transaction)),
            // RFC 1939 4: the client may try again on the same connection.
            Err((connection, reply)) => {
                let state = Self { pop3, connection, user: None, failures };
                state.answer_error(&reply).await.map(Next::Stay)
            }
        }
    }
}
