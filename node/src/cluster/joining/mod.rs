//! How a node becomes a member and stays one: tokens, enrolment secrets, and its certificate.

pub(crate) mod authority;
pub(crate) mod enrolment;
pub(crate) mod join;
pub(crate) mod renewal;
mod two_sites;
