//! Installations and upgrades: the package, the image, Kubernetes and the previous release. These tests need root or the
//! git history.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod image;
mod kubernetes;
mod old_releases;
mod package;
mod shared_node_file;
mod upgrade;
