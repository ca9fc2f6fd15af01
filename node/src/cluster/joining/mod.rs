//! How a node becomes a member and stays one: tokens, enrolment secrets, and its certificate.

pub(crate) mod authority;
pub(crate) mod enrolment;
pub(crate) mod join;
pub(crate) mod renewal;
pub(super) mod single_node;
mod two_sites;
