//! Placements, shards and account moves of a cluster, through the commands of an operator.

use std::{
    collections::BTreeSet,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use serde_json::Value;

use super::{node::Node, sites::Sites};
use crate::server::{PASSWORD, address};

/// Longer than a store needs for its replicas on a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);
/// Each attempt starts a process.
const PAUSE: Duration = Duration::from_millis(300);

/// Repeats an attempt until it succeeds.
///
/// # Errors
/// The last error, which should describe the state, when the time is over.
pub fn eventually<T>(what: &str, mut attempt: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < PATIENCE => sleep(PAUSE),
            result => return result.with_context(|| format!("timeout: {what}")),
        }
    }
}

/// Runs commands on one node of a cluster.
#[derive(Clone, Copy)]
pub struct Operator<'s> {
    /// The cluster.
    pub sites: &'s Sites,
    /// The node.
    pub node: &'s Node,
}

impl<'s> Operator<'s> {
    /// Waits until the cluster has the level for placements.
    ///
    /// # Errors
    /// When there is no such node, or the level is not raised.
    pub fn at(sites: &'s Sites, node: &str) -> anyhow::Result<Self> {
        let is_started = || sites.all_nodes().any(|node| node.log().contains("layout of shards changed"));
        eventually("the layout is started", || is_started().then_some(()).context("no store has logged it"))?;
        Ok(Self { sites, node: sites.node(node)? })
    }

    /// Runs a command whose words have no spaces.
    ///
    /// # Errors
    /// When it fails.
    pub fn run(&self, command: &str) -> anyhow::Result<String> {
        self.node.cli(&command.split(' ').collect::<Vec<_>>(), "")
    }

    /// Runs a command with `--json`.
    ///
    /// # Errors
    /// When it fails.
    pub fn json(&self, command: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("{command} --json"))?)?)
    }

    /// Runs `placement add` or `placement set`, and waits until the layout is settled.
    ///
    /// # Errors
    /// When it is refused, or the shards do not get there.
    pub fn place(&self, verb: &str, name: &str, sites: [&str; 3], options: &[&str]) -> anyhow::Result<()> {
        let list = sites.join(",");
        self.node.cli(&[&["placement", verb, name, "--sites", list.as_str(), "--yes"], options].concat(), "")?;
        self.await_settled(&format!("{name} is at {list}"), |shards| {
            let own: Vec<&Value> = shards.iter().filter(|shard| shard["placement"] == name).collect();
            let is_there = |shard: &&Value| {
                let voters = replicas(shard).iter().filter(|replica| replica["voter"] == true);
                let found: BTreeSet<&str> = voters.filter_map(|replica| replica["site"].as_str()).collect();
                found == BTreeSet::from(sites) && replicas(shard).len() == sites.len()
            };
            !own.is_empty() && own.iter().all(is_there)
        })?;
        if name != "default" {
            return Ok(());
        }
        eventually("the voters of the directory group follow", || {
            let group = self.group(0)?;
            let voters = group["voters"].as_array().context("voters")?.iter().filter_map(Value::as_str);
            let mut found = Vec::new();
            for voter in voters {
                found.push(self.sites.node(voter)?.site.as_str());
            }
            ensure!(found.len() == sites.len() && sites.iter().all(|site| found.contains(site)), "{group:#}");
            Ok(())
        })
    }

    /// Waits until each shard is open, has a leader and has only members, and the condition holds for the shards.
    ///
    /// # Errors
    /// With the shards and the status, when the time is over.
    pub fn await_settled(&self, what: &str, holds: impl Fn(&[Value]) -> bool) -> anyhow::Result<()> {
        let is_settled = |shard: &Value| {
            let has_only_members = replicas(shard).iter().all(|replica| replica["state"] == "member");
            shard["state"] == "open" && shard["leader"].is_string() && has_only_members
        };
        let settled = eventually(what, || {
            let listed = self.json("shard list")?;
            let shards = listed["shards"].as_array().context("shards")?;
            ensure!(!shards.is_empty() && shards.iter().all(is_settled) && holds(shards), "{listed}");
            Ok(())
        });
        settled.with_context(|| self.run("status").unwrap_or_else(|error| error.to_string()))
    }

    /// A spare store joins and starts.
    ///
    /// # Errors
    /// When it is refused.
    pub fn join(&self, name: &str) -> anyhow::Result<()> {
        let (spare, token) = (self.sites.node(name)?, self.run("node token")?);
        spare.cli(&["join", "--token", token.trim()], "")?;
        spare.start()?;
        spare.set_member(true);
        Ok(())
    }

    /// Adds accounts in a placement, which stays the cluster's policy.
    ///
    /// # Errors
    /// When one is refused, or is in another placement.
    pub fn add_accounts(&self, placement: &str, accounts: &[&str]) -> anyhow::Result<()> {
        self.run(&format!("policy set account.placement {placement}"))?;
        let shards = self.shards_of(placement)?;
        for local in accounts {
            self.node.cli(&["account", "add", &address(local)], &format!("{PASSWORD}\n"))?;
            let shard = self.shard_of(local)?;
            ensure!(shards.contains(&shard), "{local} is in shard {shard}, and {placement} has {shards:?}");
        }
        Ok(())
    }

    /// The open shards of a placement.
    ///
    /// # Errors
    /// When the command fails.
    pub fn shards_of(&self, placement: &str) -> anyhow::Result<Vec<u64>> {
        let listed = self.json("shard list")?;
        let shards = listed["shards"].as_array().context("shards")?.iter();
        let open = shards.filter(|shard| shard["placement"] == placement && shard["state"] == "open");
        open.map(|shard| shard["shard"].as_u64().context("a number")).collect()
    }

    /// The shard of an account.
    ///
    /// # Errors
    /// When the command fails.
    pub fn shard_of(&self, local: &str) -> anyhow::Result<u64> {
        self.json(&format!("account show {}", address(local)))?["group"].as_u64().context("a shard")
    }

    /// Requests a move.
    ///
    /// # Errors
    /// When it is refused.
    pub fn request_move(&self, local: &str, shard: u64) -> anyhow::Result<()> {
        self.run(&format!("account move {} --to-shard {shard} --yes", address(local))).map(drop)
    }

    /// Waits until no move is unfinished.
    ///
    /// # Errors
    /// With the moves, when the time is over.
    pub fn await_moves(&self) -> anyhow::Result<()> {
        eventually("all moves have ended", || {
            let listed = self.json("move list")?;
            ensure!(listed["moves"].as_array().context("moves")?.is_empty(), "{listed}");
            Ok(())
        })
    }

    /// A group in this node's status.
    ///
    /// # Errors
    /// When the node lacks it.
    pub fn group(&self, number: u64) -> anyhow::Result<Value> {
        let status = self.json("status")?;
        let found = status["groups"].as_array().context("groups")?.iter().find(|group| group["group"] == number);
        found.cloned().with_context(|| format!("no group {number} in {status}"))
    }

    /// Makes a store the leader of a group that this node has.
    ///
    /// # Errors
    /// When the leader does not change in time.
    pub fn lead(&self, store: &str, number: u64) -> anyhow::Result<()> {
        eventually(&format!("{store} leads group {number}"), || {
            let group = self.group(number)?;
            let leader = group["leader"].as_str().with_context(|| format!("no leader in {group}"))?;
            if leader != store {
                self.sites.node(leader)?.cli(&["node", "lead", store, &number.to_string()], "")?;
            }
            ensure!(leader == store, "{leader} leads it");
            Ok(())
        })
    }
}

/// The replicas of a shard of `shard list --json`.
#[must_use]
pub fn replicas(shard: &Value) -> &[Value] {
    shard["replicas"].as_array().map(Vec::as_slice).unwrap_or_default()
}

/// How many of these shards have a replica on a store.
#[must_use]
pub fn replicas_on(shards: &[Value], store: &str) -> usize {
    shards.iter().flat_map(replicas).filter(|replica| replica["node"] == store).count()
}
