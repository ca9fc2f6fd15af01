//! Commands for the flow of mail: policies, relays and bans, and messages that wait.

pub(crate) mod ban;
pub(crate) mod deleted;
pub(crate) mod held;
pub(crate) mod policy;
pub(crate) mod quarantine;
pub(crate) mod queue;
pub(crate) mod relay;
