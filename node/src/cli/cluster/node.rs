//! `securanet node`

use clap::Subcommand;

/// Actions on the nodes of the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List all nodes.
    List,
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
