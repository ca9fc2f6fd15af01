//! `securanet ban`

use clap::Subcommand;

/// Actions on bans.
#[derive(Debug, Subcommand)]
pub(crate) enum Ban {
    /// List the bans that are in force, with their ends and reasons.
    List,
    /// Refuse new connections from an address or a network on all gateways.
    Add {
        /// An address or a network; an IPv6 address stands for its /64.
        network: String,
        /// Length of the ban, such as 12h or 30d. Default: an hour, and four times as long for each further ban,
        /// but never shorter than the ban that is in force.
        #[arg(long = "for", value_name = "TIME")]
        duration: Option<String>,
        /// The reason that `ban list` shows. Default: that of the ban that is in force.
        #[arg(long)]
        reason: Option<String>,
    },
    /// End a ban.
    Remove {
        /// The network, as `ban list` shows it.
        network: String,
    },
}
