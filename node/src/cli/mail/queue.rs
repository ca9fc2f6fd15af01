//! `securanet queue`

use clap::{Args, Subcommand};

/// Filter for outbound messages; all given options must match.
#[derive(Clone, Debug, Args)]
pub(crate) struct QueueFilter {
    /// Only mail to this destination: a domain, `[192.0.2.9]`, or `route:NAME`.
    #[arg(long)]
    pub(crate) destination: Option<String>,
    /// Only mail of this sender; `<>` for bounces.
    #[arg(long)]
    pub(crate) sender: Option<String>,
    /// Only mail to this recipient.
    #[arg(long)]
    pub(crate) recipient: Option<String>,
}

/// Outbound messages that an action applies to.
#[derive(Clone, Debug, Args)]
pub(crate) struct QueueSelection {
    /// Id of one message, as `queue list` shows it.
    pub(crate) id: Option<String>,
    /// Restricts the action to matching recipients.
    #[command(flatten)]
    pub(crate) filter: QueueFilter,
    /// All mail in the queue.
    #[arg(long)]
    pub(crate) all: bool,
}

/// Actions on the queue of outbound mail.
#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// List queued messages, newest first.
    List {
        /// Restricts the list.
        #[command(flatten)]
        filter: QueueFilter,
        /// Include finished messages (delivered, failed or cancelled) that are still stored for `trace`.
        #[arg(long)]
        ended: bool,
        /// Maximum number of messages.
        #[arg(long, default_value_t = 1000)]
        limit: usize,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show a message and all delivery attempts.
    Show {
        /// Id of the message, as `queue list` shows it.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Put messages on hold: no delivery attempts until `release`.
    Hold(QueueSelection),
    /// Release messages from hold and try to deliver them at once.
    Release(QueueSelection),
    /// Try to deliver messages at once, without counting it as a retry.
    Retry(QueueSelection),
    /// Delete messages from the queue without a bounce.
    Cancel(QueueSelection),
    /// Fail messages and send bounces to the senders.
    Fail(QueueSelection),
    /// Change the destination of messages and try to deliver them at once.
    Reroute {
        /// New destination: a domain, or `route:NAME`.
        #[arg(long, value_name = "DESTINATION")]
        to: String,
        /// Messages to reroute.
        #[command(flatten)]
        selection: QueueSelection,
    },
}
