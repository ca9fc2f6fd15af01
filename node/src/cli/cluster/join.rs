//! `securanet join`

use clap::Args;

use crate::cli::Target;

/// Arguments of `join`.
#[derive(Debug, Args)]
pub(crate) struct Join {
    /// Join token. It is a secret, and valid for one node.
    #[arg(long, env = "SECURANET_JOIN_TOKEN", hide_env_values = true)]
    pub(crate) token: String,
    /// The node that joins.
    #[command(flatten)]
    pub(crate) target: Target,
}
