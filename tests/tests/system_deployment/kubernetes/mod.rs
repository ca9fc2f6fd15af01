//! The manifests of `deploy/kubernetes`: checked as objects, and run by the pod runner.
//!
//! The manual's page on tests has the variables for the long forms.

mod bootstrap;
mod gateways;
mod installation;
mod manifests;
mod restarts;
mod volumes;
