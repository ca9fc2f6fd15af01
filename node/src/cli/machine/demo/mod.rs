//! `securanet demo`: a cluster on loopback with three sites of one store each, a separate gateway, a domain and two accounts.
//!
//! It runs four processes, each with its own configuration file, log and ports, as in production. The TLS certificate is
//! signed by a CA that is created for this demo. Data and passwords are stored in the demo's directory and survive restarts.

mod files;
mod guide;
mod processes;

use std::{
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
};

use anyhow::Context;
use clap::Args;
use hyper::Method;
use securanet_gateway::login::password::Password;
use serde_json::json;

use self::{
    files::{DemoNode, GATEWAY, STORES, make_certificate, sink},
    guide::Guide,
    processes::Processes,
};
use crate::{
    api::AdminApi,
    cluster::joining::join::{self, Files},
    config::Config,
    replace::{Readers, replace},
};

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

/// The demo's domain: reserved for such use by RFC 2606.
const DOMAIN: &str = "demo.example";
/// The demo's accounts.
const ACCOUNTS: [(&str, &str); 2] = [("ann", "Ann Demo"), ("bob", "Bob Demo")];

/// Prepares the directory, starts the nodes, prints the guide, and stops all nodes on Ctrl-C.
pub(crate) async fn demo(arguments: &Demo) -> anyhow::Result<()> {
    let directory = &arguments.directory;
    fs::create_dir_all(directory.join("tls")).with_context(|| format!("{}", directory.display()))?;
    let directory = fs::canonicalize(directory)?;
    if !directory.join("tls/certificate.pem").exists() {
        make_certificate(&directory.join("tls"))?;
    }
    let nodes = nodes(&directory, arguments.port_offset)?;
    let sink = (!arguments.send).then(|| sink(arguments.port_offset));
    let mut processes = Processes::new(&directory, sink)?;
    let api = start(&directory, &nodes, &mut processes).await?;
    let passwords = accounts(&api, &directory).await?;
    Guide { directory: &directory, nodes: &nodes, passwords: &passwords, sink, processes: &processes }.print();
    processes.until_stopped().await
}

/// The nodes with their configurations, stores first. Fails if one of their ports is in use.
fn nodes(directory: &Path, port_offset: u16) -> anyhow::Result<Vec<(DemoNode, Config)>> {
    let mut nodes = Vec::new();
    for node in STORES.into_iter().chain([GATEWAY]) {
        node.prepare(directory, port_offset)?;
        // Variables of another node must not rename all nodes of the demo.
        let config = Config::load_with(&node.file(directory), |_| None)?;
        let listeners = config.listener.iter().map(|listener| listener.address);
        let others = config.cluster.iter().filter_map(|cluster| cluster.address);
        for address in listeners.chain(others).chain([config.admin.address]) {
            TcpListener::bind(address).with_context(|| {
                let file = node.file(directory);
                format!(
                    "{} cannot listen on {address}: stop the process that does (a node that was started by hand?), change \
                     {}, or start another demo with other ports and data (--port-offset 10000 --directory ANOTHER)",
                    node.name,
                    file.display()
                )
            })?;
        }
        nodes.push((node, config));
    }
    Ok(nodes)
}

/// Starts all nodes; new ones join the cluster. Returns the admin API of the first one.
async fn start(directory: &Path, nodes: &[(DemoNode, Config)], processes: &mut Processes) -> anyhow::Result<AdminApi> {
    let first = STORES[0];
    let mut new = Vec::new();
    for (node, config) in nodes {
        if has_joined(config)? {
            processes.spawn(*node)?;
        } else if *node == first {
            println!("{} creates the cluster", first.name);
            join::prepare_first_node(config)?;
            processes.spawn(*node)?;
        } else {
            new.push((*node, config));
        }
    }
    processes.await_ready(first).await?;
    let api = AdminApi::of_node(&first.file(directory))?;
    for (node, config) in new {
        println!("{} joins", node.name);
        // It has joined before if that was interrupted, or if a gateway's certificate expired while the demo was stopped.
        let again = api.rows("/v1/nodes").await?.iter().any(|row| row["name"] == node.name);
        let token = json!({ "hours": 1, "replaces": again.then_some(node.name) });
        let made = api.json(Method::POST, "/v1/node-tokens", Some(token)).await?;
        join::join_cluster(config, made["token"].as_str().context("the first node returned no token")?).await?;
        processes.spawn(node)?;
        processes.await_ready(node).await?;
    }
    for (node, _) in nodes {
        processes.await_ready(*node).await?;
    }
    Ok(api)
}

/// Whether a node is a member of the cluster already.
fn has_joined(config: &Config) -> anyhow::Result<bool> {
    let cluster = config.cluster.as_ref().context("a configuration file of the demo has no [cluster]")?;
    match &config.data_directory {
        Some(data) => Ok(data.join("node.json").exists()),
        None => Files::in_directory(&cluster.folder(config)?).has_valid_certificate(),
    }
}

/// Creates the domain and the accounts if they are missing; returns addresses and passwords.
async fn accounts(api: &AdminApi, directory: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let domains = api.rows("/v1/domains").await?;
    if !domains.iter().any(|row| row["name"] == DOMAIN) {
        api.json(Method::POST, "/v1/domains", Some(json!({ "name": DOMAIN }))).await?;
    }
    let mut passwords = Vec::new();
    for (local, name) in ACCOUNTS {
        let address = format!("{local}@{DOMAIN}");
        passwords.push((address.clone(), ensure_account(api, directory, &address, name).await?));
    }
    Ok(passwords)
}

async fn ensure_account(api: &AdminApi, directory: &Path, address: &str, name: &str) -> anyhow::Result<String> {
    let password_file: PathBuf = directory.join(format!("password-{address}"));
    let exists = api.get(&format!("/v1/accounts/{address}")).await.is_ok();
    if let (true, Ok(password)) = (exists, fs::read_to_string(&password_file)) {
        return Ok(password.trim().to_owned());
    }
    let password = Password::generate()?.expose().to_owned();
    if exists {
        let new = json!({ "password": password });
        api.json(Method::PUT, &format!("/v1/accounts/{address}/password"), Some(new)).await?;
    } else {
        let new = json!({ "address": address, "display_name": name, "password": password });
        api.json(Method::POST, "/v1/accounts", Some(new)).await?;
    }
    replace(&password_file, &password, Readers::Owner)?;
    Ok(password)
}
