//! Opening a connection until it is ready for mail: connection, greeting, EHLO, STARTTLS, AUTH.
//!
//! All failures here are temporary, because they do not concern a message, and the next address or host may work. This
//! includes a 5xx greeting: with it a host may reject all mail (RFC 5321 3.1), but it may be one of several hosts.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use securanet_gateway::model::{outbound::Outcome, tls_report::TlsResult};
use tokio::{net::TcpStream, time::timeout};

use super::{
    Client, OpenFailure, Stage, auth,
    capability::Capabilities,
    connect::{Dialer, NotConnected},
    connection::{Connection, ConnectionError, Stream},
    failure::{ANSWER_BYTES_MAX, Ending, LOCAL_ERROR_PAUSE_SECONDS},
    reply::Reply,
    session::{Session, State},
    settings::Timeouts,
};
use crate::{
    route::{Hop, TlsDemand},
    tls::{Secured, reason, tls_error},
    tls_report::{self, result_of},
};

/// Number of addresses of a host that are tried after a successful TCP connection.
const ADDRESSES_SPOKEN_MAX: usize = 4;
/// Time limit for a reply while the host has other addresses. The last address has the time of RFC 5321 4.5.3.2, so a
/// host that is only slow is reached there, and a silent address delays the mail by a minute.
const REPLY_TIMEOUT_BEFORE_NEXT: Duration = Duration::from_secs(60);

pub(super) async fn open(hop: &Hop, client: &Client) -> Result<Session, OpenFailure> {
    let mut addresses = hop.addresses.clone();
    let mut failure: Option<OpenFailure> = None;
    for nth in 1..=ADDRESSES_SPOKEN_MAX {
        if addresses.is_empty() {
            break;
        }
        let (tcp, address) = match dialer(hop, client).connect(&mut addresses).await {
            Ok(connected) => connected,
            Err(not_connected) => return Err(failure.unwrap_or_else(|| unreachable_host(hop, &not_connected))),
        };
        let is_last = addresses.is_empty() || nth == ADDRESSES_SPOKEN_MAX;
        match open_at(hop, client, tcp, address, is_last).await {
            Ok(session) => return Ok(Session { other_addresses: addresses, ..session }),
            // A local error or a rejected login would occur at the other addresses too.
            Err(failed) if failed.is_local_error() || failed.stage == Stage::Auth => return Err(failed),
            Err(failed) => failure = Some(failed),
        }
    }
    Err(failure.unwrap_or_else(|| unreachable_host(hop, &NotConnected { failures: Vec::new() })))
}

pub(super) async fn probe(hop: &Hop, client: &Client) -> Result<(), OpenFailure> {
    let mut addresses = hop.addresses.clone();
    let connected = dialer(hop, client).connect(&mut addresses).await;
    let (tcp, address) = connected.map_err(|failed| unreachable_host(hop, &failed))?;
    let mut opening = Opening::new(hop, client, tcp, address, true);
    if hop.implicit_tls {
        opening = opening.handshake(Stage::Handshake).await?;
    }
    opening.greeting().await?;
    opening.hello().await?;
    opening.into_session("not tried".to_owned()).quit().await;
    Ok(())
}

fn dialer<'a>(hop: &'a Hop, client: &'a Client) -> Dialer<'a> {
    let ours = &client.settings.source_addresses;
    Dialer {
        source_addresses: if hop.source_addresses.is_empty() { ours } else { &hop.source_addresses },
        timeout: client.settings.timeouts.connect,
        next_address: client.settings.timeouts.next_address,
    }
}

fn unreachable_host(hop: &Hop, failed: &NotConnected) -> OpenFailure {
    let mut answer = failed.text();
    answer.truncate(answer.floor_char_boundary(ANSWER_BYTES_MAX));
    let ours = failed.is_local_error();
    let outcome =
        if ours { Outcome::NotTried { again_after: LOCAL_ERROR_PAUSE_SECONDS } } else { Outcome::TemporaryConnection };
    OpenFailure {
        host: hop.name.clone(),
        stage: Stage::Connect,
        outcome,
        status: (4, 4, 1),
        answer,
        answer_is_remote: false,
        tls: None,
    }
}

/// Opens a session at one address. If opportunistic TLS fails, a second connection without TLS is made.
async fn open_at(
    hop: &Hop,
    client: &Client,
    tcp: TcpStream,
    address: SocketAddr,
    is_last: bool,
) -> Result<Session, OpenFailure> {
    let opening = Opening::new(hop, client, tcp, address, is_last);
    let wanted = hop.tls != TlsDemand::Never;
    let failed = match opening.run(wanted, "not wanted").await {
        Err(failed) if matches!(failed.stage, Stage::StartTls | Stage::Handshake) => failed,
        ended => return ended,
    };
    if hop.tls.is_demanded() || hop.implicit_tls {
        return Err(failed);
    }
    tracing::info!(host = failed.host, why = failed.answer, "TLS failed, retrying without TLS");
    let why = format!("failed: {}", failed.answer);
    let connected = dialer(hop, client).connect_to(address).await;
    let (tcp, _) = connected.map_err(|failed| unreachable_host(hop, &NotConnected { failures: vec![failed] }))?;
    Opening::new(hop, client, tcp, address, is_last).run(false, &why).await
}

/// A session that is being opened.
struct Opening<'a> {
    hop: &'a Hop,
    client: &'a Client,
    host: String,
    connection: Connection,
    capabilities: Capabilities,
    /// TLS version, cipher and verification, if TLS is active.
    tls: Option<String>,
    /// Local and remote address.
    ends: (Option<IpAddr>, Option<IpAddr>),
    /// No other address of the host is left to be tried.
    is_last: bool,
}

impl<'a> Opening<'a> {
    fn new(hop: &'a Hop, client: &'a Client, tcp: TcpStream, address: SocketAddr, is_last: bool) -> Self {
        let at = format!("[{}]:{}", address.ip(), address.port());
        // A host given by its address has no other name.
        let host = if hop.name.starts_with('[') { at } else { format!("{} {at}", hop.name) };
        let ends = (tcp.local_addr().ok().map(|local| local.ip()), Some(address.ip()));
        let connection = Connection::new(Stream::Clear(tcp));
        Self { hop, client, host, connection, capabilities: Capabilities::default(), tls: None, ends, is_last }
    }

    fn timeouts(&self) -> &'a Timeouts {
        &self.client.settings.timeouts
    }

    async fn run(mut self, tls_wanted: bool, why_no_tls: &str) -> Result<Session, OpenFailure> {
        let mut why_no_tls = why_no_tls;
        if self.hop.implicit_tls {
            self = self.handshake(Stage::Handshake).await?;
        }
        self.greeting().await?;
        self.hello().await?;
        if self.tls.is_none() && tls_wanted {
            if self.capabilities.start_tls {
                self = self.start_tls().await?;
            } else {
                why_no_tls = "not offered";
                self.count(TlsResult::StartTlsNotSupported, why_no_tls);
            }
        }
        if self.tls.is_none() && self.hop.tls.is_demanded() {
            let answer = format!("TLS is required{}, but the server does not offer STARTTLS", self.demanded_by());
            return Err(self.failure(Stage::StartTls, tls_ending((4, 7, 4), answer)));
        }
        if let Some(login) = self.hop.auth.clone() {
            let under_tls = self.tls.is_some();
            let timeouts = self.timeouts();
            let logged_in = auth::log_in(&mut self.connection, &self.capabilities, &login, under_tls, timeouts).await;
            logged_in.map_err(|ending| self.failure(Stage::Auth, ending))?;
        }
        Ok(self.into_session(why_no_tls.to_owned()))
    }

    fn demanded_by(&self) -> String {
        self.hop.tls_reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default()
    }

    async fn greeting(&mut self) -> Result<(), OpenFailure> {
        let reply = self.reply(Stage::Greeting, self.timeouts().greeting).await?;
        if reply.is_positive() { Ok(()) } else { Err(self.refused(Stage::Greeting, &reply)) }
    }

    /// Sends EHLO, and HELO if the server does not support EHLO (RFC 5321 4.1.4). After STARTTLS it is sent again, and
    /// the earlier capabilities are discarded (RFC 3207 4.2).
    async fn hello(&mut self) -> Result<(), OpenFailure> {
        let name = self.hop.helo_name.as_ref().unwrap_or(&self.client.settings.helo_name).clone();
        let reply = self.send_command(&format!("EHLO {name}\r\n"), Stage::Hello).await?;
        if reply.is_positive() {
            self.capabilities = Capabilities::read(&reply);
            return Ok(());
        }
        if !reply.is_permanent() {
            return Err(self.refused(Stage::Hello, &reply));
        }
        self.capabilities = Capabilities::default();
        let reply = self.send_command(&format!("HELO {name}\r\n"), Stage::Hello).await?;
        if reply.is_positive() { Ok(()) } else { Err(self.refused(Stage::Hello, &reply)) }
    }

    async fn start_tls(mut self) -> Result<Self, OpenFailure> {
        let said = self.send_command("STARTTLS\r\n", Stage::StartTls).await;
        let reply = said.inspect_err(|failed| self.count(TlsResult::ValidationFailure, &failed.answer))?;
        if reply.code() != 220 {
            let answer = reply.text(ANSWER_BYTES_MAX);
            self.count(TlsResult::StartTlsNotSupported, &answer);
            let ending = Ending::temporary(&reply, Outcome::TemporaryTls, (7, 4));
            return Err(self.failure(Stage::StartTls, ending));
        }
        let mut secured = self.handshake(Stage::Handshake).await?;
        // A server that fails right after the handshake has failed at TLS.
        secured.hello().await.map_err(|failed| OpenFailure { stage: Stage::Handshake, ..failed })?;
        Ok(secured)
    }

    async fn handshake(self, stage: Stage) -> Result<Self, OpenFailure> {
        let failure = |host: &str, status, answer: String| {
            let ending = tls_ending(status, answer);
            OpenFailure::new(host, stage, ending, None)
        };
        let timeouts = self.timeouts();
        let Some(tcp) = self.connection.into_clear() else {
            let answer = "the server sent plaintext after its reply to STARTTLS".to_owned();
            count(self.hop, self.ends, Err((TlsResult::ValidationFailure, &answer)));
            return Err(failure(&self.host, (4, 7, 5), answer));
        };
        let name = self.hop.name.trim_matches(['[', ']']);
        let handshake = self.client.tls.connect(&self.hop.tls, name, tcp);
        let connected = timeout(timeouts.tls, handshake).await;
        let took_too_long = |_| std::io::Error::new(std::io::ErrorKind::TimedOut, "timed out");
        match connected.map_err(took_too_long).and_then(|connected| connected) {
            Ok(Secured { stream, info, fault }) => {
                let fault = fault.map(|error| (result_of(&error), error.to_string()));
                count(self.hop, self.ends, fault.as_ref().map_or(Ok(()), |(result, why)| Err((*result, why))));
                Ok(Self {
                    connection: Connection::new(Stream::Tls(Box::new(stream))),
                    tls: Some(info),
                    capabilities: Capabilities::default(),
                    hop: self.hop,
                    client: self.client,
                    host: self.host,
                    ends: self.ends,
                    is_last: self.is_last,
                })
            }
            Err(error) => {
                let result = tls_error(&error).map_or(TlsResult::ValidationFailure, result_of);
                let why = reason(&error);
                count(self.hop, self.ends, Err((result, &why)));
                Err(failure(&self.host, (4, 7, 5), format!("TLS handshake failed: {why}")))
            }
        }
    }

    /// Counts a session without TLS.
    fn count(&self, result: TlsResult, why: &str) {
        count(self.hop, self.ends, Err((result, why)));
    }

    async fn send_command(&mut self, command: &str, stage: Stage) -> Result<Reply, OpenFailure> {
        let sent = self.connection.write(command.as_bytes(), self.timeouts().block).await;
        match sent {
            // The server may have sent the reason before it closed the connection.
            Err(error) if self.connection.has_input() => {
                let last = self.connection.reply(Duration::from_secs(1)).await;
                last.map_err(|_| self.lost(stage, &error))
            }
            Err(error) => Err(self.lost(stage, &error)),
            Ok(()) => self.reply(stage, self.timeouts().hello).await,
        }
    }

    async fn reply(&mut self, stage: Stage, within: Duration) -> Result<Reply, OpenFailure> {
        let within = reply_timeout(within, self.is_last);
        self.connection.reply(within).await.map_err(|error| self.lost(stage, &error))
    }

    fn lost(&self, stage: Stage, error: &ConnectionError) -> OpenFailure {
        let ending = Ending { outcome: Outcome::TemporaryConnection, ..Ending::lost(stage.text(), error) };
        self.failure(stage, ending)
    }

    fn refused(&self, stage: Stage, reply: &Reply) -> OpenFailure {
        self.failure(stage, Ending::temporary(reply, Outcome::TemporaryConnection, (3, 2)))
    }

    fn failure(&self, stage: Stage, ending: Ending) -> OpenFailure {
        OpenFailure::new(&self.host, stage, ending, self.tls.clone())
    }

    fn into_session(self, why_no_tls: String) -> Session {
        let authenticated = self.tls.is_some() && self.hop.tls.is_authenticated() && self.hop.is_name_confirmed;
        let mut tls = self.tls.unwrap_or_else(|| format!("none ({why_no_tls})"));
        tls.truncate(tls.floor_char_boundary(super::TLS_BYTES_MAX));
        let settings = &self.client.settings;
        Session {
            connection: self.connection,
            capabilities: self.capabilities,
            authenticated,
            name: self.hop.name.clone(),
            host: self.host,
            other_addresses: Vec::new(),
            tls,
            timeouts: settings.timeouts.clone(),
            chunking: settings.chunking,
            used: 0,
            used_max: settings.messages_per_connection_max.max(1),
            state: State::Ready,
        }
    }
}

/// Counts a session for TLS reports, if the destination is subject to them.
fn count(hop: &Hop, ends: (Option<IpAddr>, Option<IpAddr>), session: Result<(), (TlsResult, &str)>) {
    let Some(subject) = &hop.tls_subject else { return };
    match session {
        Ok(()) => subject.succeeded(&hop.name, ends),
        Err((result, why)) => subject.failed(tls_report::failure(result, &hop.name, ends, why)),
    }
}

/// The time limit for a reply of an address.
fn reply_timeout(within: Duration, is_last: bool) -> Duration {
    if is_last { within } else { within.min(REPLY_TIMEOUT_BEFORE_NEXT) }
}

const fn tls_ending(status: (u8, u16, u16), answer: String) -> Ending {
    Ending { outcome: Outcome::TemporaryTls, status, answer, is_remote: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_5321_4_5_3_2_only_the_last_address_has_the_whole_time() {
        let five_minutes = Duration::from_secs(300);
        assert_eq!(reply_timeout(five_minutes, true), five_minutes);
        assert_eq!(reply_timeout(five_minutes, false), REPLY_TIMEOUT_BEFORE_NEXT);
        assert_eq!(reply_timeout(Duration::from_secs(1), false), Duration::from_secs(1));
    }
}
