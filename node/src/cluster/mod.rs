//! Cluster membership: joining, the list of nodes, services between nodes, and the placement of replicas.
//!
//! The data directory of a store records its membership ([`membership`]). The directory group (group 0) stores the list of all
//! nodes. Each node keeps a copy of it on disk ([`node_list`]), so that it can reach the others before it can read group 0.
//! Every store can sign node certificates with the key of the cluster's CA, which is stored in group 0 ([`joining::authority`]).

pub(crate) mod call;
pub(crate) mod follow;
pub(crate) mod homes;
pub(crate) mod inventory;
pub(crate) mod joining;
pub(crate) mod leaving;
pub(crate) mod levels;
pub(crate) mod lifecycle;
pub(crate) mod listed;
pub(crate) mod member;
pub(crate) mod membership;
pub(crate) mod move_conditions;
pub(crate) mod node_list;
mod old_copy;
pub(crate) mod placer;
pub(crate) mod reports;
pub(crate) mod restoring;
pub(crate) mod service;
