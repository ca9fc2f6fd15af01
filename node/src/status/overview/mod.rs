//! State of the cluster for operators: nodes, groups, problems, and which losses the cluster survives.
//!
//! It is computed from the reports of all stores ([`crate::status::report`]), without any I/O. For a group, the leader's report takes
//! precedence, because only the leader knows which members respond and how far they lag. Gateways send no reports: a gateway
//! counts as alive while it has a watch stream at any store.

mod gateways;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use securanet_admin::{ClusterNode, OutboundStatus, ReplicaStatus, ShardStatus, Survives};
use securanet_gateway::model::{
    GroupId, NodeName, ReplicaId, UnixMillis,
    level::Levels,
    lifecycle::{Lifecycle, STOP_PERMIT_MILLIS},
    limits::COMMIT_TIMEOUT_MILLIS,
    nodes::{Node, NodeState},
    outbound::OutboundDepth,
    placement::{Layout, ShardState},
    report::{GroupReport, MemberReport, NodeReport},
};
use securanet_raft::{describe_clock_offset, is_wrong_clock, placement::NEAR_ENTRIES};

pub(crate) use self::gateways::Gateways;
use super::{
    report::{due_seconds, seconds_since},
    survival::{Survival, Voters, survival},
};
use crate::cluster::{
    levels::{Agreement, levels_of},
    reports::Reports,
};

/// Outbound mail that is due is normally attempted within seconds. After this time no node delivers the group's mail.
const DUE_SECONDS_MAX: u64 = 300;
/// Accepted mail is normally stored in all local mailboxes within seconds.
const PENDING_SECONDS_MAX: u64 = 300;
/// The end of each problem with a clock. `securanet preflight` looks for it, also in the status of older releases.
pub(crate) const SET_THE_CLOCK: &str = "set the clock";

/// The nodes and groups, and what the cluster survives.
pub(crate) struct Overview {
    pub(crate) nodes: Vec<ClusterNode>,
    pub(crate) survives: Survives,
    pub(crate) groups: Vec<ShardStatus>,
    /// Shards that no responding store has. They are not among `groups`.
    pub(crate) unreported: Vec<u32>,
    pub(crate) gateways: Gateways,
    /// Problems that an operator must know of, worst first.
    pub(crate) problems: Vec<String>,
}

impl Overview {
    /// The overview of a cluster in which each store has each group.
    #[cfg(test)]
    pub(crate) fn of(own: Option<&str>, reports: &Reports, nodes: &[Node], lifecycle: &Lifecycle) -> Self {
        Self::with_layout(own, reports, nodes, lifecycle, None)
    }

    /// Combines the stores' reports and the nodes of the directory group; `own` is the node that creates the overview.
    pub(crate) fn with_layout(
        own: Option<&str>,
        reports: &Reports,
        nodes: &[Node],
        lifecycle: &Lifecycle,
        layout: Option<&Layout>,
    ) -> Self {
        let reported = Reported::new(own, reports);
        let sites = nodes.iter().map(|node| (node.facts.name.to_string(), node.facts.site.to_string())).collect();
        let placed = layout.into_iter().flat_map(Layout::shards_in_use).filter(|shard| shard.replicas.is_some());
        let unreported = placed.filter(|shard| !reported.groups.contains_key(&shard.group));
        let unreported: Vec<u32> = unreported.map(|shard| shard.group.get()).collect();
        let mut voters: Vec<Voters> = reported.groups.values().map(|group| reported.voters(group)).collect();
        // A shard that is being created has no mail to lose.
        voters.retain(|voters| {
            let shard = layout.and_then(|layout| layout.shard(GroupId::new(voters.group)));
            shard.is_none_or(|shard| shard.state != ShardState::Creating)
        });
        voters.extend(unreported.iter().map(|&group| Voters {
            group,
            nodes: BTreeSet::new(),
            healthy: BTreeSet::new(),
        }));
        voters.sort_by_key(|voters| voters.group);
        let lost = (!unreported.is_empty()).then(|| {
            format!("no store of shards {} responds: their mail is unavailable, and not counted", numbers(&unreported))
        });
        let groups = reported.groups.values().map(|group| reported.shard(group)).collect();
        let gateways = Gateways::of(&reported, nodes);
        Self {
            problems: gateways.problem().into_iter().chain(lost).chain(reported.problems(nodes, lifecycle)).collect(),
            gateways,
            nodes: nodes.iter().map(|node| reported.line(node)).collect(),
            survives: survives(survival(&voters, &sites)),
            groups,
            unreported,
        }
    }
}

/// The groups in which a replica has a vote, as reported by their leaders; an error if a group has no leader.
pub(crate) fn votes_of(reports: &Reports, replica: ReplicaId) -> Result<Vec<u32>, String> {
    let reported = Reported::new(None, reports);
    if reported.groups.is_empty() {
        return Err("no store responds".to_owned());
    }
    if let Some(best) = reported.groups.values().find(|best| !best.group.is_led()) {
        return Err(format!("group {} has no leader", best.group.group));
    }
    let votes =
        |best: &&BestReport<'_>| best.group.members.iter().any(|member| member.replica == replica && member.voter);
    Ok(reported.groups.values().filter(votes).map(|best| best.group.group.get()).collect())
}

/// The reports, with the most reliable one of each group.
struct Reported<'r> {
    own: Option<&'r str>,
    reports: &'r Reports,
    /// By group: the leader's report before others, and this node's report before those of other nodes.
    groups: BTreeMap<GroupId, BestReport<'r>>,
    levels: Levels,
}

/// The most reliable report of a group, and the node that sent it.
#[derive(Clone, Copy)]
struct BestReport<'r> {
    node: &'r str,
    group: &'r GroupReport,
}

impl<'r> Reported<'r> {
    fn new(own: Option<&'r str>, reports: &'r Reports) -> Self {
        let mut groups: BTreeMap<GroupId, BestReport<'r>> = BTreeMap::new();
        for (node, report) in reports {
            for group in report.iter().flat_map(|report| &report.groups) {
                let rank = |report: &BestReport<'_>| {
                    let group = report.group;
                    (group.is_led(), group.leads, group.term, Some(report.node) == own)
                };
                let report = BestReport { node, group };
                let best = groups.entry(group.group).or_insert(report);
                if rank(best) < rank(&report) {
                    *best = report;
                }
            }
        }
        Self { own, reports, groups, levels: levels_of(reports) }
    }

    fn report(&self, node: &str) -> Option<&'r NodeReport> {
        self.reports.get(node)?.as_ref()
    }

    /// A node's report of its replica of a group.
    fn replica(&self, node: &str, group: GroupId) -> Option<&'r GroupReport> {
        self.report(node)?.groups.iter().find(|report| report.group == group)
    }

    /// Whether a store responds, to this node's request and to the leaders of its groups.
    fn answers(&self, node: &str) -> Option<bool> {
        let answered = self.reports.get(node)?.is_some();
        let mut leaders = self.groups.values().filter(|best| best.group.leads);
        // One leader without a response is enough: the others may be new and not have waited for one yet.
        let is_silent = leaders.any(|best| {
            let mut unheard = best.group.members.iter().filter(|member| member.node == node && !member.is_heard());
            unheard.any(|member| !self.is_new_replica(best.group.group, member))
        });
        Some(answered && !is_silent)
    }

    /// Whether a replica of a shard has received nothing yet. Its silence counts from its leader's election, and so says
    /// nothing about its store.
    fn is_new_replica(&self, group: GroupId, member: &MemberReport) -> bool {
        let is_empty = self.replica(&member.node, group).is_none_or(|own| own.applied.is_none());
        group != GroupId::DIRECTORY && !member.voter && is_empty
    }

    /// Whether a gateway-only node has a watch stream at any store. Unknown while a responding store does not report its
    /// watchers.
    fn watches(&self, gateway: &NodeName) -> Option<bool> {
        if self.own == Some(gateway.as_str()) {
            return Some(true);
        }
        let said = self.reports.values().flatten().map(|report| report.watchers.as_ref());
        let said: Vec<_> = said.collect::<Option<_>>()?;
        (!said.is_empty()).then(|| said.iter().any(|watchers| watchers.contains(gateway)))
    }

    /// The voters of a group, and those of them that are healthy: none if it has no leader.
    fn voters(&self, best: &BestReport<'_>) -> Voters {
        let group = best.group;
        let voting = || group.members.iter().filter(|member| member.voter);
        let healthy = voting().filter(|member| {
            let lacks = self.replica(&member.node, group.group).is_none_or(|replica| replica.is_missing_blobs);
            let lags = member.lag.is_none_or(|lag| lag > NEAR_ENTRIES);
            group.is_led() && !lacks && !lags && self.answers(&member.node) == Some(true)
        });
        let names = |members: &mut dyn Iterator<Item = &MemberReport>| -> BTreeSet<String> {
            members.map(|member| member.node.clone()).collect()
        };
        Voters { group: group.group.get(), nodes: names(&mut voting()), healthy: names(&mut healthy.into_iter()) }
    }

    fn line(&self, node: &Node) -> ClusterNode {
        let name = node.facts.name.to_string();
        let roles = match (node.facts.store, node.facts.gateway) {
            (true, true) => "store and gateway",
            (true, false) => "store",
            _ => "gateway",
        };
        let state = match node.state {
            NodeState::Active => "active",
            NodeState::Draining => "draining",
            NodeState::Removed => "removed",
        };
        let report = self.report(&name);
        let leads = self.groups.values().filter(|best| best.group.is_led() && best.node == name);
        ClusterNode {
            site: node.facts.site.to_string(),
            roles: roles.to_owned(),
            state: state.to_owned(),
            answers: match (node.facts.store, node.state) {
                (true, _) => self.answers(&name),
                (false, NodeState::Removed) => None,
                (false, _) => self.watches(&node.facts.name),
            },
            leads: leads.map(|best| best.group.group.get()).collect(),
            votes: self.votes(&name),
            disk_free_bytes: report.map(|report| report.disk_free_bytes),
            disk_reserve_bytes: report.map(|report| report.disk_reserve_bytes),
            blobs_awaited: report.map(|report| report.blobs_awaited),
            blobs_awaited_bytes: report.map(|report| report.blobs_awaited_bytes),
            name,
        }
    }

    /// Number of groups in which a node votes.
    fn votes(&self, node: &str) -> u64 {
        let votes =
            |best: &&BestReport<'_>| best.group.members.iter().any(|member| member.node == node && member.voter);
        self.groups.values().filter(votes).count() as u64
    }

    fn shard(&self, best: &BestReport<'_>) -> ShardStatus {
        let group = best.group;
        let names = |voter: bool| {
            let members = group.members.iter().filter(move |member| member.voter == voter);
            members.map(|member| member.node.clone()).collect::<Vec<_>>()
        };
        let leader = group.is_led().then_some(best.node);
        let lacks =
            |member: &&MemberReport| self.replica(&member.node, group.group).is_some_and(|own| own.is_missing_blobs);
        let replica = |member: &MemberReport| ReplicaStatus {
            node: member.node.clone(),
            votes: member.voter,
            lag_entries: member.lag,
            silent_millis: member.silent_millis,
            hollow: self.replica(&member.node, group.group).map(|own| own.is_missing_blobs),
            blobs_lacking: self.replica(&member.node, group.group).map(|own| own.missing_blobs),
        };
        ShardStatus {
            group: group.group.get(),
            level: self.levels.of(group.group).get(),
            leads: group.is_led() && Some(best.node) == self.own,
            leader: leader.map(str::to_owned),
            voters: names(true),
            learners: names(false),
            lag_entries: group.members.iter().filter(|member| member.voter).filter_map(|member| member.lag).max(),
            hollow: group.members.iter().filter(lacks).map(|member| member.node.clone()).collect(),
            replicas: group.members.iter().map(replica).collect(),
            term: group.term,
            last_log_index: group.last.map_or(0, |last| last.index),
            applied_index: group.applied.unwrap_or(0),
            accounts: group.totals.accounts,
            messages: group.totals.messages,
            bytes: group.totals.bytes,
            pending: group.pending,
            pending_since_unix_millis: group.pending_since.map(UnixMillis::get),
            held: group.held,
            repeats_suppressed: group.totals.repeats_suppressed,
            outbound: outbound(&group.outbound),
        }
    }

    /// Problems: nodes that do not respond, stores first. Short-lived gateways are expected to disappear.
    fn silent(&self, nodes: &[Node], lifecycle: &Lifecycle) -> Vec<String> {
        let at = |name: &str| {
            let node = nodes.iter().find(|node| node.facts.name.as_str() == name);
            node.map(|node| format!(" at site {}", node.facts.site)).unwrap_or_default()
        };
        let stores = self.reports.keys().filter(|name| self.answers(name) == Some(false));
        let stores =
            stores.map(|name| format!("node {name}{} does not respond{}", at(name), not_drained(name, lifecycle)));
        let gateways = nodes.iter().filter(|node| !node.facts.store && node.state == NodeState::Active);
        let gateways = gateways.filter(|node| !lifecycle.short_lived.contains(&node.facts.name));
        let gateways = gateways.map(|node| &node.facts.name).filter(|name| self.watches(name) == Some(false));
        let gateways = gateways
            .map(|name| format!("node {name}{} does not respond: a gateway, which stores no mail", at(name.as_str())));
        stores.chain(gateways).collect()
    }

    fn problems(&self, nodes: &[Node], lifecycle: &Lifecycle) -> Vec<String> {
        let mut problems = self.silent(nodes, lifecycle);
        problems.extend(self.groups.values().filter_map(group_problem));
        for (name, report) in self.reports.iter().filter_map(|(name, report)| Some((name, report.as_ref()?))) {
            let elsewhere = Some(name.as_str()) != self.own;
            if elsewhere && report.disk_free_bytes < report.disk_reserve_bytes {
                problems.push(format!("node {name}: free disk space is below the reserve: it accepts no mail"));
            }
            problems.extend(report.groups.iter().flat_map(|group| replica_problems(name, group)));
        }
        problems.extend(Agreement::of(nodes, self.reports).remedy(self.groups.keys().copied()));
        problems.extend(self.wrong_clocks());
        problems.extend(self.groups.values().flat_map(|best| lags(best.group)));
        let draining = nodes.iter().filter(|node| node.state == NodeState::Draining);
        let draining = draining.map(|node| (&node.facts.name, self.votes(node.facts.name.as_str())));
        let draining = draining.filter(|(_, votes)| *votes > 0);
        problems
            .extend(draining.map(|(name, votes)| format!("node {name} is draining and still votes in {votes} groups")));
        let held: u64 = self.groups.values().map(|best| best.group.held).sum();
        problems.extend(
            (held > 0).then(|| {
                format!("{held} recipients are held: their mail could not be stored; see `securanet held list`")
            }),
        );
        problems
    }

    /// Problems: nodes whose clocks differ from those of most other nodes, as measured by the leaders.
    fn wrong_clocks(&self) -> impl Iterator<Item = String> {
        let mut wrong: BTreeMap<&str, i64> = BTreeMap::new();
        let led = self.groups.values().filter(|best| best.group.leads);
        for member in led.flat_map(|best| &best.group.members) {
            let off = member.clock_off_millis.filter(|off| is_wrong_clock(*off));
            wrong.extend(off.map(|off| (member.node.as_str(), off)));
        }
        wrong.into_iter().map(|(node, off)| {
            format!("node {node}: its clock is {}: it cannot lead a group; {SET_THE_CLOCK}", describe_clock_offset(off))
        })
    }
}

/// What is known of a store that took the permit to stop and is not back; empty for other stores. Its removal cannot be
/// undone, so that is not suggested while a restart may be in progress.
fn not_drained(name: &str, lifecycle: &Lifecycle) -> String {
    let stopped = lifecycle.stopped.iter().find(|(store, _)| store.as_str() == name);
    stopped.map_or_else(String::new, |(_, since)| {
        let seconds = seconds_since(*since);
        if seconds < STOP_PERMIT_MILLIS / 1000 {
            return format!(": it stopped {seconds} s ago without a drain and is probably restarting");
        }
        format!(
            ": it stopped {} min ago without a drain; start it, or if it is gone for good, run `securanet node remove {name} --force`",
            seconds / 60
        )
    })
}

/// Problem of a healthy group: no leader, or mail that is not delivered.
fn group_problem(report: &BestReport<'_>) -> Option<String> {
    let group = report.group;
    let id = group.group;
    if !group.is_led() {
        return Some(format!("group {id} has no leader: it accepts no changes"));
    }
    let due = due_seconds(&group.outbound).filter(|due| *due > DUE_SECONDS_MAX);
    let due = due.map(|due| {
        format!("group {id}: outbound mail has been due for {due} s and no node delivers it: is a gateway with delivery running?")
    });
    let waits = group.pending_since.map(seconds_since).filter(|waits| *waits > PENDING_SECONDS_MAX);
    let waits = waits.map(|waits| {
        format!("group {id}: accepted mail has waited for {waits} s for mailboxes in other groups: do all groups have a leader?")
    });
    due.or(waits)
}

/// Problems of a replica: the worst one, and a wrong clock in any case.
fn replica_problems(node: &str, group: &GroupReport) -> impl Iterator<Item = String> {
    let id = group.group;
    let problem = if let Some(why) = &group.stopped {
        Some(format!("group {id} has stopped on node {node}: {why}"))
    } else if group.is_missing_blobs {
        // They are counted some time after the snapshot is installed.
        let blobs = if group.missing_blobs == 0 { "some".to_owned() } else { group.missing_blobs.to_string() };
        Some(format!("group {id} is missing {blobs} message parts on node {node}: fetching them from other nodes"))
    } else if !group.replayed && group.leader.is_some() {
        Some(format!("group {id} is still replaying its log on node {node}"))
    } else {
        None
    };
    let behind = (group.clock_ahead_millis >= COMMIT_TIMEOUT_MILLIS).then(|| {
        let behind = group.clock_ahead_millis / 1000;
        format!("group {id} accepts no changes from node {node}: its clock is {behind} s behind; {SET_THE_CLOCK}")
    });
    problem.into_iter().chain(behind)
}

/// Problems: voters that lag too far to take over.
fn lags(group: &GroupReport) -> impl Iterator<Item = String> {
    let lagging = group.members.iter().filter(|member| member.voter);
    let lagging = lagging.filter_map(|member| Some((member, member.lag.filter(|lag| *lag > NEAR_ENTRIES)?)));
    lagging.map(|(member, lag)| format!("group {}: node {} is {lag} entries behind", group.group, member.node))
}

fn outbound(depth: &OutboundDepth) -> OutboundStatus {
    OutboundStatus {
        items: depth.items,
        waiting: depth.waiting,
        taken: depth.taken,
        held: depth.held,
        delivered: depth.delivered,
        failed: depth.failed,
        uncertain: depth.uncertain,
        oldest_unix_millis: depth.oldest.map(UnixMillis::get),
        oldest_due_seconds: due_seconds(depth),
    }
}

fn survives(found: Survival) -> Survives {
    let all_run = found.stopped.is_empty();
    let any = (all_run && found.nodes.is_empty(), all_run && found.sites.is_empty());
    let losses = |what: &str, lost: BTreeMap<String, Vec<u32>>| {
        let what = what.to_owned();
        lost.into_iter().map(move |(name, groups)| format!("{what} {name}: groups {} would stop", numbers(&groups)))
    };
    let stopped = (!all_run).then(|| format!("any further loss: groups {} have no majority", numbers(&found.stopped)));
    let not = stopped.into_iter().chain(losses("node", found.nodes)).chain(losses("site", found.sites)).collect();
    Survives { any_node: any.0, any_site: any.1, not }
}

/// Ascending numbers as a short text with ranges: `0, 1, 4-8`.
pub(crate) fn numbers(groups: &[u32]) -> String {
    let runs = groups.chunk_by(|one, next| one + 1 == *next);
    let texts = runs.flat_map(|run| match run {
        [first, _, .., last] => vec![format!("{first}-{last}")],
        few => few.iter().map(u32::to_string).collect(),
    });
    texts.collect::<Vec<_>>().join(", ")
}
