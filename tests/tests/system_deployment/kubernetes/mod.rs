//! The manifests of `deploy/kubernetes`: checked as objects, and run on a real Kubernetes.
//!
//! A start of Kubernetes costs half a minute, so each test has several named steps.

mod acceptance;
mod bootstrap;
mod gateways;
mod installation;
mod manifests;
mod restarts;
mod volumes;
