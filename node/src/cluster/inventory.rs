//! The capacity, the replicas and the links of stores: this store's report, and requests for those of others.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use parking_lot::Mutex;
use securanet_gateway::model::{GroupId, placement::Inventory, record};
use securanet_raft::{Groups, LinkStatus, PeerClass, Peers, Stores, placement::StoreReport};
use securanet_wire::enrolment::{
    REPORT_BYTES_MAX,
    proto::{self, InventoryReply, InventoryRequest, membership_client::MembershipClient},
};
use tokio::{sync::Semaphore, time::timeout};
use tonic::Code;

use super::call::cause;
use crate::{status::survey::Survey, store::disk::DiskWatch};

/// Enough for a new connection over the longest supported link.
const PATIENCE: Duration = Duration::from_secs(3);
/// The size of the databases is measured at most this often.
const MEASURE_AGAIN: Duration = Duration::from_secs(1);
/// Reports in progress, each on a thread that may block; more are refused.
const READS_MAX: usize = 32;

/// The reports by store, or why a store gave none.
pub(crate) type Inventories = BTreeMap<String, Result<StoreReport, String>>;

/// Creates the report of this store.
pub(crate) struct LocalInventory {
    groups: Groups,
    stores: Stores,
    disk: Arc<DiskWatch>,
    capacity_bytes: Option<u64>,
    reads: Arc<Semaphore>,
    used_bytes: Mutex<Option<(Instant, u64)>>,
    /// The last count, and the groups that this store had then.
    unreferenced_blobs: Mutex<Option<(u64, BTreeSet<GroupId>)>>,
}

impl LocalInventory {
    /// Without `capacity_bytes`, the capacity is the size of the disk.
    pub(crate) fn new(
        groups: &Groups,
        stores: &Stores,
        disk: &Arc<DiskWatch>,
        capacity_bytes: Option<u64>,
    ) -> Arc<Self> {
        let (groups, stores, disk) = (groups.clone(), stores.clone(), disk.clone());
        Arc::new(Self {
            groups,
            stores,
            disk,
            capacity_bytes,
            reads: Arc::new(Semaphore::new(READS_MAX)),
            used_bytes: Mutex::default(),
            unreferenced_blobs: Mutex::default(),
        })
    }

    /// Sets the number of blobs that none of these groups refers to.
    pub(crate) fn set_unreferenced_blobs(&self, blobs: u64, groups: BTreeSet<GroupId>) {
        *self.unreferenced_blobs.lock() = Some((blobs, groups));
    }

    /// None from the deletion of a replica until its blobs are counted.
    fn unreferenced_blobs(&self) -> Option<u64> {
        let counted = self.unreferenced_blobs.lock();
        let (blobs, groups) = counted.as_ref()?;
        groups.iter().all(|group| self.groups.has(*group)).then_some(*blobs)
    }

    /// The report. Its list of replicas is always current, because the allocator acts on it.
    pub(crate) async fn report(self: &Arc<Self>) -> Result<StoreReport, String> {
        let own = self.clone();
        let inventory = read_within(&self.reads, move || own.read()).await?;
        Ok(StoreReport { inventory, links: self.groups.links() })
    }

    fn read(&self) -> Result<Inventory, String> {
        let disk_bytes = self.disk.size_bytes();
        Ok(Inventory {
            capacity_bytes: self.capacity_bytes.unwrap_or(disk_bytes),
            used_bytes: self.measure()?,
            disk_bytes,
            disk_free_bytes: self.disk.free_bytes(),
            replicas: self.groups.replica_reports(),
            unreferenced_blobs: self.unreferenced_blobs(),
        })
    }

    fn measure(&self) -> Result<u64, String> {
        let mut known = self.used_bytes.lock();
        if let Some((_, bytes)) = known.filter(|(measured, _)| measured.elapsed() < MEASURE_AGAIN) {
            return Ok(bytes);
        }
        let sizes = [&self.stores.log, &self.stores.state, &self.stores.blob].map(|store| store.size_on_disk_bytes());
        let bytes = sizes.into_iter().sum::<Result<u64, _>>().map_err(|error| error.to_string())?;
        *known = Some((Instant::now(), bytes));
        Ok(bytes)
    }
}

/// The permit stays with the thread, which goes on when the caller stops waiting.
async fn read_within(
    reads: &Arc<Semaphore>,
    read: impl FnOnce() -> Result<Inventory, String> + Send + 'static,
) -> Result<Inventory, String> {
    let permit = reads.clone().try_acquire_owned().map_err(|_| "it is busy with other reports: retry".to_owned())?;
    let reading = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        read()
    });
    reading.await.map_err(|error| error.to_string())?
}

/// On a store: the reports of these stores, which may include itself.
pub(crate) async fn of_stores(survey: &Survey, mut stores: Vec<String>) -> Inventories {
    let has_own = stores.contains(&survey.node);
    stores.retain(|store| *store != survey.node);
    let mut reports = match &survey.member {
        Some(member) => request(&*member.peers, stores).await,
        None => Inventories::new(),
    };
    if has_own {
        reports.insert(survey.node.clone(), survey.reporter.inventory.report().await);
    }
    reports
}

/// On any node: requests the reports of these other stores in parallel.
pub(crate) async fn request(peers: &dyn Peers, stores: Vec<String>) -> Inventories {
    let asked = stores.into_iter().map(|store| async move {
        let report = timeout(PATIENCE, request_one(peers, &store)).await;
        (store, report.unwrap_or_else(|_| Err(format!("no response within {PATIENCE:?}"))))
    });
    join_all(asked).await.into_iter().collect()
}

async fn request_one(peers: &dyn Peers, store: &str) -> Result<StoreReport, String> {
    let channel = peers.channel(store, PeerClass::Votes).ok_or("its address is unknown")?;
    let mut client = MembershipClient::new(channel).max_decoding_message_size(REPORT_BYTES_MAX);
    match client.inventory(InventoryRequest {}).await {
        Ok(reply) => from_wire(reply.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => Err("it runs an older release".to_owned()),
        Err(status) => Err(cause(&status)),
    }
}

/// The reply to a request for this report.
pub(super) fn to_wire(report: &StoreReport) -> InventoryReply {
    let link = |link: &LinkStatus| proto::LinkMeasurement {
        node: link.node.clone(),
        round_trip_micros: link.round_trip.map(|time| u64::try_from(time.as_micros()).unwrap_or(u64::MAX)),
        bytes_per_second: link.bytes_per_second,
    };
    InventoryReply { inventory: record::encode(&report.inventory), links: report.links.iter().map(link).collect() }
}

fn from_wire(reply: InventoryReply) -> Result<StoreReport, String> {
    let inventory = record::decode(&reply.inventory).map_err(|error| format!("its inventory is not valid: {error}"))?;
    let link = |link: proto::LinkMeasurement| LinkStatus {
        node: link.node,
        round_trip: link.round_trip_micros.map(Duration::from_micros),
        bytes_per_second: link.bytes_per_second,
    };
    Ok(StoreReport { inventory, links: reply.links.into_iter().map(link).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn abandoned_read_counts_for_the_limit_until_it_ends() {
        let reads = Arc::new(Semaphore::new(1));
        let (finish, finished) = std::sync::mpsc::channel::<()>();
        let slow = move || finished.recv().map(|()| Inventory::default()).map_err(|error| error.to_string());
        assert!(futures::FutureExt::now_or_never(read_within(&reads, slow)).is_none());
        assert!(read_within(&reads, || Ok(Inventory::default())).await.unwrap_err().contains("busy"));
        finish.send(()).unwrap();
        drop(reads.acquire().await.unwrap());
        assert!(read_within(&reads, || Ok(Inventory::default())).await.is_ok());
    }

    #[test]
    fn report_survives_the_wire_and_a_damaged_one_is_refused() {
        let round_trip = Some(Duration::from_millis(300));
        let links = vec![LinkStatus { node: "b".to_owned(), round_trip, bytes_per_second: None }];
        let report = StoreReport { inventory: Inventory { capacity_bytes: 7, ..Inventory::default() }, links };
        let read = from_wire(to_wire(&report)).unwrap();
        assert_eq!(read.inventory, report.inventory);
        assert_eq!((read.links[0].round_trip, read.links[0].bytes_per_second), (round_trip, None));
        assert!(from_wire(InventoryReply::default()).is_err());
    }
}
