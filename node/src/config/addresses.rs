//! The addresses on which a running node listens, in a file: with port 0 in the configuration the system chooses the port.
//!
//! The file is in the data directory; for a gateway, beside its admin token.

use std::{collections::BTreeMap, net::SocketAddr, path::Path};

use crate::replace::{Readers, replace};

/// The file's name.
const FILE: &str = "addresses.json";
/// The key of the admin API's address.
const ADMIN: &str = "admin";

/// Writes the addresses after a node has started.
pub(crate) fn write(folder: &Path, admin: SocketAddr, listeners: &[(String, SocketAddr)]) -> std::io::Result<()> {
    let mut all: BTreeMap<&str, String> = listeners.iter().map(|(name, at)| (name.as_str(), at.to_string())).collect();
    all.insert(ADMIN, admin.to_string());
    let text = serde_json::to_string_pretty(&all)?;
    replace(&folder.join(FILE), &(text + "\n"), Readers::Everybody)
}

/// The address of the admin API at the last start of the node.
pub(crate) fn admin(folder: &Path) -> Option<SocketAddr> {
    let text = std::fs::read_to_string(folder.join(FILE)).ok()?;
    let all: BTreeMap<String, String> = serde_json::from_str(&text).ok()?;
    all.get(ADMIN)?.parse().ok()
}
