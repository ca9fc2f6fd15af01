//! The backup of a running cluster: the writer of this store ([`local`]), and the state of all writers ([`survey`]).
//!
//! Nothing here can stop the node or delay mail. What keeps a writer from working is shown in the status, and retried.

mod ledger;
pub(crate) mod local;
pub(crate) mod metric;
mod review;
pub(crate) mod service;
pub(crate) mod shards;
mod source;
mod supervisor;
pub(crate) mod survey;

use crate::config::Config;

/// The folder of the writer's database in the data directory.
pub(crate) const FOLDER: &str = "backup";

/// Why the writer of this node would not start. Reads key and credentials, and does not contact the destination.
pub(crate) fn obstacles(config: &Config) -> Vec<String> {
    let Some(backup) = config.backup.as_ref().filter(|_| config.writes_backup()) else { return Vec::new() };
    let errors = [backup.key().err(), backup.destination().err()];
    errors.into_iter().flatten().map(|error| format!("{error:#}")).collect()
}

/// The writers that the node file names; none for a single node, which needs no name.
fn named_stores(config: &Config) -> Vec<String> {
    let backup = config.backup.iter().filter(|_| config.cluster.is_some());
    backup.flat_map(|backup| &backup.stores).map(ToString::to_string).collect()
}
