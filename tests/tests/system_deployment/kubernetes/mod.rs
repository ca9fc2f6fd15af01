//! The manifests of `deploy/kubernetes`: checked as objects, and run on a real Kubernetes.
//!
//! A start of Kubernetes costs half a minute, so each test has several named steps.

mod acceptance;
mod backup;
mod bootstrap;
mod folder;
mod gateways;
mod installation;
mod ip_versions;
mod manifests;
mod page;
mod procedures;
mod restarts;
mod volumes;
