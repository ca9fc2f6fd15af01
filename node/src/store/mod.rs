//! The store of this process: its databases and groups ([`local_store`]), the interface over them
//! ([`replicated_store`], and `forwarding` for shards that it lacks), and the service through which other nodes use it ([`store_service`]).

pub(crate) mod blob_maintenance;
pub(crate) mod damage;
pub(crate) mod disk;
mod forwarding;
mod headings;
pub(crate) mod local_store;
pub(crate) mod purger;
pub(crate) mod replicated_store;
pub(crate) mod store_service;
pub(crate) mod transit;
