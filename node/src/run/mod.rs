//! The start of one node; [`crate::run::shutdown`] ends it.
//!
//! Order: the listener for probes, enrolment, the store (or the connections to other nodes' stores), listeners, outbound mail, admin
//! API. Probes are answered until the process ends.

mod backend;
pub(crate) mod cpu;
pub(crate) mod gateway;
mod open_files;
pub(crate) mod permissions;
pub(crate) mod self_signed;
mod shutdown;
mod telemetry;

use std::{fs, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::Context;
use metrics_exporter_prometheus::PrometheusHandle;
use securanet_admin::{Hosts, Node, Token};
use securanet_gateway::{
    contacts::AddressBooks,
    listener::connection::{DrainHandle, Shutdown},
    login::password::Password,
    model::DomainName,
    source::Sources,
};
use tokio::task::JoinSet;

use self::{
    backend::Backend,
    gateway::{inspection::Defence, listeners, problems::WithGateway, sources},
    shutdown::{Running, StopSignals},
};
use crate::{
    cluster::joining::{enrolment, join::Files},
    config::{Config, addresses, endpoints, environment::Override},
    replace::{Readers, replace},
    status::{
        probes, report,
        startup::{ProbedProcess, Startup},
        survey,
    },
    store::transit,
};

/// `securanet run`
pub(crate) async fn run(config: Config) -> anyhow::Result<()> {
    telemetry::start_log(&config.log)?;
    let mut signals = StopSignals::register()?;
    let metrics = telemetry::start_metrics()?;
    describe_metrics();
    let startup = Startup::new();
    let mut bound = Vec::new();
    if let Some(address) = config.probes.address {
        let process = ProbedProcess { startup: startup.clone(), metrics: metrics.clone() };
        bound.push(("probes".to_owned(), probes::open(address, Arc::new(process))?));
    }
    let started = tokio::select! {
        started = start(config, metrics, &startup, bound) => started.map(Some),
        reason = signals.next() => {
            tracing::info!(reason, "stopped before the start was complete");
            Ok(None)
        }
    };
    let ended = match started {
        Ok(Some(running)) => Box::pin(running.until_stopped(&mut signals)).await,
        other => other.map(drop),
    };
    startup.stopped();
    ended
}

/// Checks of `check-config` beyond the syntax: certificates must load.
pub(crate) fn check(config: &Config) -> anyhow::Result<()> {
    config.listener.iter().try_for_each(|listener| listeners::tls_of(config, listener).map(drop))?;
    if let Some(cluster) = &config.cluster {
        let files = Files::in_directory(&cluster.folder(config)?);
        if files.has_certificate() {
            files.credentials()?;
        }
    }
    config.enrolment.iter().try_for_each(|enrolment| enrolment.check_files())?;
    config.delivery.check()
}

/// Starts everything else. `bound` has the listeners that are open already.
async fn start(
    config: Config,
    metrics: PrometheusHandle,
    startup: &Startup,
    mut bound: Vec<(String, SocketAddr)>,
) -> anyhow::Result<Running> {
    for Override { variable, key, value } in &config.overrides {
        tracing::info!(variable, key, value, "setting from the environment");
    }
    close_folders(&config);
    config.certificate.iter().for_each(|files| self_signed::warn(&files.name, &files.certificate_file));
    Box::pin(enrolment::start::until_member(&config, startup)).await?;
    let (unready, readiness) = DrainHandle::new();
    let (drain, shutdown) = DrainHandle::new();
    let mut tasks = JoinSet::new();
    let backend = Backend::open(&config, startup, &shutdown, &mut tasks).await?;
    let client = backend.client();
    crate::cluster::levels::await_known(&**client.store()).await;
    Box::pin(backend.maintain_deleted_mail(&shutdown, &mut tasks)).await;
    let books = AddressBooks::new(client.clone());
    backend.list_local_accounts(&books, &shutdown, &mut tasks);
    let sources = sources::sources(&config, &books, &shutdown, &mut tasks);
    backend.maintain_quarantine(&shutdown, &mut tasks);
    if config.is_store() {
        tasks.spawn(securanet_admin::log_postmaster_changes(client.clone(), shutdown.clone()));
    }
    let mut node = backend.admin_node(&config, &client, metrics.clone(), &readiness);
    if config.is_gateway() {
        let defence = Defence::start(&config, &client, &shutdown, &mut tasks)?;
        bound.extend(listeners::open(&config, &books, &sources, &defence, &shutdown, &mut tasks)?);
        if config.delivery.enabled {
            let web_origin = endpoints::for_setup(&config, &bound).https.map(|https| https.url(""));
            let outbound = config.delivery.worker(&config.hostname, client.clone(), backend.homes())?;
            tasks.spawn(outbound.with(defence.protection.clone(), web_origin).run(shutdown.clone()));
        }
        node = Arc::new(WithGateway::new(node, defence, &config, client.clone()));
    }
    bound.extend(backend.cluster_address().map(|address| ("cluster".to_owned(), address)));
    let admin = admin(&config, books, sources, node.clone(), &shutdown, &mut tasks)?;
    tasks.spawn(upkeep(metrics, shutdown.clone()));
    let folder = config.addresses_directory();
    addresses::write(folder, admin, &bound).with_context(|| format!("{}", folder.display()))?;
    startup.finished(node);
    tracing::info!(hostname = %config.hostname, version = env!("CARGO_PKG_VERSION"), "ready");
    Ok(Running { settings: config.shutdown, unready, drain, tasks, backend })
}

fn describe_metrics() {
    securanet_delivery::metric::describe();
    securanet_gateway::metric::describe();
    securanet_imap::metric::describe();
    securanet_inspection::metric::describe();
    securanet_ldap::metric::describe();
    securanet_pop3::describe();
    securanet_raft::metric::describe();
    securanet_smtp::metric::describe();
    securanet_web::metric::describe();
    crate::backup::metric::describe();
    report::describe();
    survey::describe();
    transit::describe();
    metrics::describe_gauge!("securanet_disk_free_bytes", "free space on the file system of the data directory");
    metrics::describe_counter!("securanet_blobs_collected_total", "unreferenced blobs deleted");
}

/// Removes access to the node's folders for other users, which earlier releases permitted.
fn close_folders(config: &Config) {
    let cluster = config.cluster.as_ref().and_then(|cluster| cluster.folder(config).ok());
    config.data_directory.iter().chain(&cluster).for_each(|folder| permissions::close_existing(folder));
}

/// Drains the recorder's histograms, which would grow without limit if nobody scrapes the metrics.
async fn upkeep(metrics: PrometheusHandle, shutdown: Shutdown) {
    let draining = shutdown.draining();
    tokio::pin!(draining);
    loop {
        tokio::select! {
            () = &mut draining => return,
            () = tokio::time::sleep(Duration::from_secs(5)) => metrics.run_upkeep(),
        }
    }
}

fn admin_token(file: &PathBuf) -> anyhow::Result<Token> {
    if !file.exists() {
        let secret = Password::generate()?;
        let text = format!("{}\n", secret.expose());
        replace(file, &text, Readers::Owner).with_context(|| format!("{}", file.display()))?;
    }
    let secret = fs::read_to_string(file).with_context(|| format!("{}", file.display()))?;
    Token::new(secret.trim()).with_context(|| {
        format!("{}: the admin token needs at least 16 characters; delete the file to create a new one", file.display())
    })
}

fn admin(
    config: &Config,
    books: Arc<AddressBooks>,
    sources: Sources,
    node: Arc<dyn Node>,
    shutdown: &Shutdown,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<SocketAddr> {
    let token = admin_token(&config.token_file())?;
    let socket = securanet_gateway::listener::socket::listen(config.admin.address)
        .with_context(|| format!("cannot listen on admin.address {}: choose another one", config.admin.address))?;
    let address = socket.local_addr()?;
    let names = config.admin.hosts.iter().chain([&config.hostname]).map(DomainName::as_str);
    let router = securanet_admin::router_with_books(books, node, token, Hosts::new(names, address.ip()), Some(sources));
    let shutdown = shutdown.clone();
    tasks.spawn(async move {
        if let Err(error) = securanet_admin::serve(socket, router, shutdown).await {
            tracing::error!(%error, "admin API failed; restart this node");
        }
    });
    Ok(address)
}
