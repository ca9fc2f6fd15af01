//! The parts that only a gateway starts: listeners, checks of mail, outbound delivery and sources.

mod delivery;
pub(crate) mod inspection;
pub(crate) mod listeners;
pub(crate) mod local_submission;
pub(crate) mod problems;
pub(crate) mod sources;
