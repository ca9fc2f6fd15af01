//! `securanet domain`

mod check;
mod records;

use std::path::Path;

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    cli::accounts::quota::{QuotaArgs, quota},
    config::Config,
    terminal::{print_table, say, text},
};

/// Actions on mail domains.
#[derive(Debug, Subcommand)]
pub(crate) enum Domain {
    /// Add a domain.
    Add {
        /// Domain name.
        name: String,
    },
    /// List all domains.
    List,
    /// Print the DNS records of a domain for this node's listeners: MX, SPF, DMARC, DKIM, and those for mail programs.
    Dns {
        /// Domain name.
        name: String,
    },
    /// Check the published SPF, DKIM, DMARC and PTR records, which large providers require. Exits with 1 on a problem.
    Check {
        /// Domain name.
        name: String,
        /// An address from which other servers see your mail come; repeat for several. Default: the addresses of the
        /// host names of the gateways.
        #[arg(long)]
        address: Vec<std::net::IpAddr>,
    },
    /// Set the catch-all address or the quota of a domain.
    Set {
        /// Domain name.
        name: String,
        /// Address that receives mail for unknown local parts; an empty text removes it.
        #[arg(long, value_name = "ADDRESS")]
        catch_all: Option<String>,
        /// Quota of the domain.
        #[command(flatten)]
        quota: QuotaArgs,
    },
    /// Remove a domain that has no addresses.
    Remove {
        /// Domain name.
        name: String,
    },
}

/// `securanet domain`
pub(crate) async fn domain(config_file: &Path, action: Domain) -> anyhow::Result<()> {
    let api = AdminApi::of_node(config_file)?;
    match action {
        Domain::Add { name } => {
            let made = api.json(Method::POST, "/v1/domains", Some(json!({ "name": name }))).await?;
            say!("domain {} added", text(&made["name"]));
        }
        Domain::Dns { name } => records::print(&api, &Config::load(config_file)?, &name).await?,
        Domain::Check { name, address } => check::run(&api, &Config::load(config_file)?, &name, address).await?,
        Domain::List => {
            let columns = [
                ("domain", "name"),
                ("shown as", "display_name"),
                ("catch-all", "catch_all"),
                ("bytes max", "quota.bytes_max"),
                ("messages max", "quota.messages_max"),
            ];
            print_table(&columns, &api.rows("/v1/domains").await?);
        }
        Domain::Set { name, catch_all, quota: limits } => {
            let given = limits.quota_bytes.is_some() || limits.quota_messages.is_some();
            let change = json!({ "catch_all": catch_all, "quota": given.then(|| quota(&limits)) });
            api.json(Method::PATCH, &format!("/v1/domains/{}", escape(&name)), Some(change)).await?;
            say!("domain {name} changed");
        }
        Domain::Remove { name } => {
            api.json(Method::DELETE, &format!("/v1/domains/{}", escape(&name)), None).await?;
            say!("domain {name} removed");
        }
    }
    Ok(())
}
