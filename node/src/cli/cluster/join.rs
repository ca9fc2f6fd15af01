//! `securanet create-cluster` and `securanet join`

use std::path::Path;

use clap::Args;

use crate::{
    cli::{Target, machine::owner},
    cluster::joining::join,
    config::Config,
};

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

/// `securanet create-cluster`
pub(crate) fn create_cluster(config_file: &Path) -> anyhow::Result<()> {
    owner::become_owner(&Config::load(config_file)?)?;
    join::create_cluster(config_file)
}

/// `securanet join`
pub(crate) async fn join(Join { token, target }: Join) -> anyhow::Result<()> {
    owner::become_owner(&Config::load(&target.config)?)?;
    join::join(&target.config, &token).await
}
