//! Nodes that create or join their cluster by themselves, with a reusable secret (`[enrolment]`).
//!
//! [`start`] and [`bootstrap`] run on a node that is not a member yet, [`secrets`] on the stores of the cluster.

mod bootstrap;
pub(crate) mod secrets;
pub(crate) mod start;
