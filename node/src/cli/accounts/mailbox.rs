//! `securanet mailbox`

use clap::Subcommand;

/// Actions on the mailboxes of an account.
#[derive(Debug, Subcommand)]
pub(crate) enum Mailbox {
    /// List the mailboxes of an account.
    List {
        /// Address of the account.
        address: String,
    },
    /// Create a mailbox.
    Create {
        /// Address of the account.
        address: String,
        /// Name of the mailbox, levels separated by `/`.
        name: String,
    },
    /// Rename a mailbox and those below it.
    Rename {
        /// Address of the account.
        address: String,
        /// Current name.
        from: String,
        /// New name.
        to: String,
    },
    /// Delete a mailbox and its messages.
    Delete {
        /// Address of the account.
        address: String,
        /// Name of the mailbox.
        name: String,
    },
}
