//! `securanet group`

mod recover;

use std::path::Path;

use clap::{Command, Subcommand};

use self::recover::Recover;
use crate::{
    api::AdminApi,
    cli::accounts::list::{self, List},
};

/// Actions on Raft groups.
#[derive(Debug, Subcommand)]
#[command(mut_subcommands(hide_old_names))]
pub(crate) enum Group {
    /// Rebuild Raft groups that have lost their majority for good, from the data of this store.
    ///
    /// Also for a node that runs alone and refuses to start because its log has lost its end: it continues with the rest.
    /// With --restored, for a data directory that was restored from a backup.
    ///
    /// Stop this store first, and leave the other surviving stores running. The command shows which data may be lost, and
    /// asks for confirmation.
    Recover(Recover),
    /// The actions of `securanet list` under their old names.
    #[command(flatten)]
    Lists(List),
}

fn hide_old_names(command: Command) -> Command {
    let is_old = command.get_name() != "recover";
    command.hide(is_old)
}

/// `securanet group`
pub(crate) async fn group(config_file: &Path, action: Group) -> anyhow::Result<()> {
    match action {
        Group::Recover(arguments) => recover::recover(config_file, &arguments).await,
        Group::Lists(action) => list::list(&AdminApi::of_node(config_file)?, action).await,
    }
}
