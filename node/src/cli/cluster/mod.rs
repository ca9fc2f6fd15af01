//! Commands for the nodes and Raft groups of a cluster, and for its state.

pub(crate) mod digest;
pub(crate) mod enrolment;
pub(crate) mod group;
pub(crate) mod join;
pub(crate) mod node;
pub(crate) mod placement;
pub(crate) mod preflight;
pub(crate) mod scrub;
pub(crate) mod status;
