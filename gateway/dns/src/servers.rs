//! The DNS servers that are queried, and detection of a local resolver failure.
//!
//! Each server has its own resolver, so that one that always responds with SERVFAIL does not hide the next one, and a
//! failed local resolver can be distinguished from a destination with failed DNS servers.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use hickory_resolver::{
    TokioResolver,
    config::{ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts},
    net::{DnsError, NetError, runtime::TokioRuntimeProvider},
    proto::{
        dnssec::TrustAnchors,
        op::ResponseCode,
        rr::{Name, RecordType},
    },
    system_conf::read_system_conf,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    answer::{self, Failure, Kind, Known},
    settings::{DnsSettings, DnsSettingsError},
};

/// How long the result of a control query is valid, so that a failed resolver does not get one for each message in a
/// full queue.
const CONTROL_LIFE: Duration = Duration::from_secs(5);

pub(super) struct Servers {
    resolvers: Vec<TokioResolver>,
    /// The server that responded last is queried first.
    first: AtomicUsize,
    control_names: Vec<Name>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// Time of the last valid response from any server.
    answer: Option<Instant>,
    /// Time and result of the last control query.
    control: Option<(Instant, Control)>,
}

/// The result of queries for control names, which every working resolver can answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Control {
    /// No server responds, or all of them have lost their connection to the Internet.
    Silent,
    /// A server refuses to answer: it serves only some zones, or not this client.
    Refused,
    /// A server responds.
    Answered,
}

impl Servers {
    pub(super) fn new(settings: &DnsSettings) -> Result<Self, DnsSettingsError> {
        let servers = if settings.servers.is_empty() {
            let (config, _) = read_system_conf().map_err(|error| DnsSettingsError::NoDnsServer(error.to_string()))?;
            config.name_servers
        } else {
            settings.servers.iter().copied().map(server).collect()
        };
        let anchors = anchors(settings)?;
        let resolvers = servers.into_iter().map(|server| resolver(server, settings, anchors.clone()));
        let not_a_name = |name: &String| DnsSettingsError::Name { key: "control_names", name: name.clone() };
        let control_names = settings.control_names.iter().map(|name| host_name(name).ok_or_else(|| not_a_name(name)));
        Ok(Self {
            resolvers: resolvers.collect::<Result<_, _>>()?,
            first: AtomicUsize::new(0),
            control_names: control_names.collect::<Result<_, _>>()?,
            seen: Mutex::default(),
        })
    }

    /// Queries the servers in turn until one has a valid answer.
    pub(super) async fn ask(&self, name: &str, kind: Kind) -> Result<(Known, Option<Duration>), Failure> {
        let name = absolute(name).ok_or_else(|| Failure::Answered(format!("{name:?} is not a valid name")))?;
        let first = self.first.load(Ordering::Relaxed);
        let mut failure = Failure::Silent("no DNS server configured".to_owned());
        for turn in 0..self.resolvers.len() {
            let at = (first + turn) % self.resolvers.len();
            let lookup = self.resolvers[at].lookup(name.clone(), kind.record_type()).await;
            let records = lookup.as_ref().map(|lookup| lookup.answers()).map_err(Clone::clone);
            match answer::read(kind, records) {
                Ok(known) => {
                    self.first.store(at, Ordering::Relaxed);
                    self.seen.lock().answer = Some(Instant::now());
                    return Ok(known);
                }
                Err(error @ (Failure::Answered(_) | Failure::Bogus | Failure::Refused(_))) => failure = error,
                Err(silent) if matches!(failure, Failure::Silent(_)) => failure = silent,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Whether a failed query was caused by the queried domain and not by the local resolvers: a server has responded
    /// since the query began, or handles control queries better than this one.
    pub(super) async fn is_theirs(&self, failure: &Failure, since: Instant) -> bool {
        let better = if matches!(failure, Failure::Refused(_)) { Control::Answered } else { Control::Refused };
        {
            let seen = self.seen.lock();
            if seen.answer.is_some_and(|at| at >= since) {
                return true;
            }
            if let Some((at, control)) = seen.control
                && at + CONTROL_LIFE > Instant::now()
            {
                return control >= better;
            }
        }
        let control = self.control().await;
        self.seen.lock().control = Some((Instant::now(), control));
        control >= better
    }

    /// Queries the control names. SERVFAIL does not count as a response, because a resolver without Internet access
    /// returns it for every name.
    async fn control(&self) -> Control {
        let mut best = Control::Silent;
        for resolver in &self.resolvers {
            for name in &self.control_names {
                best = best.max(judge(&resolver.lookup(name.clone(), RecordType::SOA).await));
                if best == Control::Answered {
                    return best;
                }
            }
        }
        best
    }
}

const fn judge<T>(lookup: &Result<T, NetError>) -> Control {
    match lookup {
        Err(
            NetError::Dns(DnsError::ResponseCode(ResponseCode::ServFail))
            | NetError::Timeout
            | NetError::Io(_)
            | NetError::NoConnections
            | NetError::Busy,
        ) => Control::Silent,
        Err(NetError::Dns(DnsError::ResponseCode(ResponseCode::Refused))) => Control::Refused,
        _ => Control::Answered,
    }
}

fn server(address: SocketAddr) -> NameServerConfig {
    let mut connections = vec![ConnectionConfig::udp(), ConnectionConfig::tcp()];
    for connection in &mut connections {
        connection.port = address.port();
    }
    NameServerConfig::new(address.ip(), true, connections)
}

fn anchors(settings: &DnsSettings) -> Result<Option<Arc<TrustAnchors>>, DnsSettingsError> {
    let Some(file) = settings.trust_anchor.as_ref().filter(|_| settings.dnssec) else { return Ok(None) };
    let anchors = TrustAnchors::from_file(file)
        .map_err(|error| DnsSettingsError::TrustAnchor { file: file.clone(), why: error.to_string() })?;
    if anchors.is_empty() {
        return Err(DnsSettingsError::TrustAnchor { file: file.clone(), why: "no key in it".to_owned() });
    }
    Ok(Some(Arc::new(anchors)))
}

fn resolver(
    server: NameServerConfig,
    settings: &DnsSettings,
    anchors: Option<Arc<TrustAnchors>>,
) -> Result<TokioResolver, DnsSettingsError> {
    let mut options = ResolverOpts::default();
    options.timeout = settings.timeout / u32::try_from(settings.repeats + 1).unwrap_or(u32::MAX);
    options.attempts = settings.repeats;
    options.validate = settings.dnssec;
    options.use_hosts_file = ResolveHosts::Never;
    // This crate has its own cache.
    options.cache_size = 0;
    options.num_concurrent_reqs = 1;
    // Aliases decide too whether an answer is secure.
    options.preserve_intermediates = true;
    // A mail server queries many domains at once.
    options.max_active_requests = 1024;
    let config = ResolverConfig::from_name_servers(vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default()).with_options(options);
    if let Some(anchors) = anchors {
        builder = builder.with_trust_anchor(anchors);
    }
    builder.build().map_err(|error| DnsSettingsError::Dns(error.to_string()))
}

/// Macros of SPF can produce labels with any bytes.
pub(super) fn absolute(name: &str) -> Option<Name> {
    Name::from_labels(name.split('.').map(str::as_bytes))
        .ok()
        .filter(|_| !name.contains('\\'))
        .or_else(|| host_name(name))
}

fn host_name(name: &str) -> Option<Name> {
    let mut name = Name::from_ascii(name).ok()?;
    name.set_fqdn(true);
    Some(name)
}
