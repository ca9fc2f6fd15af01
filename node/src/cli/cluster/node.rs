//! `securanet node`: the cluster's nodes.

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::{print_rows, text},
};

/// Actions on the nodes of the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List all nodes.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Create a token with which one new node can join the cluster.
    Token {
        /// Hours until the token expires.
        #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u64).range(1..=168))]
        hours: u64,
    },
    /// Create a token with which a node can join again under its old name, after the loss of its disk.
    Replace {
        /// Name of the node.
        name: String,
        /// Hours until the token expires.
        #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u64).range(1..=168))]
        hours: u64,
    },
    /// Move leadership and votes of a node to other nodes. It continues to serve its clients.
    Drain {
        /// Name of the node.
        name: String,
    },
    /// End the draining of a node.
    Resume {
        /// Name of the node.
        name: String,
    },
    /// Make a node the leader of a Raft group.
    ///
    /// Send this to the current leader (`--config`). After 30 seconds leadership returns to the group's home site.
    Lead {
        /// Name of the new leader.
        name: String,
        /// Number of the Raft group.
        group: u32,
    },
    /// Remove a node from the cluster for good. Drain a running store first.
    Remove {
        /// Name of the node.
        name: String,
        /// Remove it even if it still has votes.
        #[arg(long)]
        force: bool,
    },
}

const COLUMNS: [(&str, &str); 7] = [
    ("node", "name"),
    ("site", "site"),
    ("store", "store"),
    ("gateway", "gateway"),
    ("address", "address"),
    ("state", "state"),
    ("replica", "replica"),
];

/// `securanet node`
pub(crate) async fn node(api: &AdminApi, action: Node) -> anyhow::Result<()> {
    let set = async |name: &str, state: &str, force: bool| {
        let new = json!({ "state": state, "force": force });
        api.json(Method::PATCH, &format!("/v1/nodes/{}", escape(name)), Some(new)).await
    };
    match action {
        Node::List { json } => print_rows(&COLUMNS, api.rows("/v1/nodes").await?, json),
        Node::Token { hours } => token(api, hours, None).await?,
        Node::Replace { name, hours } => token(api, hours, Some(&name)).await?,
        Node::Drain { name } => {
            set(&name, "draining", false).await?;
            println!("{name} is draining; `securanet status` shows its remaining votes and replicas");
        }
        Node::Resume { name } => {
            set(&name, "active", false).await?;
            println!("{name} is active again");
        }
        Node::Lead { name, group } => {
            api.json(Method::PUT, &format!("/v1/nodes/{}/leads/{group}", escape(&name)), None).await?;
            println!("{name} leads group {group}");
        }
        Node::Remove { name, force } => {
            set(&name, "removed", force).await?;
            println!("{name} was removed from the cluster: stop it, and delete its data");
        }
    }
    Ok(())
}

async fn token(api: &AdminApi, hours: u64, replaces: Option<&str>) -> anyhow::Result<()> {
    let new = json!({ "hours": hours, "replaces": replaces });
    let made = api.json(Method::POST, "/v1/node-tokens", Some(new)).await?;
    // Alone on standard output, so that scripts can read it.
    println!("{}", text(&made["token"]));
    let joiner = replaces.map_or("one node".to_owned(), |name| format!("node {name}"));
    eprintln!("Valid for {hours} hours, to join {joiner}: securanet join --token TOKEN --config FILE");
    Ok(())
}
