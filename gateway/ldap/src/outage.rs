//! Reports that this gateway cannot use a source: one log line, one metric, and one problem in the directory.
//!
//! A source that works is not probed, so idle gateways cost a domain controller nothing.

use std::{collections::BTreeSet, time::Duration};

use securanet_gateway::model::source::{ProblemSubject, SourceCommand};
use tokio::time::{Instant, timeout};

use crate::{Ldap, metric, servers::Servers};

/// Pause between probes during an outage; a server that is still skipped gets none.
const PROBE_PAUSE: Duration = Duration::from_secs(5);
/// The problem is reported again after this time, and expires if this gateway stops.
const REPORT_AGAIN_AFTER: Duration = Duration::from_secs(60);
const VALID_SECONDS: u32 = 180;

/// Watches a source; never returns.
pub(crate) async fn watch(ldap: &Ldap, servers: &Servers) {
    let source = &servers.source.name;
    // An earlier process or earlier settings may have left a problem.
    report(ldap, servers, None).await;
    loop {
        metric::failing(source, false);
        let first = loop {
            match problem(servers) {
                Some(problem) => break problem,
                None => servers.changed.notified().await,
            }
        };
        metric::failing(source, true);
        tracing::error!(%source, "source unavailable: {first}");
        let mut reported: Option<(String, Instant)> = None;
        while let Some(text) = problem(servers) {
            let is_due =
                reported.as_ref().is_none_or(|(before, at)| *before != text || at.elapsed() > REPORT_AGAIN_AFTER);
            if is_due && report(ldap, servers, Some(text.clone())).await {
                reported = Some((text, Instant::now()));
            }
            if timeout(PROBE_PAUSE, servers.changed.notified()).await.is_err() {
                ldap.probe(servers).await;
                read_again(ldap, servers).await;
            }
        }
        tracing::info!(%source, "source available again");
        report(ldap, servers, None).await;
    }
}

fn problem(servers: &Servers) -> Option<String> {
    let outage = servers.outage().map(|fault| format!("no server works, and logins use cached verifiers: {fault}"));
    let unreadable = || servers.unreadable.lock().values().next().map(|(_, fault)| fault.to_string());
    outage.or_else(unreadable).or_else(|| servers.pdc_fault.lock().as_ref().map(ToString::to_string))
}

/// Reads the users again whose attributes were hidden. Each request records its own result.
async fn read_again(ldap: &Ldap, servers: &Servers) {
    let ids: BTreeSet<_> = servers.unreadable.lock().values().map(|(id, _)| id.clone()).collect();
    for id in ids {
        drop(servers.look_up(&id, &ldap.settings.dns).await);
        drop(servers.user_access(&[id]).await);
    }
}

/// Whether the directory has stored it.
async fn report(ldap: &Ldap, servers: &Servers, text: Option<String>) -> bool {
    let source = servers.source.name.clone();
    let subject = ProblemSubject::Outage(ldap.settings.gateway.clone());
    let command = SourceCommand::Report { source, subject, problem: text.map(|text| (text, VALID_SECONDS)) };
    ldap.store.directory(command.into()).await.is_ok()
}
