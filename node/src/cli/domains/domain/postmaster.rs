//! Tells the operator when a command has sent the mail for `postmaster` and `abuse` to a recipient that was not chosen.

use std::collections::{BTreeSet, HashMap};

use crate::{api::AdminApi, terminal::text};

const PATH: &str = "/v1/postmasters";

/// Runs a change of accounts or addresses, and prints a warning for each such recipient.
pub(crate) async fn warn_of_new_postmaster<T>(
    api: &AdminApi,
    change: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    // The change must not depend on this route, which earlier releases lack. The log and the status have the warning too.
    let before = api.rows(PATH).await.unwrap_or_default();
    let done = change.await?;
    let now = api.rows(PATH).await.unwrap_or_default();
    let before: HashMap<_, _> = before.iter().map(|row| (row["address"].as_str(), &row["recipients"])).collect();
    let changed = now.iter().filter(|row| {
        row["chosen"] == false && before.get(&row["address"].as_str()).is_some_and(|old| **old != row["recipients"])
    });
    for problem in changed.map(|row| text(&row["problem"])).collect::<BTreeSet<_>>() {
        eprintln!("warning: from now on, {problem}");
    }
    Ok(done)
}
