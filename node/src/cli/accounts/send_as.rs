//! `securanet send-as`

use clap::Subcommand;

/// Actions on permissions to send from other addresses.
#[derive(Debug, Subcommand)]
pub(crate) enum SendAs {
    /// Allow an account to send from another address.
    Add {
        /// Address of the account.
        account: String,
        /// Local address to send from; `*@domain` allows all addresses of a local domain.
        address: String,
        /// Send on behalf of the address: the Sender field names the account.
        #[arg(long)]
        on_behalf: bool,
    },
    /// List the addresses that an account may send from.
    List {
        /// Address of the account.
        account: String,
    },
    /// Remove a permission.
    Remove {
        /// Address of the account.
        account: String,
        /// Address that it may send from.
        address: String,
        /// Remove the permission to send on behalf of the address.
        #[arg(long)]
        on_behalf: bool,
    },
}
