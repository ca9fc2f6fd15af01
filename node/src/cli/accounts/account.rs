//! `securanet account`

use clap::Subcommand;

use crate::cli::QuotaArgs;

/// Actions on accounts.
#[derive(Debug, Subcommand)]
pub(crate) enum Account {
    /// Add an account. The password is read from the terminal or from standard input.
    Add {
        /// Primary address of the account.
        address: String,
        /// Name of the account's owner.
        #[arg(long, default_value = "")]
        name: String,
        /// Create the account without a password.
        #[arg(long)]
        no_password: bool,
        /// Check its password at this source, where a user has its address.
        #[arg(long, conflicts_with = "no_password")]
        source: Option<String>,
        /// Home site of the account: its mail is stored by a Raft group whose leader is there. Default: any site.
        #[arg(long)]
        site: Option<String>,
        /// Quota of the account.
        #[command(flatten)]
        quota: QuotaArgs,
    },
    /// List accounts.
    List {
        /// Only accounts of this domain.
        #[arg(long)]
        domain: Option<String>,
    },
    /// Show an account, its quota and its usage.
    Show {
        /// Address of the account.
        address: String,
    },
    /// Suspend an account: logins and incoming mail are refused.
    Suspend {
        /// Address of the account.
        address: String,
    },
    /// End the suspension of an account.
    Resume {
        /// Address of the account.
        address: String,
    },
    /// After a break-in: end the sessions of an account, revoke its passwords, hold its queued mail, and list what to check.
    Secure {
        /// Address of the account.
        address: String,
    },
    /// After a false alarm: end the hold or block of an account, and send its held mail.
    Release {
        /// Address of the account.
        address: String,
    },
    /// Change the name of an account's owner.
    Set {
        /// Address of the account.
        address: String,
        /// Name of the account's owner.
        #[arg(long)]
        name: String,
    },
    /// Set the quota of an account.
    Quota {
        /// Address of the account.
        address: String,
        /// New quota; a limit that is not given is removed.
        #[command(flatten)]
        quota: QuotaArgs,
    },
    /// Remove an account and all its mail.
    Remove {
        /// Address of the account.
        address: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}
