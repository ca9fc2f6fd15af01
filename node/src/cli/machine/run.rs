//! `securanet run` and `securanet check-config`

use std::{net::SocketAddr, path::Path};

use anyhow::Context;
use clap::Args;

use super::owner;
use crate::{
    cli::Target,
    config::{Config, environment::Override},
    run::{self, gateway::local_submission},
};

/// Arguments of `run`.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// The node to run.
    #[command(flatten)]
    pub(crate) target: Target,
    /// Send all outbound mail to this server instead of the recipients' servers; for tests.
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) sink: Option<SocketAddr>,
}

/// `securanet run`
pub(crate) async fn run_node(Run { target, sink }: Run) -> anyhow::Result<()> {
    let mut config = Config::load(&target.config)?;
    owner::become_owner(&config)?;
    run::check(&config).with_context(|| target.config.display().to_string())?;
    if let Some(sink) = sink {
        config.delivery.send_all_to(sink);
    }
    config.sendmail_socket = local_submission::socket_of(&target.config);
    run::run(config).await
}

/// `securanet check-config`
pub(crate) fn check_config(file: &Path) -> anyhow::Result<()> {
    let config = Config::load(file)?;
    run::check(&config).with_context(|| file.display().to_string())?;
    // Only a warning: the service runs this command before each start, and mail must flow without a backup too.
    for obstacle in crate::backup::obstacles(&config) {
        eprintln!("warning: no backup will be written: {obstacle}");
    }
    println!("{}: configuration is valid; {} listeners", file.display(), config.listener.len());
    for Override { variable, key, value } in &config.overrides {
        println!("from the environment ({variable}): {key} = {value:?}");
    }
    Ok(())
}
