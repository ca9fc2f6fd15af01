//! What only the stores know about placements: their fill ratios, replicas and links, and what the allocator will do.

use std::collections::BTreeMap;

use securanet_gateway::{
    model::placement::{Inventory, Layout},
    store::BoxFuture,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::PlacementView;

/// The inventory of each store that is not removed, or why it gave none.
pub type Inventories = BTreeMap<String, Result<Inventory, String>>;

/// The stores of the cluster, as a node reaches them.
pub trait Capacity: Send + Sync + 'static {
    /// Requests the inventories; the error says why the stores are not known.
    fn inventories(&self) -> BoxFuture<'_, Result<Inventories, String>>;
    /// What would be copied and deleted with this layout.
    fn preview(&self, layout: Layout) -> BoxFuture<'_, Result<PlacementPreview, String>>;
    /// The part of the status. It also works without a majority.
    fn status(&self) -> BoxFuture<'_, CapacityStatus>;
}

/// Fill ratios, links, placements, and the replicas and accounts that move.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct CapacityStatus {
    /// The stores that are not removed.
    pub stores: Vec<StoreFill>,
    /// The links between sites that have been measured.
    pub links: Vec<SiteLink>,
    /// The placements; null while an upgrade is incomplete, or if they could not be read, which is a warning.
    pub placements: Option<Vec<PlacementView>>,
    /// For each shard of a placement with sites, the number of sites at which it lacks a complete replica.
    pub replicas_missing: BTreeMap<u32, u32>,
    /// Replicas that stores are receiving.
    pub replicas_joining: u32,
    /// Replicas that stores are about to delete.
    pub replicas_leaving: u32,
    /// Moves of accounts; null like `placements`.
    pub moves: Option<MoveCounts>,
    /// Its part of the problems of the status.
    pub problems: Vec<String>,
    /// Its part of the warnings of the status.
    pub warnings: Vec<String>,
}

/// How full a store is. The numbers are null if it does not report them.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct StoreFill {
    /// Name of the store.
    pub node: String,
    /// The size of its databases.
    pub used_bytes: Option<u64>,
    /// `store.capacity_bytes`, or the size of its disk.
    pub capacity_bytes: Option<u64>,
    /// The first divided by the second.
    pub fill_ratio: Option<f64>,
    /// Its replicas, with that of the directory group.
    pub replicas: Option<u64>,
}

/// The worst measurements between the stores of two sites.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct SiteLink {
    /// The site whose name sorts first.
    pub from: String,
    /// The other site.
    pub to: String,
    /// Round-trip time; null while the stores do not reach each other.
    pub round_trip_micros: Option<u64>,
    /// A lower bound of the rate; null until it is measured.
    pub bytes_per_second: Option<u64>,
    /// Whether the round trip is longer than supported.
    pub is_long: bool,
    /// Whether the link is too slow for a voter.
    pub is_narrow: bool,
}

/// Numbers of account moves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct MoveCounts {
    /// Moves that are not complete.
    pub unfinished: u64,
    /// Those of them that have made no progress for 15 minutes.
    pub stalled: u64,
    /// Complete moves whose source still has the rows.
    pub retained: u64,
}

/// What a changed placement will cause. Sizes are before compression and deduplication.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
pub struct PlacementPreview {
    /// Bytes on each link.
    pub links: Vec<LinkTransfer>,
    /// The stores that gain or lose replicas.
    pub stores: Vec<StoreTransfer>,
    /// What will remain unsolved, and the stores whose part is not known.
    pub problems: Vec<String>,
}

/// Bytes from one site to another, or within one.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct LinkTransfer {
    /// The site that sends them.
    pub from: String,
    /// The site that receives them.
    pub to: String,
    /// Their number.
    pub bytes: u64,
}

/// What one store gains and loses.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct StoreTransfer {
    /// Name of the store.
    pub node: String,
    /// Replicas that it gets.
    pub replicas_added: u32,
    /// Their size.
    pub added_bytes: u64,
    /// Replicas that it deletes.
    pub replicas_removed: u32,
    /// Their size.
    pub removed_bytes: u64,
}
