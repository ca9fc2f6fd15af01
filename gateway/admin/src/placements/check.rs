//! Looks for mail of a placement outside its sites. A store or shard that does not respond fails the check.

use std::time::Duration;

use axum::{Json, extract::State};
use securanet_gateway::model::{
    AccountId, Freshness, GroupId, StoreError,
    nodes::{Node, NodeState},
    placement::{Inventory, Layout, Placement, Shard},
    queries,
};
use serde::Serialize;
use tokio::time::timeout;
use utoipa::ToSchema;

use super::{Inventories, find, inventories, layout};
use crate::{
    Api, ApiError, Problem,
    input::PathParams,
    moves::{AccountPage, concurrently},
};

/// Accounts that a finding names.
const EXAMPLES_MAX: usize = 10;
/// Longer than an election.
const SHARD_PATIENCE: Duration = Duration::from_secs(10);

/// The result of a check.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct PlacementCheck {
    /// Whether there is no finding.
    passed: bool,
    /// Where its mail is or may be stored elsewhere, each with the remedy.
    findings: Vec<String>,
    /// What cannot be checked.
    notes: Vec<String>,
}

/// Checks that the mail of a placement is stored only at its sites. It reads all accounts.
#[utoipa::path(get, path = "/v1/placements/{name}/check", params(("name" = String, Path)),
    responses((status = 200, body = PlacementCheck), (status = 404, body = Problem)))]
pub(crate) async fn check(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<PlacementCheck>, ApiError> {
    let layout = layout(&api).await?;
    let placement = find(&layout, &name)?;
    let nodes = api.client.read(queries::nodes()).await?;
    let subject = Subject { api: &api, layout: &layout, placement, nodes: &nodes };
    let mut check = subject.stores(&inventories(&api).await?);
    check.findings.extend(subject.misplaced().await?);
    let mut searches = Vec::new();
    for shard in &layout.shards {
        if subject.is_foreign(shard) {
            searches.push(subject.leftovers(shard.group));
        }
    }
    let found = concurrently(searches).await;
    check.findings.extend(found.into_iter().flatten());
    check.passed = check.findings.is_empty();
    Ok(Json(check))
}

struct Subject<'a> {
    api: &'a Api,
    layout: &'a Layout,
    placement: &'a Placement,
    nodes: &'a [Node],
}

impl Subject<'_> {
    fn has(&self, group: GroupId) -> bool {
        self.layout.shard(group).is_some_and(|shard| shard.placement == self.placement.name)
    }

    fn stores_outside(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| node.facts.store && !self.placement.includes(&node.facts.site))
    }

    /// Whether a shard of another placement has a replica outside the sites.
    fn is_foreign(&self, shard: &Shard) -> bool {
        let is_in_use = self.layout.shards_in_use().any(|other| other.group == shard.group);
        let holds = |node: &Node| shard.replicas.is_none() || is_listed(shard, node);
        !self.has(shard.group) && is_in_use && self.stores_outside().any(holds)
    }

    /// Silent stores, and replicas and blobs outside the sites.
    fn stores(&self, inventories: &Inventories) -> PlacementCheck {
        let mut check = PlacementCheck::default();
        for (store, inventory) in inventories {
            if let Err(why) = inventory {
                check.findings.push(format!("it is not known what store {store} has: {why}; start it, or remove it"));
            }
        }
        for node in self.stores_outside() {
            let (store, site) = (node.facts.name.as_str(), &node.facts.site);
            let inventory = inventories.get(store).and_then(|inventory| inventory.as_ref().ok());
            let listed = self.layout.shards_of(&self.placement.name).filter(|shard| is_listed(shard, node));
            let reported = inventory.into_iter().flat_map(|inventory| &inventory.replicas);
            let reported =
                reported.filter(|one| self.has(one.group) || one.placement.as_ref() == Some(&self.placement.name));
            let mut shards: Vec<GroupId> =
                listed.map(|shard| shard.group).chain(reported.map(|one| one.group)).collect();
            shards.sort_unstable();
            shards.dedup();
            if !shards.is_empty() {
                let shards = shards.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                check.findings.push(format!(
                    "store {store} at site {site} has replicas of shards {shards}; `securanet shard list` shows their progress"
                ));
            }
            match inventory {
                Some(inventory) => self.add_blobs(&mut check, node, inventory),
                None if node.state == NodeState::Removed => {
                    check.notes.push(format!("the disk of the removed store {store} at site {site} is not checked"));
                }
                None => {}
            }
        }
        check
    }

    /// The uncollected blobs of a store outside the sites. A blob does not record its placement, and a store with other
    /// shards always has some of those, so there they are only a note.
    fn add_blobs(&self, check: &mut PlacementCheck, node: &Node, inventory: &Inventory) {
        let store = format!("store {} at site {}", node.facts.name, node.facts.site);
        let has_other_shards =
            inventory.replicas.iter().any(|one| one.group != GroupId::DIRECTORY && !self.has(one.group));
        match inventory.unreferenced_blobs {
            None => check.findings.push(format!(
                "{store} has not counted its unreferenced message parts since it started or deleted a replica; wait"
            )),
            Some(0) => {}
            Some(blobs) if has_other_shards => check.notes.push(format!(
                "{store} has {blobs} unreferenced message parts; if mail of this placement has left it recently, parts \
                 of that may be among them"
            )),
            Some(blobs) => check
                .findings
                .push(format!("{store} has {blobs} unreferenced message parts; wait for its garbage collection")),
        }
    }

    /// Accounts that belong in the placement and are in another.
    async fn misplaced(&self) -> Result<Option<String>, ApiError> {
        let mut count = 0_u64;
        let mut examples = Vec::new();
        let mut after = None;
        loop {
            let page = AccountPage::read(self.api, after).await?;
            for (account, wanted) in &page.accounts {
                if *wanted == self.placement.name && !self.has(account.group) {
                    count += 1;
                    if examples.len() < EXAMPLES_MAX {
                        examples.push(account.address.to_string());
                    }
                }
            }
            after = page.last;
            if after.is_none() {
                break;
            }
        }
        Ok((count > 0).then(|| {
            format!(
                "accounts that belong in it and are in another placement: {count}, such as {}; run `securanet account \
                 move --misplaced`",
                examples.join(", ")
            )
        }))
    }

    /// Rows that moves have left in a shard outside the sites.
    async fn leftovers(&self, group: GroupId) -> Option<String> {
        match self.count_leftovers(group).await {
            Ok(0) => None,
            Ok(count) => Some(format!(
                "shard {group} of another placement has rows from moves of {count} of its accounts; see `securanet move \
                 list --all`"
            )),
            Err(why) => Some(format!("it is not known whether shard {group} has rows of moved accounts: {why}")),
        }
    }

    async fn count_leftovers(&self, group: GroupId) -> Result<usize, StoreError> {
        let client = &self.api.client;
        let mut count = 0;
        let mut after = None;
        loop {
            let read = timeout(SHARD_PATIENCE, client.read_group(group, queries::leftovers(after), Freshness::Now));
            let rows = read.await.map_err(|_| StoreError::Unavailable("it does not respond".to_owned()))??;
            let accounts: Vec<AccountId> = rows.iter().map(|row| row.transfer.ticket.account).collect();
            let Some(last) = accounts.last().copied() else { return Ok(count) };
            let wanted = client.read(queries::wanted_placements(accounts.clone())).await?;
            let locations = client.read_group(GroupId::DIRECTORY, queries::locations(accounts), Freshness::Now).await?;
            for ((row, wanted), location) in rows.iter().zip(wanted).zip(locations) {
                let shard = location.map_or(row.transfer.ticket.target, |location| location.group);
                count += usize::from(wanted.as_ref() == Some(&self.placement.name) || self.has(shard));
            }
            after = Some(last);
        }
    }
}

fn is_listed(shard: &Shard, node: &Node) -> bool {
    shard.listed().iter().any(|replica| replica.node == node.facts.name)
}
