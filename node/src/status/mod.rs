//! The state of this node and of its cluster, for operators, probes and metrics.
//!
//! Each store describes itself ([`report`]). A [`survey`] collects these reports, and the [`overview`] is computed from them.

pub(crate) mod capacity;
pub(crate) mod domain_check;
pub(crate) mod gateway_node;
pub(crate) mod gateway_profile;
pub(crate) mod leader_contact;
mod lost_groups;
pub(crate) mod overview;
pub(crate) mod probes;
pub(crate) mod readiness;
pub(crate) mod report;
pub(crate) mod startup;
pub(crate) mod store_node;
pub(crate) mod survey;
mod survival;
