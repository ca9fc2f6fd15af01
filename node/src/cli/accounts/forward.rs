//! `securanet forward`

use clap::Subcommand;

/// Actions on the forwarding of accounts' mail.
#[derive(Debug, Subcommand)]
pub(crate) enum Forward {
    /// Forward the mail of an account; replaces its previous forwarding addresses.
    Set {
        /// Address of the account.
        address: String,
        /// Address to forward to, local or external. Repeat for several.
        #[arg(long, required = true, value_name = "ADDRESS")]
        to: Vec<String>,
        /// Do not store a copy in the account.
        #[arg(long)]
        no_copy: bool,
    },
    /// Show the forwarding addresses of an account.
    Show {
        /// Address of the account.
        address: String,
    },
    /// List all accounts that forward mail.
    List,
    /// Stop forwarding the mail of an account.
    Remove {
        /// Address of the account.
        address: String,
    },
}
