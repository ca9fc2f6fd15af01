//! Tests of the store service: a gateway's remote store must behave like the local one, also when the network fails.

mod conformance;
mod faults;
mod memory_limits;
mod other_site;
mod permissions;
mod protocol;
mod retries;
mod shards;
mod test_store;
