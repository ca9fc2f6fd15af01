//! `securanet domain`

mod check;
mod gateway;
pub(crate) mod postmaster;
mod records;

use std::path::Path;

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use self::postmaster::warn_of_new_postmaster;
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
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print the DNS records of a domain for the gateways' listeners: MX, SPF, DMARC, DKIM, and those for mail programs.
    Dns {
        /// Domain name.
        name: String,
    },
    /// Check the published SPF, DKIM, DMARC and PTR records, which large providers require. Exits with 1 on a problem.
    Check {
        /// Domain name.
        name: String,
        /// An address from which other servers see your mail come; repeat for several. Default:
        /// `delivery.egress_addresses`, or the addresses of the host names of the gateways.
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
        Domain::Dns { name } => {
            let gateway = gateway::profile(&api, &Config::load(config_file)?).await?;
            records::print(&api, &gateway, &name).await?;
        }
        Domain::Check { name, address } => check::run(&api, &Config::load(config_file)?, &name, address).await?,
        Domain::List { json: true } => println!("{}", serde_json::to_string_pretty(&api.rows("/v1/domains").await?)?),
        Domain::List { json: false } => {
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
            let path = format!("/v1/domains/{}", escape(&name));
            warn_of_new_postmaster(&api, api.json(Method::PATCH, &path, Some(change))).await?;
            say!("domain {name} changed");
        }
        Domain::Remove { name } => {
            api.json(Method::DELETE, &format!("/v1/domains/{}", escape(&name)), None).await?;
            say!("domain {name} removed");
        }
    }
    Ok(())
}
