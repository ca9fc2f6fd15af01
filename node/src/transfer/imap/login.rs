//! Connects to an IMAP server, with TLS and by all ways to log in.

use std::{net::IpAddr, time::Duration};

use anyhow::{Context, anyhow, bail};
use base64::{Engine, prelude::BASE64_STANDARD};
use securanet_delivery::{
    route::TlsDemand,
    tls::{TlsClient, reason, tls_error},
};
use tokio::{net::TcpStream, time::timeout};

use super::{
    connection::{
        Connection, Failure,
        Part::{self, Text},
    },
    patience::is_temporary,
    server::{ImapServer, ImapTls},
    value::{Condition, Values},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for the greeting. A port that expects TLS from the beginning stays silent.
const GREETING_TIMEOUT: Duration = Duration::from_secs(60);

/// How to log in.
pub(super) enum Method {
    Password,
    /// As this master user (administrator), with its password.
    Master(String),
    /// With an OAuth 2.0 access token.
    XOAuth2,
}

/// A server and an account on it.
pub(super) struct Login {
    pub(super) host: String,
    port: u16,
    tls: ImapTls,
    /// Whether a connection without encryption may be used for a server on another machine.
    plaintext_allowed: bool,
    demand: TlsDemand,
    client: TlsClient,
    pub(super) user: String,
    method: Method,
    secret: String,
}

/// Why no session has begun.
#[derive(Debug)]
pub(super) enum LoginError {
    /// Another attempt may succeed.
    Temporary(String),
    /// The user must change something.
    Permanent(anyhow::Error),
}

impl From<Failure> for LoginError {
    fn from(failure: Failure) -> Self {
        match &failure {
            Failure::Refused(refusal) if !is_temporary(refusal) => Self::Permanent(anyhow!("{failure}")),
            _ => Self::Temporary(failure.to_string()),
        }
    }
}

/// Splits `host`, `host:port`, `[::1]:port` and an IPv6 address.
fn host_and_port(server: &str) -> anyhow::Result<(String, Option<u16>)> {
    if server.parse::<IpAddr>().is_ok() {
        return Ok((server.to_owned(), None));
    }
    let (host, port) = match server.rsplit_once(':') {
        Some((host, port)) if !server.ends_with(']') => {
            (host, Some(port.parse().with_context(|| format!("{port:?} is not a port"))?))
        }
        _ => (server, None),
    };
    Ok((host.trim_start_matches('[').trim_end_matches(']').to_owned(), port))
}

impl Login {
    /// Reads the arguments; `secret` is the password or token.
    pub(super) fn new(server: &str, arguments: &ImapServer, address: &str, secret: String) -> anyhow::Result<Self> {
        let (host, port) = host_and_port(server)?;
        let implicit = arguments.tls.map_or(matches!(port, None | Some(993)), |tls| tls == ImapTls::Implicit);
        let port = port.unwrap_or(if implicit { 993 } else { 143 });
        let verified = TlsDemand::Verified(vec![host.clone()]);
        Ok(Self {
            port,
            tls: arguments.tls.unwrap_or(if implicit { ImapTls::Implicit } else { ImapTls::Starttls }),
            plaintext_allowed: arguments.tls == Some(ImapTls::None),
            demand: if arguments.insecure_certificate { TlsDemand::Encrypted } else { verified },
            client: TlsClient::new(arguments.ca_file.as_deref())?,
            user: arguments.user.clone().unwrap_or_else(|| address.to_owned()),
            method: match &arguments.master_user {
                Some(master) => Method::Master(master.clone()),
                None if arguments.xoauth2 => Method::XOAuth2,
                None => Method::Password,
            },
            secret,
            host,
        })
    }

    /// Connects and logs in. Returns the connection and the server's capabilities, in capitals.
    pub(super) async fn open(&self) -> Result<(Connection, Vec<String>), LoginError> {
        let tcp = timeout(CONNECT_TIMEOUT, TcpStream::connect((self.host.as_str(), self.port))).await;
        let at = format!("{}:{}", self.host, self.port);
        let tcp = match tcp {
            Ok(Ok(tcp)) => tcp,
            Ok(Err(error)) => return Err(LoginError::Temporary(format!("{at}: {error}"))),
            Err(_) => return Err(LoginError::Temporary(format!("{at}: no connection within 30 seconds"))),
        };
        let is_local = tcp.peer_addr().is_ok_and(|peer| peer.ip().to_canonical().is_loopback());
        let mut connection = match self.tls {
            ImapTls::Implicit => self.encrypt(tcp).await?,
            ImapTls::Starttls | ImapTls::None => Connection::new(Box::new(tcp)),
        };
        let greeting = timeout(GREETING_TIMEOUT, connection.greeting()).await.map_err(|_| {
            let hint = if self.tls == ImapTls::Implicit { "" } else { ": if it expects TLS, set --tls implicit" };
            LoginError::Permanent(anyhow!("{at}: the server sends no greeting{hint}"))
        })??;
        let mut capabilities = capabilities(&mut connection, Some(&greeting)).await?;
        if self.tls == ImapTls::Starttls {
            if capabilities.iter().any(|capability| capability == "STARTTLS") {
                connection.run(&[Text("STARTTLS")]).await?;
                connection = self.encrypt(connection.into_tcp()?).await?;
                capabilities = self::capabilities(&mut connection, None).await?;
            } else if !is_local && !self.plaintext_allowed {
                return Err(LoginError::Permanent(anyhow!(
                    "{at}: the server offers no encryption: set --tls none to send the password in clear text"
                )));
            }
        }
        if greeting.name != "PREAUTH" {
            let done = self.authenticate(&mut connection, &capabilities).await.map_err(LoginError::from);
            let done = done.map_err(|error| match error {
                LoginError::Permanent(why) => LoginError::Permanent(why.context(format!("login of {}", self.user))),
                temporary @ LoginError::Temporary(_) => temporary,
            })?;
            capabilities = self::capabilities(&mut connection, Some(&done)).await?;
        }
        Ok((connection, capabilities))
    }

    async fn encrypt(&self, tcp: TcpStream) -> Result<Connection, LoginError> {
        let secured = timeout(CONNECT_TIMEOUT, self.client.connect(&self.demand, &self.host, tcp)).await;
        let secured = secured.map_err(|_| LoginError::Temporary("TLS: no handshake within 30 seconds".to_owned()))?;
        match secured {
            Ok(secured) => Ok(Connection::new(Box::new(secured.stream))),
            Err(error) if tls_error(&error).is_some() => Err(LoginError::Permanent(anyhow!(
                "TLS: {}: name the server as in its certificate, set --ca-file for a private authority, or \
                 --insecure-certificate for a test server with a self-signed certificate",
                reason(&error)
            ))),
            Err(error) => Err(LoginError::Temporary(format!("TLS: {error}"))),
        }
    }

    async fn authenticate(&self, connection: &mut Connection, offered: &[String]) -> Result<Condition, Failure> {
        let offers = |name: &str| offered.iter().any(|capability| capability == name);
        let initial = offers("SASL-IR");
        let user = &self.user;
        let secret = &self.secret;
        match &self.method {
            Method::XOAuth2 => {
                let text = format!("user={user}\x01auth=Bearer {secret}\x01\x01");
                sasl(connection, "XOAUTH2", &text, initial).await
            }
            Method::Master(master) if offers("AUTH=PLAIN") => {
                sasl(connection, "PLAIN", &format!("{user}\0{master}\0{secret}"), initial).await
            }
            // Dovecot's and Courier's way without SASL.
            Method::Master(master) => login(connection, &format!("{user}*{master}"), secret).await,
            Method::Password if offers("LOGINDISABLED") && offers("AUTH=PLAIN") => {
                sasl(connection, "PLAIN", &format!("\0{user}\0{secret}"), initial).await
            }
            Method::Password => login(connection, user, secret).await,
        }
    }
}

async fn login(connection: &mut Connection, user: &str, secret: &str) -> Result<Condition, Failure> {
    let command = [Text("LOGIN "), Part::String(user.as_bytes()), Text(" "), Part::String(secret.as_bytes())];
    Ok(connection.run(&command).await?.1)
}

/// AUTHENTICATE with one message of the client (RFC 4959).
async fn sasl(connection: &mut Connection, name: &str, text: &str, initial: bool) -> Result<Condition, Failure> {
    let response = BASE64_STANDARD.encode(text);
    if initial {
        connection.send(&[Text(&format!("AUTHENTICATE {name} {response}"))]).await?;
    } else {
        connection.send(&[Text(&format!("AUTHENTICATE {name}"))]).await?;
        connection.continuation().await?;
        connection.answer(&response).await?;
    }
    connection.authenticated().await
}

/// The capabilities from a response code, or from the command.
async fn capabilities(connection: &mut Connection, told: Option<&Condition>) -> Result<Vec<String>, Failure> {
    let words = |text: &str| text.to_uppercase().split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    if let Some(told) = told {
        let words = words(&told.code);
        if words.first().is_some_and(|word| word == "CAPABILITY") {
            return Ok(words);
        }
    }
    let (responses, _) = connection.run(&[Text("CAPABILITY")]).await?;
    let named = responses.iter().filter(|response| {
        Values::of(response).next().and_then(|name| Some(name.text()?.eq_ignore_ascii_case("CAPABILITY"))) == Some(true)
    });
    Ok(named.flat_map(|response| words(&String::from_utf8_lossy(response))).collect())
}

/// Reads a password or token from the terminal, or one line from standard input.
pub(super) fn read_secret(server: &ImapServer, user: &str, host: &str) -> anyhow::Result<String> {
    use std::io::{BufRead, IsTerminal};
    let what = if server.xoauth2 { "access token" } else { "password" };
    let of = server.master_user.as_deref().unwrap_or(user);
    let stdin = std::io::stdin();
    let mut line = String::new();
    if stdin.is_terminal() {
        line = rpassword::prompt_password(format!("{what} of {of} on {host}: "))?;
    } else {
        stdin.lock().read_line(&mut line).with_context(|| format!("no {what} on standard input"))?;
    }
    let secret = line.trim_end_matches(['\r', '\n']);
    if secret.is_empty() {
        bail!("no {what} on standard input");
    }
    Ok(secret.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_is_a_host_with_an_optional_port() {
        for (server, host, port) in [
            ("mail.example.org", "mail.example.org", None),
            ("mail.example.org:143", "mail.example.org", Some(143)),
            ("[::1]:143", "::1", Some(143)),
            ("[::1]", "::1", None),
            ("::1", "::1", None),
        ] {
            assert_eq!(host_and_port(server).expect(server), (host.to_owned(), port));
        }
        assert!(host_and_port("mail:imap").is_err());
    }
}
