//! `securanet held`

use clap::Subcommand;

/// Actions on accepted mail that could not be stored in a mailbox.
#[derive(Debug, Subcommand)]
pub(crate) enum Held {
    /// List held mail with its recipients and the reason.
    List,
    /// Try to store a message again.
    Release {
        /// Id of the message, as `held list` shows it.
        id: String,
        /// Deliver it to this account instead.
        #[arg(long, value_name = "ADDRESS")]
        to: Option<String>,
    },
    /// Delete a message for this recipient, without a bounce.
    Discard {
        /// Id of the message, as `held list` shows it.
        id: String,
    },
}
