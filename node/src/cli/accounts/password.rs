//! `securanet password`

use clap::Subcommand;

/// Actions on passwords.
#[derive(Debug, Subcommand)]
pub(crate) enum Password {
    /// Set the password of an account and end its open sessions. Read from the terminal or from standard input.
    Set {
        /// Address of the account.
        address: String,
    },
    /// Remove the password of an account, so that it cannot be used to log in. Its app passwords remain.
    Remove {
        /// Address of the account.
        address: String,
    },
    /// Create an app password for one device or program, and show it once.
    AppAdd {
        /// Address of the account.
        address: String,
        /// Label to recognise it by.
        label: String,
        /// Accept it only for these protocols: imap, pop3, smtp, carddav, ldap. Default: all.
        #[arg(long, value_delimiter = ',')]
        protocol: Vec<String>,
        /// Let it expire after so many days. Default: never.
        #[arg(long, value_name = "DAYS")]
        expires_in_days: Option<u32>,
    },
    /// List the app passwords of an account.
    AppList {
        /// Address of the account.
        address: String,
    },
    /// Remove an app password.
    AppRemove {
        /// Address of the account.
        address: String,
        /// Number of the app password, as `app-list` shows it.
        id: u32,
    },
}
