//! What the measured links mean for the votes and the leader of a group.

use std::collections::BTreeSet;

use super::View;
use crate::LinkStatus;

/// Whether the rate towards a store is known.
pub(super) fn is_measured(links: &[LinkStatus], node: &str) -> bool {
    links.iter().any(|link| link.node == node && link.bytes_per_second.is_some())
}

/// Lets a learner count as behind until the rate of its link is known, so that it is not promoted before.
pub(super) fn wait_for_rates(view: &mut View, links: &[LinkStatus]) {
    let learners = view.members.iter_mut().filter(|member| !member.voter && member.replica != view.leader);
    learners.filter(|member| !is_measured(links, &member.node)).for_each(|member| member.lag = None);
}

/// The stores of the leader's site, if it is this site that is behind a narrow link: the leader reaches the majority of
/// the voters only over such links, and no other site faster. `narrow` are the stores that it reaches that way.
pub(super) fn narrow_own_site(view: &View, narrow: &BTreeSet<String>) -> Option<BTreeSet<String>> {
    let voters = || view.members.iter().filter(|member| member.voter);
    if voters().filter(|member| narrow.contains(&member.node)).count() * 2 <= voters().count() {
        return None;
    }
    let leader = view.members.iter().find(|member| member.replica == view.leader)?;
    let site = &view.stores.iter().find(|store| store.node == leader.node)?.site;
    let near = view.stores.iter().filter(|store| store.site == *site && !narrow.contains(&store.node));
    let near: BTreeSet<String> = near.map(|store| store.node.clone()).collect();
    let mut far = view.members.iter().filter(|member| member.is_alive() && !near.contains(&member.node));
    far.all(|member| narrow.contains(&member.node)).then_some(near)
}
