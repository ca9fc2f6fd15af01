//! Tells account moves about the disks, the replicas and the backup of their targets.
//!
//! The stores are asked only while a move needs to know. Until they have responded, the move waits.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwapOption;
use securanet_admin::{BackupStatus, Backups};
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{
        GroupId, UnixMillis,
        nodes::NodeState,
        placement::{FILL_PERCENT_MAX, Inventory, Layout},
    },
};
use securanet_raft::MoveConditions;
use tokio::{sync::Notify, time::sleep};

use super::{inventory, listed};
use crate::{
    backup::{shards, survey::BackupSurvey},
    status::survey::Survey,
};

/// The stores are asked at most this often.
const PAUSE: Duration = Duration::from_secs(2);
/// Older reports count as unknown.
const AGE_MAX: Duration = Duration::from_secs(120);

/// Supplies the moves of this store until the node drains.
pub(crate) async fn supply_until(survey: Survey, backups: Arc<BackupSurvey>, shutdown: Shutdown) {
    let conditions = Arc::new(Conditions::default());
    survey.groups.set_move_conditions(conditions.clone());
    let supply = async {
        loop {
            conditions.wanted.notified().await;
            conditions.known.store(Some(Arc::new(Known::gather(&survey, &backups).await)));
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = shutdown.draining() => {}
        () = supply => {}
    }
}

#[derive(Default)]
struct Conditions {
    known: ArcSwapOption<Known>,
    wanted: Notify,
}

impl Conditions {
    fn holds(&self, condition: impl FnOnce(&Known) -> bool) -> bool {
        self.wanted.notify_one();
        self.known.load_full().is_some_and(|known| known.at.elapsed() < AGE_MAX && condition(&known))
    }
}

impl MoveConditions for Conditions {
    fn has_room(&self, target: GroupId, bytes: u64) -> bool {
        // A failed store must not stop all moves: the shard commits without it.
        self.holds(|known| {
            let stores = known.stores_of(target);
            let mut reported = stores.iter().flatten();
            reported.clone().count() * 2 > stores.len() && reported.all(|inventory| has_room(inventory, bytes))
        })
    }

    fn is_replicated(&self, target: GroupId, index: u64) -> bool {
        let has_entry = |inventory: &Inventory| {
            let mut replicas = inventory.replicas.iter();
            replicas.any(|replica| replica.group == target && replica.is_complete && replica.applied >= Some(index))
        };
        self.holds(|known| {
            let stores = known.stores_of(target);
            !stores.is_empty() && stores.into_iter().all(|inventory| inventory.is_some_and(has_entry))
        })
    }

    fn is_backed_up(&self, target: GroupId, _index: u64, committed: UnixMillis) -> bool {
        self.holds(|known| shards::is_backed_up(&known.backup, target, committed))
    }
}

/// The reports of one moment.
struct Known {
    at: Instant,
    layout: Option<Arc<Layout>>,
    /// All stores; none for one that does not respond.
    stores: BTreeMap<String, Option<Inventory>>,
    backup: BackupStatus,
}

impl Known {
    async fn gather(survey: &Survey, backups: &BackupSurvey) -> Self {
        let mut nodes = survey.nodes().await;
        nodes.retain(|node| node.facts.store && node.state != NodeState::Removed);
        let names: Vec<String> = match survey.member {
            Some(_) => nodes.iter().map(|node| node.facts.name.to_string()).collect(),
            None => vec![survey.node.clone()],
        };
        let (reports, backup) = tokio::join!(inventory::of_stores(survey, names), backups.status());
        let stores = reports.into_iter().map(|(node, report)| (node, report.ok().map(|report| report.inventory)));
        Self { at: Instant::now(), layout: listed::layout(&survey.groups), stores: stores.collect(), backup }
    }

    /// The inventories of the stores of a shard; none for one that has not responded.
    fn stores_of(&self, shard: GroupId) -> Vec<Option<&Inventory>> {
        let Some(shard) = self.layout.as_deref().and_then(|layout| layout.shard(shard)) else { return Vec::new() };
        let names: Vec<&str> = match shard.stores() {
            Some(stores) => stores.into_iter().map(|store| store.as_str()).collect(),
            None => self.stores.keys().map(String::as_str).collect(),
        };
        names.into_iter().map(|name| self.stores.get(name).and_then(Option::as_ref)).collect()
    }
}

/// Whether a store stays within the limit of both its capacity and its disk with this many more bytes.
fn has_room(inventory: &Inventory, bytes: u64) -> bool {
    let fits = |used: u64, of: u64| {
        (u128::from(used) + u128::from(bytes)) * 100 <= u128::from(of) * u128::from(FILL_PERCENT_MAX)
    };
    fits(inventory.used_bytes, inventory.capacity_bytes)
        && fits(inventory.disk_bytes.saturating_sub(inventory.disk_free_bytes), inventory.disk_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_has_room_if_most_of_its_stores_respond_and_these_stay_below_the_limit() {
        let store = |used_bytes, disk_free_bytes| {
            Some(Inventory {
                capacity_bytes: 100,
                used_bytes,
                disk_bytes: 1000,
                disk_free_bytes,
                ..Inventory::default()
            })
        };
        let conditions = Conditions::default();
        assert!(!conditions.has_room(GroupId::new(1), 10), "nothing is known yet");
        for (second, third, expected) in [
            (store(80, 110), store(0, 1000), true),
            (store(81, 500), store(0, 1000), false),
            (store(0, 109), None, false),
            (store(0, 1000), None, true),
            (None, None, false),
        ] {
            let stores = ["a", "b", "c"].map(str::to_owned).into_iter().zip([store(0, 1000), second, third]).collect();
            let layout = Some(Arc::new(Layout::initial(1)));
            let known = Known { at: Instant::now(), layout, stores, backup: BackupStatus::default() };
            conditions.known.store(Some(Arc::new(known)));
            assert_eq!(conditions.has_room(GroupId::new(1), 10), expected);
        }
    }
}
