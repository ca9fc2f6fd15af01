//! Raises the levels of groups ([`securanet_gateway::model::level`]) after an upgrade, once all nodes support the next one.
//!
//! Each store polls the others until all groups have the newest level that it supports; then polling ends until a shard is
//! added. A level is raised in
//! two steps. When all nodes support it, each store first prevents releases without support from opening its data directory.
//! When all stores have done that, each raises the groups that it leads. So no release ever finds a log entry that it cannot
//! read, even if a node crashes or is downgraded in between.
//!
//! The node list is read from the directory group after all stores have responded. A node that joins later is no problem: it
//! joins at a store that supports the level, and such a store refuses nodes that do not.

use std::time::{Duration, Instant};

use securanet_gateway::{
    listener::connection::Shutdown,
    model::{
        Freshness, GroupId, Query,
        level::{Level, Levels},
        nodes::{Node, NodeState},
        queries::{self, TypedQuery},
    },
    store::Store,
};

use super::{listed, reports::Reports};
use crate::status::survey::Survey;

/// Pause between polls. It doubles while nothing changes, because a report has some kilobytes.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How long a starting node waits for the levels.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// The levels that all nodes of a cluster support.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Agreement {
    /// All stores and all gateways support this level.
    pub(crate) common: Level,
    /// No store can be opened any more by a release that does not support this level.
    pub(crate) prepared: Level,
    /// Whether a node responds that does not support the newest level.
    pub(crate) has_older_node: bool,
    /// The groups' levels, and the nodes that do not support the newest one or do not respond.
    pub(crate) levels: Levels,
}

impl Agreement {
    /// From the node list and the stores' reports. A node that does not respond may support only the first level.
    pub(crate) fn of(nodes: &[Node], reports: &Reports) -> Self {
        let mut common = Level::NEWEST;
        let mut prepared = Level::NEWEST;
        let mut levels = levels_of(reports);
        let mut outdated = Vec::new();
        let mut has_older_node = false;
        for node in nodes.iter().filter(|node| node.state != NodeState::Removed) {
            let known = supported_by(node, reports);
            has_older_node |= known.is_some_and(|known| known < Level::NEWEST);
            common = common.min(known.unwrap_or_default());
            if node.facts.store {
                let report = reports.get(node.facts.name.as_str()).and_then(Option::as_ref);
                prepared = prepared.min(report.map_or(Level::FIRST, |report| report.levels.prepared));
            }
            match known {
                Some(known) if known >= Level::NEWEST => {}
                Some(_) => outdated.push(node.facts.name.to_string()),
                None => outdated.push(format!("{} (does not respond)", node.facts.name)),
            }
        }
        levels.set_outdated(outdated);
        Self { common, prepared, has_older_node, levels }
    }

    /// Problem for the status: the nodes to upgrade before the groups can get the newest level.
    pub(crate) fn remedy(&self, mut groups: impl Iterator<Item = GroupId>) -> Option<String> {
        let is_lower = groups.any(|group| self.levels.of(group) < Level::NEWEST);
        (is_lower && !self.levels.outdated().is_empty()).then(|| {
            format!(
                "the upgrade is incomplete: groups are below level {} of this release; upgrade {}",
                Level::NEWEST,
                self.levels.outdated().join(", ")
            )
        })
    }
}

/// The highest reported level of each group.
pub(crate) fn levels_of(reports: &Reports) -> Levels {
    let mut levels = Levels::default();
    for report in reports.values().flatten() {
        levels.merge(&Levels::new(report.levels.groups.clone(), Vec::new()));
    }
    levels
}

/// The newest level that a node supports; none if it does not respond. For a gateway it comes from the stores where it has a
/// watch stream. If an old and a new process of it are connected at the same time, the lower level counts.
fn supported_by(node: &Node, reports: &Reports) -> Option<Level> {
    if node.facts.store {
        return Some(reports.get(node.facts.name.as_str())?.as_ref()?.levels.newest);
    }
    let watched = reports.values().flatten().filter(|report| {
        let watchers = report.watchers.as_ref();
        watchers.is_some_and(|watchers| watchers.contains(&node.facts.name))
    });
    watched.map(|report| report.watcher_levels.get(&node.facts.name).copied().unwrap_or_default()).min()
}

/// Waits until the groups have the newest level, or it is known why not. Until then, commands would be refused, and mail and
/// logins would be handled without the policies of newer levels.
pub(crate) async fn await_known(store: &dyn Store) {
    let is_known = |levels: &Levels| {
        let is_newest = levels.groups().len() > 1 && levels.groups().iter().all(|level| *level >= Level::NEWEST);
        is_newest || !levels.outdated().is_empty()
    };
    let deadline = Instant::now() + START_PATIENCE;
    while !is_known(&store.levels()) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Raises the groups that this store leads and learns the levels of all others, until the node drains.
pub(crate) async fn raise_until(survey: Survey, shutdown: Shutdown) {
    let follow = async {
        let mut layout = survey.groups.layout();
        // New groups begin at the first level too, which is no upgrade for the operator.
        let is_old = survey.groups.ids().any(|group| survey.groups.levels().of(group) < Level::NEWEST);
        raise(&survey, is_old && !survey.reporter.directory.is_new).await;
        while layout.changed().await.is_ok() {
            raise(&survey, false).await;
        }
    };
    tokio::select! {
        () = shutdown.draining() => {}
        () = follow => {}
    }
}

async fn raise(survey: &Survey, mut is_upgrade: bool) {
    let is_complete = || {
        let levels = survey.groups.levels();
        let layout = listed::layout(&survey.groups);
        let shards = layout.iter().flat_map(|layout| layout.shards_in_use()).map(|shard| shard.group);
        let mut groups = survey.groups.ids().chain(shards);
        survey.reporter.directory.level() >= Level::NEWEST && groups.all(|group| levels.of(group) >= Level::NEWEST)
    };
    if is_complete() {
        return;
    }
    let mut pause = PAUSE_MIN;
    while !is_complete() {
        match step(survey, &mut is_upgrade).await {
            Ok(true) => {
                pause = PAUSE_MIN;
                continue;
            }
            Ok(false) => pause = (pause * 2).min(PAUSE_MAX),
            Err(error) => {
                tracing::debug!(error = format!("{error:#}"), "group levels not raised yet, retrying");
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
        if !is_complete() {
            tokio::time::sleep(pause).await;
        }
    }
    survey.groups.learn_levels(&Levels::default());
    if is_upgrade {
        tracing::info!(level = %Level::NEWEST, "upgrade complete: all groups have the newest level; a downgrade is no longer possible");
    } else {
        tracing::info!(level = %Level::NEWEST, "all groups have the newest level");
    }
}

/// Takes the next step; false if there was none. Sets `is_upgrade` when it finds a node of an older release.
async fn step(survey: &Survey, is_upgrade: &mut bool) -> anyhow::Result<bool> {
    let agreement = agreement(survey).await?;
    *is_upgrade |= agreement.has_older_node;
    survey.groups.learn_levels(&agreement.levels);
    // The groups' level counts too: this store may have joined a cluster after it was raised.
    let needed = agreement.common.max(agreement.levels.highest());
    if survey.reporter.directory.close_below(needed)? {
        if !survey.reporter.directory.is_new {
            tracing::info!(level = %needed, "data directory upgraded: older releases cannot open it any more");
        }
        return Ok(true);
    }
    if agreement.prepared < agreement.common {
        return Ok(false);
    }
    Ok(survey.groups.raise_levels(agreement.common).await? > 0)
}

async fn agreement(survey: &Survey) -> anyhow::Result<Agreement> {
    if survey.member.is_none() {
        survey.groups.ready().await;
        let level = Level::NEWEST;
        return Ok(Agreement { common: level, prepared: level, has_older_node: false, levels: Levels::default() });
    }
    let reports = survey.reports().await;
    let TypedQuery { query, unpack } = queries::nodes();
    let (answer, _) = survey.groups.query(GroupId::DIRECTORY, Query::Directory(query), Freshness::Now).await?;
    Ok(Agreement::of(&unpack(answer)?, &reports))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use securanet_gateway::model::{
        ReplicaId, UnixMillis,
        nodes::NodeFacts,
        report::{NodeReport, StoreLevels},
    };

    use super::*;

    fn node(name: &str, store: bool, state: NodeState) -> Node {
        let name = name.parse().expect("a name");
        let site = "main".parse().expect("a name");
        let facts = NodeFacts { name, site, store, gateway: true, address: None };
        Node { facts, state, replica: store.then(|| ReplicaId::new(1)), joined: UnixMillis::new(0) }
    }

    fn report(newest: Level, prepared: Level, watchers: &[(&str, Level)]) -> Option<NodeReport> {
        let watcher_levels: BTreeMap<_, _> =
            watchers.iter().map(|(node, level)| (node.parse().expect("a name"), *level)).collect();
        let levels = StoreLevels { newest, prepared, groups: vec![Level::FIRST; 2] };
        let watchers = Some(watcher_levels.keys().cloned().collect());
        Some(NodeReport { watchers, watcher_levels, levels, ..NodeReport::default() })
    }

    /// The common and the prepared level of stores a and b and gateway g, and the nodes to upgrade.
    fn agree(a: Option<NodeReport>, b: Option<NodeReport>) -> (u32, u32, String) {
        use NodeState::{Active, Draining, Removed};
        let nodes = [
            node("a", true, Active),
            node("b", true, Draining),
            node("g", false, Active),
            node("gone", true, Removed),
            node("old", false, Removed),
        ];
        let reports = [("a".to_owned(), a), ("b".to_owned(), b)].into();
        let agreement = Agreement::of(&nodes, &reports);
        (agreement.common.get(), agreement.prepared.get(), agreement.levels.outdated().join(", "))
    }

    #[test]
    fn level_is_common_when_all_stores_and_gateways_support_it() {
        let one = Level::FIRST;
        let new = Level::NEWEST;
        let newest = Level::NEWEST.get();
        let all = report(new, one, &[("g", new)]);
        assert_eq!(agree(all.clone(), all.clone()), (newest, 1, String::new()));
        assert_eq!(agree(report(new, new, &[("g", new)]), report(new, new, &[])), (newest, newest, String::new()));
        assert_eq!(agree(all.clone(), report(one, one, &[])), (1, 1, "b".to_owned()));
        assert_eq!(agree(all.clone(), report(Level::SECOND, one, &[])), (2, 1, "b".to_owned()));
        assert_eq!(agree(all.clone(), Some(NodeReport::default())), (1, 1, "b".to_owned()));
        assert_eq!(agree(all.clone(), None), (1, 1, "b (does not respond)".to_owned()));
        assert_eq!(agree(report(new, new, &[]), report(new, new, &[])), (1, newest, "g (does not respond)".to_owned()));
        assert_eq!(agree(all, report(new, one, &[("g", one)])), (1, 1, "g".to_owned()), "its older process counts");
    }

    #[test]
    fn nodes_to_upgrade_are_a_problem_only_while_a_group_is_lower() {
        let nodes = [node("a", true, NodeState::Active)];
        let remedy = |groups: Vec<Level>| {
            let levels = StoreLevels { newest: Level::FIRST, prepared: Level::FIRST, groups };
            let reports = [("a".to_owned(), Some(NodeReport { levels, ..NodeReport::default() }))].into();
            Agreement::of(&nodes, &reports).remedy((0..2).map(GroupId::new))
        };
        let problem = remedy(vec![Level::NEWEST, Level::FIRST]).expect("one group is lower");
        assert!(
            problem.contains(&format!("below level {}", Level::NEWEST)) && problem.ends_with("upgrade a"),
            "{problem}"
        );
        assert_eq!(remedy(vec![Level::NEWEST; 2]), None);
    }
}
