//! Tells the operator when a command has sent the mail for `postmaster` and `abuse` to a recipient that was not chosen.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use serde_json::Value;

use crate::{api::AdminApi, terminal::text};

const PATH: &str = "/v1/postmasters";
/// Reading takes longer with each domain, and must not delay an urgent change such as a suspension.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a change of accounts or addresses, and prints a warning for each such recipient.
pub(crate) async fn warn_of_new_postmaster<T>(
    api: &AdminApi,
    change: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let before = role_addresses(api).await;
    let done = change.await?;
    let now = if before.is_empty() { Vec::new() } else { role_addresses(api).await };
    let before: HashMap<_, _> = before.iter().map(|row| (row["address"].as_str(), &row["recipients"])).collect();
    let changed = now.iter().filter(|row| {
        row["chosen"] == false && before.get(&row["address"].as_str()).is_some_and(|old| **old != row["recipients"])
    });
    for problem in changed.map(|row| text(&row["problem"])).collect::<BTreeSet<_>>() {
        eprintln!("warning: from now on, {problem}");
    }
    Ok(done)
}

/// Empty on failure: the change must not depend on this route, which earlier releases lack. The log and the status have
/// the warning too.
async fn role_addresses(api: &AdminApi) -> Vec<Value> {
    match tokio::time::timeout(TIMEOUT, api.rows(PATH)).await {
        Ok(Ok(rows)) => rows,
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}
