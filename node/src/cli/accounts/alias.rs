//! `securanet alias`

use clap::Subcommand;

/// Actions on aliases.
#[derive(Debug, Subcommand)]
pub(crate) enum Alias {
    /// Add an alias.
    Add {
        /// Address of the alias.
        address: String,
        /// Address that receives its mail, local or external.
        target: String,
    },
    /// List all aliases.
    List,
    /// Remove an alias.
    Remove {
        /// Address of the alias.
        address: String,
    },
}
