//! `securanet group`

pub(crate) mod recover;

use clap::{Args, Command, Subcommand};

use crate::cli::List;

/// Actions on Raft groups.
#[derive(Debug, Subcommand)]
#[command(mut_subcommands(hide_old_names))]
pub(crate) enum Group {
    /// Rebuild Raft groups that have lost their majority for good, from the data of this store.
    ///
    /// Also for a node that runs alone and refuses to start because its log has lost its end: it continues with the rest.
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

/// Arguments of `group recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Recover only this group; 0 is the directory group. Repeat for several. Default: all groups that need it.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) group: Vec<u32>,
    /// Confirmation phrase, for scripts: "remove" and the names of all nodes that do not respond.
    #[arg(long, value_name = "PHRASE")]
    pub(crate) consent: Option<String>,
}
