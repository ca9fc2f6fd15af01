//! The problems of sources for the status: one for each fault, however many gateways report it.

use std::time::Duration;

use securanet_gateway::{
    clock,
    model::{
        Freshness, StoreError, UnixMillis,
        source::{ProblemSubject, SourceName, SourceState},
    },
    store::client::StoreClient,
};

/// The status must also work while the directory group does not.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Another gateway takes over well within this time after a lease has ended.
const TAKEOVER_MILLIS: u64 = 60_000;

/// The problems of all sources; none if the directory does not respond.
pub(crate) async fn all(client: &StoreClient) -> Vec<String> {
    let read = async {
        let mut problems = Vec::new();
        for source in client.sources(Freshness::Any).await? {
            problems.extend(of(&source.name, &client.source_state(&source.name, Freshness::Any).await?, clock::now()));
        }
        Ok::<_, StoreError>(problems)
    };
    tokio::time::timeout(TIMEOUT, read).await.ok().and_then(Result::ok).unwrap_or_default()
}

pub(super) fn of(name: &SourceName, state: &SourceState, now: UnixMillis) -> Vec<String> {
    let mut outages = Vec::new();
    let mut loops = Vec::new();
    for (subject, problem) in state.problems.iter().filter(|(_, problem)| now < problem.until) {
        match subject {
            ProblemSubject::Outage(gateway) => outages.push((gateway.as_str(), problem)),
            ProblemSubject::Loop(_) => loops.push(format!("conflict with Exchange: {}", problem.text)),
        }
    }
    let outage = outages.iter().map(|(_, problem)| problem).min_by_key(|problem| problem.since).map(|first| {
        let since = jiff::Timestamp::from_second(first.since.seconds().cast_signed()).unwrap_or_default();
        let gateways: Vec<_> = outages.iter().map(|(gateway, _)| *gateway).collect();
        format!("unavailable since {since} at {}: {}", gateways.join(", "), first.text)
    });
    let is_abandoned = state.lease.is_some_and(|(_, until)| now.millis_since(until) > TAKEOVER_MILLIS);
    let failure = match &state.report.failure {
        _ if outage.is_some() => None,
        _ if is_abandoned => Some("no gateway synchronises it; start a gateway that reaches its servers".to_owned()),
        failure => failure.as_ref().map(|failure| format!("not synchronised: {failure}")),
    };
    let conflicts = (!state.report.conflicts.is_empty())
        .then(|| format!("entries are skipped because of conflicts; see `securanet source show {name}`"));
    outage
        .into_iter()
        .chain(failure)
        .chain(conflicts)
        .chain(loops)
        .map(|text| format!("source {name}: {text}"))
        .collect()
}
