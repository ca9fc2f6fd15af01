//! The manifests of `deploy/kubernetes`: checked as objects, and run by the pod runner.
//!
//! The manual's page on tests has the variables for the long forms.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod bootstrap;
mod gateways;
mod installation;
mod manifests;
mod restarts;
mod volumes;
