//! Chooses the shard for each moving account: the smallest open one, counting the accounts that are already assigned.

use std::{collections::BTreeMap, time::Duration};

use securanet_gateway::model::{
    Freshness, GroupId,
    placement::{Layout, PlacementName, ShardState},
    queries,
};
use tokio::time::{Instant, timeout_at};

use super::concurrently;
use crate::Api;

/// Added to the size of each account, so that empty ones are spread by number.
const ACCOUNT_WEIGHT_BYTES: u64 = 1 << 20;
/// A shard that takes longer to report its size gets no account.
const PATIENCE: Duration = Duration::from_secs(10);

/// The weights of the open shards that respond, by number.
pub(super) struct Targets(pub(super) BTreeMap<u32, u64>);

impl Targets {
    /// Requests the sizes of a placement's open shards, unless that was done for an earlier page.
    pub(super) async fn measure(&mut self, api: &Api, layout: &Layout, placement: &PlacementName) {
        let groups = open(layout, placement);
        if groups.iter().any(|group| self.0.contains_key(&group.get())) {
            return;
        }
        let deadline = Instant::now() + PATIENCE;
        let mut reads = Vec::new();
        for group in &groups {
            reads.push(timeout_at(deadline, api.client.read_group(*group, queries::totals(), Freshness::Now)));
        }
        let answers = concurrently(reads).await;
        for (group, totals) in groups.into_iter().zip(answers) {
            if let Ok(Ok(totals)) = totals {
                self.0.insert(
                    group.get(),
                    totals.accounts.saturating_mul(ACCOUNT_WEIGHT_BYTES).saturating_add(totals.bytes),
                );
            }
        }
    }

    /// The shard of a placement for an account of this size that leaves `source`; the error says why there is none.
    pub(super) fn assign(
        &mut self,
        layout: &Layout,
        placement: &PlacementName,
        source: GroupId,
        size_bytes: u64,
    ) -> Result<GroupId, String> {
        let mut groups = open(layout, placement);
        let has_source = groups.contains(&source);
        groups.retain(|group| *group != source);
        let weighed = groups.iter().filter_map(|group| Some((*self.0.get(&group.get())?, *group)));
        let Some((weight, group)) = weighed.min() else {
            let lack = match (groups.is_empty(), has_source) {
                (true, true) => "no other open shard",
                (true, false) => "no open shard",
                (false, _) => "no open shard that responds",
            };
            return Err(format!("placement {placement} has {lack}; see `securanet shard list`"));
        };
        self.0.insert(group.get(), weight.saturating_add(size_bytes).saturating_add(ACCOUNT_WEIGHT_BYTES));
        Ok(group)
    }
}

fn open(layout: &Layout, placement: &PlacementName) -> Vec<GroupId> {
    layout.shards_of(placement).filter(|shard| shard.state == ShardState::Open).map(|shard| shard.group).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_go_to_the_smallest_open_shard_that_responds() {
        let mut layout = Layout::initial(5);
        layout.shards[3].state = ShardState::Full;
        let mut targets = Targets(BTreeMap::from([(1, 0), (2, 1 << 30), (3, 0), (4, 0)]));
        let name = PlacementName::default();
        let sizes = [1 << 29, 1 << 30, 0, 0];
        let chosen = sizes.map(|size| targets.assign(&layout, &name, GroupId::new(1), size).unwrap().get());
        assert_eq!(chosen, [3, 3, 2, 2]);
        let alone = targets.assign(&Layout::initial(1), &name, GroupId::new(1), 0);
        assert!(alone.unwrap_err().contains("no other open shard"));
        let new = targets.assign(&layout, &"europe".parse().unwrap(), GroupId::new(1), 0);
        assert!(new.unwrap_err().contains("has no open shard;"));
    }
}
