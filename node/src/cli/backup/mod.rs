//! `securanet backup`: sets up, inspects and restores backups.

mod account;
mod cluster;
mod init;
mod list;
mod prune;
mod repository;
mod run;
mod verify;

use std::path::Path;

use clap::Subcommand;

/// Actions on backups.
#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Create the key, prepare the destination and check its Object Lock.
    Init(init::Init),
    /// Back up now, and return when all earlier mail is restorable.
    Run(run::Run),
    /// Show the restorable periods, the gaps and the sizes.
    List(list::List),
    /// Authenticate every object that the backups refer to.
    Verify(verify::Verify),
    /// Delete the chains that have expired.
    Prune(prune::Prune),
    /// Show the messages of an account in a backup.
    Browse(account::Browse),
    /// Add to an account the messages and contacts of a backup that it lacks. Safe to repeat.
    Restore(account::Restore),
    /// Rebuild the whole cluster in an empty data directory. The node must be stopped.
    RestoreCluster(cluster::RestoreCluster),
    /// Restore shards that wait since `restore-cluster`, on a store that has joined. The node must be stopped.
    RestoreShards(cluster::RestoreShards),
    /// End the pause of purging, backup and synchronisation that follows `restore-cluster`.
    Resume,
}

/// Runs an action with the node file at this path.
pub(crate) async fn backup(node_file: &Path, action: Backup) -> anyhow::Result<()> {
    match action {
        Backup::Init(arguments) => repository::blocking(node_file, |file| init::init(file, arguments)).await,
        Backup::Run(arguments) => run::run(node_file, arguments).await,
        Backup::List(arguments) => repository::blocking(node_file, |file| list::list(file, arguments)).await,
        Backup::Verify(arguments) => repository::blocking(node_file, |file| verify::verify(file, arguments)).await,
        Backup::Prune(arguments) => repository::blocking(node_file, |file| prune::prune(file, arguments)).await,
        Backup::Browse(arguments) => repository::blocking(node_file, |file| account::browse(file, arguments)).await,
        Backup::Restore(arguments) => account::restore(node_file, arguments).await,
        Backup::RestoreCluster(arguments) => cluster::restore_cluster(node_file, arguments).await,
        Backup::RestoreShards(arguments) => cluster::restore_shards(node_file, arguments).await,
        Backup::Resume => run::resume(node_file).await,
    }
}
