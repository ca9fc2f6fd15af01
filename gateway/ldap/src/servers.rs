//! The servers of one source: their order, their failures, and the idle connections of the service account.
//!
//! A hung domain controller accepts connections and never responds, so each server gets three seconds for connection, TLS
//! and request together. A server that failed is skipped for half a minute.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use securanet_gateway::{
    model::{
        SiteName,
        source::{EntryId, Server, Source, SourceKind},
    },
    source::{SourceFault, Step},
    store::BoxFuture,
};
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, timeout_at},
};
use tokio_rustls::TlsConnector;

use crate::{
    connection::{Connection, LdapError},
    entry::Dn,
    fault,
    grammar::{
        Malformed,
        request::Search,
        response::{Outcome, RawEntry},
    },
    login::LockoutPolicy,
    schema::Schema,
};

/// Time of each server for a request, with a new connection if it needs one.
pub(crate) const SERVER_TIMEOUT: Duration = Duration::from_secs(3);
const SKIP_FOR: Duration = Duration::from_secs(30);
/// Concurrent requests of logins. More would only make a busy server miss its time limit.
const REQUESTS_MAX: usize = 8;
/// An idle connection is used up to this age: firewalls drop idle connections silently, and the lockout policy that was
/// read with it may change.
const READER_AGE_MAX: Duration = Duration::from_secs(120);

/// Looks up the hosts of an SRV name, each with its addresses.
pub type ServiceLookup = Arc<dyn Fn(String) -> BoxFuture<'static, Vec<(String, Vec<IpAddr>)>> + Send + Sync>;

/// The servers of a source.
pub(crate) struct Servers {
    pub(crate) source: Source,
    pub(crate) schema: Schema,
    /// Those of this gateway's site first.
    pub(crate) slots: Vec<Slot>,
    /// The PDC emulator, if it is none of them and DNS has named it.
    pub(crate) pdc_by_dns: Mutex<Option<Arc<Slot>>>,
    /// Why failed attempts could not be counted at the last login.
    pub(crate) pdc_fault: Mutex<Option<SourceFault>>,
    /// For each attribute that the service account cannot read, the last user of which that was noticed.
    pub(crate) unreadable: Mutex<BTreeMap<&'static str, (EntryId, SourceFault)>>,
    /// When a wrong password was sent for users who showed no count of failed attempts.
    pub(crate) uncounted: Mutex<HashMap<EntryId, Instant>>,
    /// Notifies when a server fails or recovers.
    pub(crate) changed: Notify,
    pub(crate) requests: Semaphore,
    tls: TlsConnector,
}

/// One server.
pub(crate) struct Slot {
    pub(crate) server: Server,
    /// Its addresses; empty: the system's resolver knows them.
    pub(crate) addresses: Vec<IpAddr>,
    /// The linked users that it has shown while they were new.
    pub(crate) shown: Mutex<HashSet<EntryId>>,
    idle: Mutex<Vec<Reader>>,
    failed: Mutex<Option<(Instant, SourceFault)>>,
}

/// A connection that is bound as the service account.
pub(crate) struct Reader {
    pub(crate) connection: Connection,
    pub(crate) server: Server,
    pub(crate) domain: Arc<Domain>,
    opened: Instant,
}

/// What a server says about itself and its domain.
#[derive(Debug, Default)]
pub(crate) struct Domain {
    /// The DN of the domain, or the first naming context.
    pub(crate) dn: String,
    /// The DN of Active Directory's configuration.
    pub(crate) configuration: String,
    /// Whether this server is the PDC emulator, which counts all failed attempts.
    pub(crate) is_pdc: bool,
    pub(crate) lockout: LockoutPolicy,
}

impl Slot {
    pub(crate) fn new(server: Server, addresses: Vec<IpAddr>) -> Self {
        Self { server, addresses, shown: Mutex::default(), idle: Mutex::default(), failed: Mutex::default() }
    }

    /// An error while the server is skipped.
    fn check_not_skipped(&self) -> Result<(), SourceFault> {
        let failed = self.failed.lock();
        failed.as_ref().filter(|(at, _)| at.elapsed() < SKIP_FOR).map_or(Ok(()), |(_, fault)| Err(fault.clone()))
    }
}

impl Servers {
    pub(crate) fn new(source: Source, site: Option<&SiteName>) -> Result<Self, SourceFault> {
        let mut slots: Vec<_> = source.servers.iter().map(|server| Slot::new(server.clone(), Vec::new())).collect();
        slots.sort_by_key(|slot| site.is_none() || slot.server.site.as_ref() != site);
        Ok(Self {
            schema: Schema::new(source.kind, &source.mapping)?,
            tls: connector(&source.authority)?,
            source,
            slots,
            pdc_by_dns: Mutex::default(),
            pdc_fault: Mutex::default(),
            unreadable: Mutex::default(),
            uncounted: Mutex::default(),
            changed: Notify::new(),
            requests: Semaphore::new(REQUESTS_MAX),
        })
    }

    /// The fault of the first server, if the last request to each of them failed.
    pub(crate) fn outage(&self) -> Option<SourceFault> {
        let faults = self.slots.iter().map(|slot| slot.failed.lock().as_ref().map(|(_, fault)| fault.clone()));
        faults.collect::<Option<Vec<_>>>()?.into_iter().next()
    }

    /// Searches at the first server that responds.
    pub(crate) async fn search(&self, search: &Search) -> Result<(Vec<RawEntry>, Arc<Domain>), SourceFault> {
        for slot in &self.slots {
            if let Ok(found) = self.search_at(slot, search).await {
                return Ok(found);
            }
        }
        Err(self.no_server())
    }

    /// Searches at one server, unless it is skipped.
    pub(crate) async fn search_at(
        &self,
        slot: &Slot,
        search: &Search,
    ) -> Result<(Vec<RawEntry>, Arc<Domain>), SourceFault> {
        slot.check_not_skipped()?;
        let found = self.try_search(slot, search, Instant::now() + SERVER_TIMEOUT).await;
        self.note(slot, found)
    }

    async fn try_search(
        &self,
        slot: &Slot,
        search: &Search,
        deadline: Instant,
    ) -> Result<(Vec<RawEntry>, Arc<Domain>), SourceFault> {
        loop {
            let idle =
                std::iter::from_fn(|| slot.idle.lock().pop()).find(|idle| idle.opened.elapsed() < READER_AGE_MAX);
            let is_reused = idle.is_some();
            let mut reader = match idle {
                Some(idle) => idle,
                None => self.reader(slot, deadline).await?,
            };
            let entries = match until(deadline, reader.connection.search(search)).await {
                // The server may have closed an idle connection.
                Err(LdapError::Lost(_)) if is_reused => continue,
                Err(LdapError::Refused(outcome)) if outcome.code == Outcome::NO_SUCH_OBJECT && !search.is_subtree => {
                    Vec::new()
                }
                found => found.map_err(|error| self.fault(&slot.server, Step::Search, &error))?,
            };
            let domain = reader.domain.clone();
            slot.idle.lock().push(reader);
            return Ok((entries, domain));
        }
    }

    /// Sends a password to one server; `None` if it cannot be reached, so that nothing was sent.
    pub(crate) async fn bind_at(&self, slot: &Slot, dn: &str, password: &[u8]) -> Option<Result<Outcome, SourceFault>> {
        slot.check_not_skipped().ok()?;
        let deadline = Instant::now() + SERVER_TIMEOUT;
        let mut connection = self.note(slot, self.connect(slot, deadline).await).ok()?;
        let outcome = until(deadline, connection.bind(dn, password)).await;
        let outcome = outcome.and_then(|outcome| match crate::login::interpret(&outcome) {
            Some(_) => Ok(outcome),
            None => Err(LdapError::Refused(outcome)),
        });
        Some(self.note(slot, outcome.map_err(|error| self.fault(&slot.server, Step::Password, &error))))
    }

    /// A connection of its own to the first server that responds.
    pub(crate) async fn open(&self) -> Result<Reader, SourceFault> {
        for slot in self.slots.iter().filter(|slot| slot.check_not_skipped().is_ok()) {
            if let Ok(reader) = self.note(slot, self.reader(slot, Instant::now() + SERVER_TIMEOUT).await) {
                return Ok(reader);
            }
        }
        Err(self.no_server())
    }

    async fn reader(&self, slot: &Slot, deadline: Instant) -> Result<Reader, SourceFault> {
        self.bind_reader(slot, self.connect(slot, deadline).await?, deadline).await
    }

    pub(crate) async fn resolve(&self, slot: &Slot, deadline: Instant) -> Result<Vec<SocketAddr>, SourceFault> {
        let Server { host, port, .. } = &slot.server;
        if !slot.addresses.is_empty() {
            return Ok(slot.addresses.iter().map(|address| SocketAddr::new(*address, *port)).collect());
        }
        let found = until(deadline, async {
            tokio::net::lookup_host((host.as_str(), *port)).await.map_err(LdapError::Connect)
        });
        let remedy = "correct the name, or let this machine use a DNS server that knows the domain";
        found
            .await
            .map(Iterator::collect)
            .map_err(|error| SourceFault::new(Step::Dns, format!("{host}: {error}"), remedy))
    }

    pub(crate) async fn connect(&self, slot: &Slot, deadline: Instant) -> Result<Connection, SourceFault> {
        let addresses = self.resolve(slot, deadline).await?;
        let connection = until(deadline, Connection::open(&slot.server, &addresses, &self.tls)).await;
        connection.map_err(|error| self.fault(&slot.server, Step::Tls, &error))
    }

    pub(crate) async fn bind_reader(
        &self,
        slot: &Slot,
        mut connection: Connection,
        deadline: Instant,
    ) -> Result<Reader, SourceFault> {
        let bind = async {
            match connection.bind(&self.source.reader, self.source.reader_password.expose()).await? {
                outcome if outcome.code == Outcome::SUCCESS => read_domain(&mut connection, self.source.kind).await,
                outcome => Err(LdapError::Refused(outcome)),
            }
        };
        let domain = until(deadline, bind).await.map_err(|error| self.fault(&slot.server, Step::Reader, &error))?;
        Ok(Reader { connection, server: slot.server.clone(), domain: Arc::new(domain), opened: Instant::now() })
    }

    pub(crate) fn fault(&self, server: &Server, step: Step, error: &LdapError) -> SourceFault {
        fault::of(&self.source, server, step, error)
    }

    /// Records the result of a request.
    fn note<T>(&self, slot: &Slot, result: Result<T, SourceFault>) -> Result<T, SourceFault> {
        let failed = result.as_ref().err().map(|fault| (Instant::now(), fault.clone()));
        if failed.is_some() {
            slot.idle.lock().clear();
        }
        if std::mem::replace(&mut *slot.failed.lock(), failed).is_some() != result.is_err() {
            self.changed.notify_one();
        }
        result
    }

    /// Records whether an attribute of a user can be read. A fault lasts until the same user's can.
    pub(crate) fn note_unreadable(&self, attribute: &'static str, id: &EntryId, fault: Option<SourceFault>) {
        let mut unreadable = self.unreadable.lock();
        let is_changed = match (unreadable.get(attribute), fault) {
            (None, Some(fault)) => unreadable.insert(attribute, (id.clone(), fault)).is_none(),
            (Some((known, _)), None) if known == id => unreadable.remove(attribute).is_some(),
            _ => false,
        };
        if is_changed {
            self.changed.notify_one();
        }
    }

    pub(crate) fn no_server(&self) -> SourceFault {
        self.outage().unwrap_or_else(|| SourceFault::new(Step::Tls, "no server has responded", "try again"))
    }
}

async fn until<T>(deadline: Instant, request: impl Future<Output = Result<T, LdapError>>) -> Result<T, LdapError> {
    timeout_at(deadline, request).await.unwrap_or(Err(LdapError::Timeout))
}

async fn read_domain(connection: &mut Connection, kind: SourceKind) -> Result<Domain, LdapError> {
    let attributes = ["defaultNamingContext", "namingContexts", "configurationNamingContext", "dsServiceName"];
    let root = connection.search(&Search::entry("", &attributes)).await?.pop().unwrap_or_default();
    let dn = root.get("defaultNamingContext").or_else(|| root.get("namingContexts")).unwrap_or_default();
    let domain =
        Domain { dn, configuration: root.get("configurationNamingContext").unwrap_or_default(), ..Domain::default() };
    if kind != SourceKind::ActiveDirectory {
        return Ok(domain);
    }
    if domain.dn.is_empty() {
        return Err(Malformed("the server names no domain; if it is no domain controller, use --kind ldap").into());
    }
    let attributes = [&LockoutPolicy::OF_DOMAIN[..], &["fSMORoleOwner"]].concat();
    let entry = connection.search(&Search::entry(&domain.dn, &attributes)).await?.pop().unwrap_or_default();
    let [pdc, own] =
        [(&entry, "fSMORoleOwner"), (&root, "dsServiceName")].map(|(of, name)| of.texts(name).next().map(Dn::new));
    Ok(Domain {
        is_pdc: pdc.is_some() && pdc == own,
        lockout: LockoutPolicy::read(&entry, LockoutPolicy::OF_DOMAIN),
        ..domain
    })
}

/// A client that trusts only these certificates.
fn connector(authority: &str) -> Result<TlsConnector, SourceFault> {
    let invalid = |cause: String| {
        SourceFault::new(Step::Settings, cause, "export the CA's certificate, and give it with --authority")
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(authority.as_bytes()).flatten());
    if roots.is_empty() {
        return Err(invalid("the authority contains no certificate".to_owned()));
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| invalid(error.to_string()))?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()).into())
}
