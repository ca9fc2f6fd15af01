//! The store for tests of the gateways: the real engine on memory, without Raft, at the newest level.
//!
//! [`TestStore::new`] is an initialised cluster with two shards. Tests fill it with commands
//! ([`TestStore::create_account`], [`TestStore::apply`]), and use hooks for what the engine does not do on request:
//!
//! | hook | purpose |
//! |---|---|
//! | [`TestStore::fail`] | a [`Call`] returns an error |
//! | [`TestStore::delay`] | a [`Call`] waits |
//! | [`TestStore::script_answers`], [`TestStore::script_replies`] | the test responds instead of the engine |
//! | [`TestStore::edit_commands`], [`TestStore::edit_answers`] | changes what the engine receives or has answered |
//!
//! [`TestStore::records`] has everything that the code under test has sent.
//!
//! The unit tests of `securanet-gateway` include the folder `store` as a module, because through this crate they would
//! see a second copy of their own types. So its files refer to each other with `super`, never with `crate`.

mod store;
#[cfg(test)]
mod tests;

pub use store::{Call, Clock, Put, Queried, Reads, Records, Setup, TestStore, paused_clock};
