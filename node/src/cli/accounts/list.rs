//! `securanet list`

use clap::Subcommand;

/// Actions on distribution lists.
#[derive(Debug, Subcommand)]
pub(crate) enum List {
    /// Create a list, or replace its members.
    Set {
        /// Address of the list.
        address: String,
        /// Addresses of the members, local or external.
        #[arg(required = true)]
        members: Vec<String>,
        /// Local address that receives the bounces of the list's mail. Default: the sender of the message.
        #[arg(long, value_name = "ADDRESS")]
        owner: Option<String>,
    },
    /// Show all lists with their members.
    #[command(name = "list")]
    Show,
    /// Remove a list.
    Remove {
        /// Address of the list.
        address: String,
    },
}
