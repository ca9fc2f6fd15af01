//! `securanet demo`

use std::path::PathBuf;

use clap::Args;

/// Arguments of `demo`.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Directory for configuration, data and logs of the demo.
    #[arg(long)]
    pub(crate) directory: PathBuf,
    /// Deliver outbound mail to the recipients' servers. Without this, it is sent to port 2526 of this machine, where
    /// you can run a test server.
    #[arg(long)]
    pub(crate) send: bool,
    /// Number to add to all ports, if the default ports are in use: with 10000, 2525 becomes 12525. An existing demo keeps
    /// the ports in its configuration files.
    #[arg(
        long,
        alias = "ports-up",
        value_name = "NUMBER",
        default_value_t = 0,
        value_parser = clap::value_parser!(u16).range(..=50_000)
    )]
    pub(crate) port_offset: u16,
}
