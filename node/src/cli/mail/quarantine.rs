//! `securanet quarantine`

use clap::Subcommand;

/// Actions on quarantined messages.
#[derive(Debug, Subcommand)]
pub(crate) enum Quarantine {
    /// List quarantined messages, oldest first.
    List,
    /// Show the origin, the recipients and the reasons of a message.
    Show {
        /// Id of the message, as `quarantine list` and the recipient's notice show it.
        id: String,
    },
    /// Deliver a message unchanged to its recipients.
    Release {
        /// Id of the message.
        id: String,
    },
    /// Delete a message, without a bounce.
    Delete {
        /// Id of the message.
        id: String,
    },
}
