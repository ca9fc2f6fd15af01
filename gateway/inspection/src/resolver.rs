//! DNS as the checks use it: records or a temporary failure, within a time limit.

use std::{net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_dns::{Absent, Dns, DnsFailure, Kind, Value};
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout_at},
};

use crate::{metric, spf};

/// While no resolver responds, lookups fail at once, and one of them is tried in the background in this time.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// The sender runs the name servers for its address, and must not use up the time of SPF with them.
const REVERSE_TIME_MAX: Duration = Duration::from_secs(6);

/// A lookup has failed or taken too long.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Temporary;

/// A source of DNS records.
pub trait Resolver: Sync {
    /// The records of a name; none if it does not exist.
    fn lookup(&self, name: &str, kind: Kind) -> impl Future<Output = Result<Vec<Value>, Temporary>> + Send;

    /// Whether a name exists, or may exist.
    fn exists(&self, _name: &str) -> impl Future<Output = bool> + Send {
        async { true }
    }

    /// The names in the PTR records of an address that lead back to it.
    fn confirmed_names(&self, address: IpAddr) -> impl Future<Output = Result<Vec<String>, Temporary>> + Send {
        spf::confirmed_names(self, address)
    }

    /// The TXT records of a name.
    fn text_records(&self, name: &str) -> impl Future<Output = Result<Vec<Vec<u8>>, Temporary>> + Send {
        let text = |value| if let Value::Text(text) = value { Some(text) } else { None };
        async move { Ok(self.lookup(name, Kind::Txt).await?.into_iter().filter_map(text).collect()) }
    }
}

impl Resolver for Dns {
    async fn lookup(&self, name: &str, kind: Kind) -> Result<Vec<Value>, Temporary> {
        self.records(name, kind).await.map(Result::unwrap_or_default).map_err(|_| Temporary)
    }
}

/// A resolver for which mail does not wait while it is down.
#[derive(Clone)]
pub(crate) struct Guarded {
    dns: Dns,
    /// `Some` while it is down.
    next_probe: Arc<Mutex<Option<Instant>>>,
}

impl Guarded {
    pub(crate) fn new(dns: Dns) -> Self {
        Self { dns, next_probe: Arc::default() }
    }

    pub(crate) fn is_down(&self) -> bool {
        self.next_probe.lock().is_some()
    }

    /// The query is a task, because an outage of several resolvers is detected later than a message stops waiting.
    fn query(&self, name: &str, kind: Kind) -> JoinHandle<Result<Vec<Value>, Temporary>> {
        let this = self.clone();
        let name = name.to_owned();
        tokio::spawn(async move {
            let answer = this.dns.records(&name, kind).await;
            this.note(if let Err(DnsFailure::ResolverUnavailable(cause)) = &answer { Some(cause) } else { None });
            answer.map(Result::unwrap_or_default).map_err(|_| Temporary)
        })
    }

    fn note(&self, outage: Option<&str>) {
        let next = outage.map(|_| Instant::now() + PROBE_INTERVAL);
        match (std::mem::replace(&mut *self.next_probe.lock(), next), outage) {
            (None, Some(cause)) => {
                tracing::warn!(cause, "no DNS resolver responds, incoming mail is accepted unchecked")
            }
            (Some(_), None) => tracing::info!("incoming mail is checked again"),
            _ => return,
        }
        metric::resolver_down(outage.is_some());
    }
}

impl Resolver for Guarded {
    async fn exists(&self, name: &str) -> bool {
        self.is_down() || !matches!(self.dns.records(name, Kind::A).await, Ok(Err(Absent::NoSuchName)))
    }

    async fn lookup(&self, name: &str, kind: Kind) -> Result<Vec<Value>, Temporary> {
        if let Some(known) = self.dns.cached_records(name, kind) {
            return Ok(known.unwrap_or_default());
        }
        if let Some(next_probe) = self.next_probe.lock().as_mut() {
            if *next_probe <= Instant::now() {
                *next_probe = Instant::now() + PROBE_INTERVAL;
                drop(self.query(name, kind));
            }
            return Err(Temporary);
        }
        self.query(name, kind).await.unwrap_or(Err(Temporary))
    }
}

/// A resolver whose lookups fail after a deadline.
pub(crate) struct Limited<'r, R> {
    inner: &'r R,
    deadline: Instant,
}

impl<'r, R> Limited<'r, R> {
    pub(crate) const fn new(inner: &'r R, deadline: Instant) -> Self {
        Self { inner, deadline }
    }
}

impl<R: Resolver> Resolver for Limited<'_, R> {
    async fn confirmed_names(&self, address: IpAddr) -> Result<Vec<String>, Temporary> {
        let deadline = self.deadline.min(Instant::now() + REVERSE_TIME_MAX);
        timeout_at(deadline, self.inner.confirmed_names(address)).await.unwrap_or(Err(Temporary))
    }

    async fn exists(&self, name: &str) -> bool {
        timeout_at(self.deadline, self.inner.exists(name)).await.unwrap_or(true)
    }

    async fn lookup(&self, name: &str, kind: Kind) -> Result<Vec<Value>, Temporary> {
        timeout_at(self.deadline, self.inner.lookup(name, kind)).await.unwrap_or(Err(Temporary))
    }
}
