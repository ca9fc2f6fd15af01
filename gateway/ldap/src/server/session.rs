//! One connection: reads requests one after the other, and handles binds and StartTLS (RFC 4511, RFC 4513).

use std::{io, net::IpAddr, time::Duration};

use securanet_gateway::{
    listener::connection::Connection,
    login::{Login, LoginError},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use zeroize::Zeroizing;

use super::{LdapServer, code::*, outcome, search};
use crate::grammar::{
    ber::{self, Header},
    incoming::{Message, Operation},
    request::START_TLS,
    response::{Body, Outcome, Response},
};

/// Size of a request. It has room for a photo, so that a change gets its refusal.
const REQUEST_BYTES_MAX: usize = 128 * 1024;
/// Time for the next request before a bind, and after one.
const IDLE_TIMEOUTS: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(15 * 60)];
/// Time for the client to read the responses to a request.
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);
const BIND_RESULT: u8 = 0x61;
pub(super) const SEARCH_RESULT: u8 = 0x65;
const EXTENDED_RESULT: u8 = 0x78;
const DISCONNECTION: &str = "1.3.6.1.4.1.1466.20036";

pub(super) async fn run(server: &LdapServer, mut connection: Connection) -> io::Result<()> {
    let mut login: Option<Login> = None;
    loop {
        let message = match next(&mut connection, login.as_ref()).await? {
            Ok(message) => message,
            Err(reason) => {
                send(&mut connection, &extended(0, &reason, DISCONNECTION)).await?;
                return close(connection).await;
            }
        };
        let Message { id, operation, paging, has_unsupported_control } = message;
        let done = |tag, outcome| Response { id, body: Body::Done(tag, outcome), controls: Vec::new() }.encode();
        let unsupported = || outcome(UNAVAILABLE_CRITICAL_EXTENSION, "only paging is supported");
        let response = match operation {
            Operation::Unbind => return close(connection).await,
            // Each request is complete before the next one is read.
            Operation::Abandon => continue,
            Operation::Other(tag) => done(tag, outcome(UNWILLING_TO_PERFORM, "this directory is read-only")),
            Operation::Bind(..) if has_unsupported_control => done(BIND_RESULT, unsupported()),
            Operation::Bind(version, name, password) => {
                let password = password.as_deref().map(Vec::as_slice);
                let bound = bind(server, connection.peer.ip(), connection.is_private(), version, &name, password).await;
                login = bound.clone().unwrap_or_default();
                login.iter().for_each(|_| connection.login_notifier.logged_in());
                done(BIND_RESULT, bound.err().unwrap_or_else(|| outcome(SUCCESS, "")))
            }
            Operation::Search(_) if has_unsupported_control => done(SEARCH_RESULT, unsupported()),
            Operation::Search(None) => {
                done(SEARCH_RESULT, outcome(ADMIN_LIMIT_EXCEEDED, "the filter is too deep or too long"))
            }
            Operation::Search(Some(request)) => {
                let client =
                    search::Client { account: login.as_ref().map(|login| &*login.account), peer: connection.peer.ip() };
                search::respond(&server.books, client, id, *request, paging).await
            }
            Operation::Extended(name) if name == START_TLS => {
                connection = start_tls(connection, id).await?;
                continue;
            }
            Operation::Extended(_) => {
                done(EXTENDED_RESULT, outcome(UNWILLING_TO_PERFORM, "only StartTLS is supported"))
            }
        };
        send(&mut connection, &response).await?;
    }
}

/// The next request, or the reason to disconnect.
async fn next(connection: &mut Connection, login: Option<&Login>) -> io::Result<Result<Message, Outcome>> {
    let draining = connection.shutdown.draining();
    let idle = IDLE_TIMEOUTS[usize::from(login.is_some())];
    let ended = async {
        match login {
            Some(login) => login.ended().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        () = draining => Ok(Err(outcome(UNAVAILABLE, "the server is shutting down"))),
        () = ended => Ok(Err(outcome(UNAVAILABLE, "the account has changed, bind again"))),
        read = timeout(idle, read(connection)) => read.unwrap_or_else(|_| Ok(Err(outcome(UNAVAILABLE, "idle for too long")))),
    }
}

/// Reads no byte beyond the request, so nothing that was sent before StartTLS can pass for protected data.
async fn read(connection: &mut Connection) -> io::Result<Result<Message, Outcome>> {
    let mut bytes = Zeroizing::new(Vec::new());
    let header = loop {
        match Header::parse(&bytes) {
            Ok(None) => bytes.push(connection.stream.read_u8().await?),
            Ok(Some(header)) if header.tag == ber::SEQUENCE => break header,
            _ => return Ok(Err(outcome(PROTOCOL_ERROR, "this is not LDAP"))),
        }
    };
    if header.total_bytes > REQUEST_BYTES_MAX {
        return Ok(Err(outcome(ADMIN_LIMIT_EXCEEDED, format!("a request has at most {REQUEST_BYTES_MAX} bytes"))));
    }
    bytes.resize(header.total_bytes, 0);
    connection.stream.read_exact(&mut bytes[header.header_bytes..]).await?;
    Ok(Message::decode(&bytes).map_err(|error| outcome(PROTOCOL_ERROR, error)))
}

async fn send(connection: &mut Connection, bytes: &[u8]) -> io::Result<()> {
    let write = async {
        connection.stream.write_all(bytes).await?;
        connection.stream.flush().await
    };
    timeout(WRITE_TIMEOUT, write).await?
}

async fn close(mut connection: Connection) -> io::Result<()> {
    timeout(WRITE_TIMEOUT, connection.stream.shutdown()).await?
}

/// An extended response with its name.
fn extended(id: i64, outcome: &Outcome, name: &str) -> Vec<u8> {
    let fields = [
        ber::number(ber::ENUMERATED, outcome.code),
        ber::string(""),
        ber::string(&outcome.text),
        ber::element(0x8a, name.as_bytes()),
    ];
    ber::container(ber::SEQUENCE, &[ber::number(ber::INTEGER, id), ber::container(EXTENDED_RESULT, &fields)])
}

async fn start_tls(mut connection: Connection, id: i64) -> io::Result<Connection> {
    let (result, tls) = match (connection.tls.clone(), connection.stream.tls()) {
        (_, Some(_)) => (outcome(OPERATIONS_ERROR, "TLS is already active"), None),
        (None, _) => (outcome(PROTOCOL_ERROR, "this listener has no TLS"), None),
        (tls, None) => (outcome(SUCCESS, ""), tls),
    };
    send(&mut connection, &extended(id, &result, START_TLS)).await?;
    if let Some(tls) = tls {
        connection.stream = connection.stream.start_tls(&tls).await?;
    }
    Ok(connection)
}

/// The login, or none for an anonymous bind.
async fn bind(
    server: &LdapServer,
    peer: IpAddr,
    is_private: bool,
    version: i64,
    name: &str,
    password: Option<&[u8]>,
) -> Result<Option<Login>, Outcome> {
    let refusal = match password {
        // Old printers use version 2, whose binds and searches are the same.
        _ if !(2..=3).contains(&version) => outcome(PROTOCOL_ERROR, "use LDAP version 3"),
        None => {
            outcome(AUTH_METHOD_NOT_SUPPORTED, "use a simple bind; in Outlook, turn off Secure Password Authentication")
        }
        Some([]) if name.is_empty() => return Ok(None),
        // RFC 4513 5.1.2
        Some([]) => outcome(UNWILLING_TO_PERFORM, "the password is empty"),
        Some(_) if !is_private => outcome(CONFIDENTIALITY_REQUIRED, LoginError::PrivacyRequired),
        Some(password) => match server.authenticator.password(login_name(name), password, peer).await {
            Ok(login) => return Ok(Some(login)),
            Err(error @ (LoginError::TooManyAttempts { .. } | LoginError::TooManySessions)) => outcome(BUSY, error),
            Err(LoginError::Store(_) | LoginError::SourceUnavailable) => {
                outcome(UNAVAILABLE, LoginError::SourceUnavailable)
            }
            Err(error) => outcome(INVALID_CREDENTIALS, error),
        },
    };
    Err(refusal)
}

/// A login name as it is, or the first value of a DN, for programs that insist on one.
fn login_name(name: &str) -> &str {
    match name.split_once('=') {
        Some((attribute, rest))
            if ["uid", "mail", "cn"].iter().any(|known| known.eq_ignore_ascii_case(attribute.trim())) =>
        {
            rest.split(',').next().unwrap_or_default().trim()
        }
        _ => name,
    }
}
