//! Counts the gateways that run, from the reports of the stores.
//!
//! The node list alone cannot tell that all are gone: a short-lived gateway deletes its entry when it stops.

use std::collections::{BTreeMap, BTreeSet};

use securanet_gateway::model::nodes::{Node, NodeState};

use super::Reported;

/// The gateways that run, or may run as far as the stores know.
#[derive(Default)]
pub(crate) struct Gateways {
    /// Their number at each site that has a node.
    pub(crate) by_site: BTreeMap<String, u32>,
    /// Their number in the cluster; none if there is no node list or no store responds.
    pub(crate) total: Option<u32>,
}

impl Gateways {
    pub(super) fn of(reported: &Reported<'_>, nodes: &[Node]) -> Self {
        if nodes.is_empty() || reported.reports.values().all(Option::is_none) {
            return Self::default();
        }
        let mut by_site: BTreeMap<String, u32> = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.state != NodeState::Removed) {
            let responds = if node.facts.store {
                reported.answers_anyone(node.facts.name.as_str())
            } else {
                reported.watches(&node.facts.name) != Some(false)
            };
            *by_site.entry(node.facts.site.to_string()).or_default() += u32::from(node.facts.gateway && responds);
        }
        // The node list of a replica that lags, or of a gateway without a majority, lacks gateways that are connected.
        let watchers = reported.reports.values().flatten().flat_map(|report| report.watchers.iter().flatten());
        let mut unlisted: BTreeSet<&str> = watchers.map(|name| name.as_str()).chain(reported.own).collect();
        unlisted.retain(|name| !reported.reports.contains_key(*name));
        for node in nodes {
            unlisted.remove(node.facts.name.as_str());
        }
        let total = by_site.values().copied().chain(unlisted.iter().map(|_| 1)).sum();
        Self { by_site, total: Some(total) }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let text = "no gateway is connected to the stores: no mail is received, read or sent; start a gateway";
        (self.total == Some(0)).then(|| text.to_owned())
    }
}

impl Reported<'_> {
    /// Whether a store has sent its report, or responds to a leader.
    fn answers_anyone(&self, node: &str) -> bool {
        let mut members = self.groups.values().filter(|best| best.group.leads).flat_map(|best| &best.group.members);
        self.report(node).is_some() || members.any(|member| member.node == node && member.is_heard())
    }
}
