//! `securanet policy`

use clap::Subcommand;

/// Actions on policies.
#[derive(Debug, Subcommand)]
pub(crate) enum Policy {
    /// List all policies with their values.
    List,
    /// Show the policies that apply to a message, their values, and the scope that sets each.
    Explain {
        /// Sender of the message; `<>` for bounces.
        #[arg(long)]
        sender: String,
        /// Recipient of the message.
        #[arg(long)]
        recipient: String,
    },
    /// Set or unset a policy.
    Set {
        /// Key of the policy.
        key: String,
        /// New value; without one, the value of the wider scope applies again.
        value: Option<String>,
        /// Set it only for this domain.
        #[arg(long, conflicts_with = "account")]
        domain: Option<String>,
        /// Set it only for this account.
        #[arg(long)]
        account: Option<String>,
    },
}
