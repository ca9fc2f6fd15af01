//! `securanet ban`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::{format_times, print_rows, say},
};

/// Actions on bans.
#[derive(Debug, Subcommand)]
pub(crate) enum Ban {
    /// List the bans that are in force, with their ends and reasons.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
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

/// `securanet ban`
pub(crate) async fn ban(api: &AdminApi, action: Ban) -> anyhow::Result<()> {
    match action {
        Ban::List { json } => {
            let mut rows = api.rows("/v1/bans").await?;
            if !json {
                format_times(&mut rows, &["since_unix_millis", "until_unix_millis"]);
            }
            let columns = [
                ("network", "network"),
                ("since", "since_unix_millis"),
                ("until", "until_unix_millis"),
                ("times", "times"),
                ("reason", "reason"),
            ];
            print_rows(&columns, rows, json);
        }
        Ban::Add { network, duration, reason } => {
            let connection = std::env::var("SSH_CONNECTION").unwrap_or_default();
            let new = json!({ "network": network, "duration": duration, "reason": reason, "caller": connection.split(' ').next() });
            api.json(Method::POST, "/v1/bans", Some(new)).await?;
            say!("{network} banned");
        }
        Ban::Remove { network } => {
            api.json(Method::DELETE, &format!("/v1/bans/{}", escape(&network)), None).await?;
            say!("ban of {network} removed");
        }
    }
    Ok(())
}
