//! Reads backups: finds the chains in a destination, plans a restore, and provides rows, log entries and blobs.

mod blobs;
mod chain;
mod chunks;
mod layout;
mod plan;
mod replay;
mod repository;
mod tree;
mod view;

pub(crate) use self::{
    blobs::decode_blob_rows,
    chunks::{Chunks, check_pack},
    replay::{Replay, digest_of},
    tree::TreeReader,
};
pub use self::{
    chain::Chain,
    plan::{Cluster, GroupPlan, Moment, Plan},
    repository::{Repository, Unreadable},
    view::SnapshotView,
};
