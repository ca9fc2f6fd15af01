//! The LDAP client of a process: the servers of each source, and the tasks that watch and synchronise them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use securanet_gateway::{
    contacts::AddressBooks,
    model::{
        Address, SiteName, UnixMillis,
        outbound::WorkerId,
        source::{EntryId, ProblemSubject, Source, SourceCommand, SourceName, SyncReport},
    },
    source::{
        BindOutcome, FoundUser, KnownSources, LoginEntry, Publication, Response, SourceClient, SourceFault, TestStep,
        UserAccess,
    },
    store::{
        BoxFuture,
        client::{StoreClient, request_id},
    },
};
use tokio::task::{AbortHandle, JoinSet};

use crate::{
    entry::Entry,
    grammar::request::Search,
    metric, outage,
    servers::{Servers, ServiceLookup},
    sync,
};

/// How long a loop is shown after the last refused recipient, unless its entry changes.
const LOOP_SHOWN_SECONDS: u32 = 24 * 3600;
/// A client waits for the reply to RCPT while a loop is reported.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// What this process adds to the settings of a source.
#[derive(Clone)]
pub struct LdapSettings {
    /// This node's name in reports.
    pub gateway: String,
    /// Its site.
    pub site: Option<SiteName>,
    /// Finds the PDC emulator.
    pub dns: ServiceLookup,
}

/// The client.
pub struct Ldap {
    pub(crate) store: StoreClient,
    pub(crate) books: Arc<AddressBooks>,
    pub(crate) known: Arc<KnownSources>,
    pub(crate) settings: LdapSettings,
    pub(crate) worker: WorkerId,
    servers: Mutex<HashMap<SourceName, Arc<Servers>>>,
}

impl Ldap {
    /// A client for the sources of a cluster.
    #[must_use]
    pub fn new(store: StoreClient, known: Arc<KnownSources>, settings: LdapSettings) -> Arc<Self> {
        Self::with_books(AddressBooks::new(store), known, settings)
    }

    /// Like [`Self::new`]; it shares the copy of the company address list with the rest of the process.
    #[must_use]
    pub fn with_books(books: Arc<AddressBooks>, known: Arc<KnownSources>, settings: LdapSettings) -> Arc<Self> {
        let store = books.store().clone();
        let worker = WorkerId(*request_id().bytes());
        Arc::new(Self { store, books, known, settings, worker, servers: Mutex::default() })
    }

    /// Reports outages and synchronises, for each source and anew after its settings have changed; never returns.
    pub async fn run(self: Arc<Self>) {
        let mut updates = self.known.updates();
        let (mut tasks, mut running) = (JoinSet::new(), HashMap::<SourceName, (Source, AbortHandle)>::new());
        loop {
            let known = self.known.last();
            for (name, (_, task)) in
                running.extract_if(|name, (source, task)| known.get(name) != Some(source) || task.is_finished())
            {
                task.abort();
                metric::failing(&name, false);
                metric::synchronised(&name, false, 0);
            }
            self.servers.lock().retain(|name, _| known.get(name).is_some());
            for source in &known.sources {
                let start = || (source.clone(), tasks.spawn(self.clone().serve(source.clone())));
                running.entry(source.name.clone()).or_insert_with(start);
            }
            tokio::select! {
                _ = updates.changed() => {}
                Some(Err(error)) = tasks.join_next() => if error.is_panic() {
                    tracing::error!(%error, "task of a source panicked, restarting it; report this bug");
                    tokio::time::sleep(sync::RETRY_PAUSE_MIN).await;
                },
            }
        }
    }

    async fn serve(self: Arc<Self>, source: Source) {
        match self.servers(&source) {
            Ok(servers) => drop(tokio::join!(outage::watch(&self, &servers), sync::run(&self, &servers))),
            Err(fault) => tracing::error!(source = %source.name, "source unusable: {fault}"),
        }
        std::future::pending().await
    }

    /// The servers of a source, which all requests with its current settings share.
    fn servers(&self, source: &Source) -> Result<Arc<Servers>, SourceFault> {
        let mut all = self.servers.lock();
        if let Some(servers) = all.get(&source.name).filter(|servers| servers.source == *source) {
            return Ok(servers.clone());
        }
        let servers = Arc::new(self.fresh(source)?);
        if self.known.last().get(&source.name) == Some(source) {
            all.insert(source.name.clone(), servers.clone());
        }
        Ok(servers)
    }

    /// Servers of which none is skipped, for an operator's request.
    fn fresh(&self, source: &Source) -> Result<Servers, SourceFault> {
        Servers::new(source.clone(), self.settings.site.as_ref())
    }

    /// Looks up a user that does not exist; returns whether any password could be checked.
    pub(crate) async fn probe(&self, servers: &Servers) -> bool {
        let id = request_id();
        let by_text = EntryId::new(id.to_string().as_bytes());
        let is_binary = servers.schema.of(crate::schema::Field::Id).eq_ignore_ascii_case("objectGUID");
        let Some(id) = (if is_binary { EntryId::new(id.bytes()) } else { by_text }) else { return false };
        let _request = servers.requests.acquire().await;
        servers.look_up(&id, &self.settings.dns).await.is_ok_and(|lookup| lookup.is_counted)
    }
}

impl SourceClient for Ldap {
    fn login_entry<'a>(&'a self, source: &'a Source, id: &'a EntryId) -> Response<'a, Option<LoginEntry>> {
        Box::pin(async move {
            let servers = self.servers(source)?;
            let _request = servers.requests.acquire().await;
            Ok(servers.look_up(id, &self.settings.dns).await?.entry)
        })
    }

    fn bind<'a>(&'a self, source: &'a Source, dn: &'a str, password: &'a [u8]) -> Response<'a, BindOutcome> {
        Box::pin(async move {
            let servers = self.servers(source)?;
            let _request = servers.requests.acquire().await;
            servers.bind(dn, password).await
        })
    }

    fn bind_entry<'a>(
        &'a self,
        source: &'a Source,
        id: &'a EntryId,
        entry: &'a LoginEntry,
        password: &'a [u8],
    ) -> Response<'a, BindOutcome> {
        Box::pin(async move {
            let servers = self.servers(source)?;
            let _request = servers.requests.acquire().await;
            servers.check_password(id, entry, password).await
        })
    }

    fn user_access<'a>(&'a self, source: &'a Source, ids: &'a [EntryId]) -> Response<'a, Vec<UserAccess>> {
        Box::pin(async move { self.servers(source)?.user_access(ids).await })
    }

    fn password_changed<'a>(
        &'a self,
        source: &'a Source,
        id: &'a EntryId,
        set: UnixMillis,
    ) -> Response<'a, UnixMillis> {
        Box::pin(async move {
            let servers = self.servers(source)?;
            let _request = servers.requests.acquire().await;
            servers.password_changed(id, set).await
        })
    }

    fn checks_passwords<'a>(&'a self, source: &'a Source) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Ok(servers) = self.servers(source) else { return false };
            self.probe(&servers).await
        })
    }

    fn is_on_exchange<'a>(&'a self, source: &'a Source, id: &'a EntryId) -> Response<'a, bool> {
        Box::pin(async move {
            let servers = self.servers(source)?;
            let search = Search::below(&source.mapping.base, servers.schema.by_id(id), &servers.schema.of_user());
            let _request = servers.requests.acquire().await;
            let entry = servers.search(&search).await?.0.pop().and_then(|raw| Entry::read(&raw, &servers.schema));
            let domains = sync::Domains::read(&self.store, &source.exchange).await.map_err(sync::store_fault)?;
            Ok(entry.is_some_and(|entry| domains.is_on_exchange(&entry)))
        })
    }

    fn find_user<'a>(&'a self, source: &'a Source, name: &'a str) -> Response<'a, FoundUser> {
        Box::pin(async move { self.fresh(source)?.find_user(name).await })
    }

    fn discover(&self, source: Source) -> Response<'_, Source> {
        Box::pin(async move { self.fresh(&source)?.discover().await })
    }

    fn test<'a>(
        &'a self,
        source: &'a Source,
        user: Option<&'a str>,
        password: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Vec<TestStep>> {
        Box::pin(async move {
            match self.fresh(source) {
                Ok(servers) => servers.test(user, password, &self.settings.dns).await,
                Err(fault) => vec![Err(fault)],
            }
        })
    }

    fn dry_run<'a>(&'a self, source: &'a Source) -> BoxFuture<'a, SyncReport> {
        Box::pin(async move {
            let report = async { sync::dry_run(&self.books, &self.fresh(source)?).await };
            report
                .await
                .unwrap_or_else(|fault| SyncReport { failure: Some(fault.to_string()), ..SyncReport::default() })
        })
    }

    fn plan_publication<'a>(&'a self, source: &'a Source, unit: &'a str) -> Response<'a, Publication> {
        Box::pin(async move { sync::publication::dry_run(&self.books, &self.fresh(source)?, unit).await })
    }

    fn report_loop<'a>(&'a self, source: &'a SourceName, address: &'a Address) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            metric::loop_refused(source);
            let text = format!(
                "Exchange sends mail for {address} here, but its entry says that the mailbox is on Exchange; set its \
                 targetAddress to move it here, or repair the mailbox on Exchange"
            );
            tracing::error!(%source, "mail loop refused: {text}");
            let source = source.clone();
            let subject = ProblemSubject::Loop(address.canonical());
            let command = SourceCommand::Report { source, subject, problem: Some((text, LOOP_SHOWN_SECONDS)) };
            drop(tokio::time::timeout(REPORT_TIMEOUT, self.store.directory(command.into())).await);
        })
    }
}
