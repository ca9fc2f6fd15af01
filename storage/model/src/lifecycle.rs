//! Nodes that join, leave and stop without an operator: enrolment secrets, short-lived gateways and stop permits.
//!
//! All of it is stored in the directory group, from [`Level::LIFECYCLE`](crate::level::Level::LIFECYCLE) on.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    NodeName, ReplicaId, UnixMillis,
    level::Level,
    nodes::{NODES_MAX, NodeFacts},
    properties::{Messages, Properties},
};

/// Enrolment secrets of a cluster, including revoked ones: enough to rotate two of them each week for 19 years.
pub const SECRETS_MAX: usize = 2000;
/// A store that has not returned after this time no longer keeps others from stopping.
pub const STOP_PERMIT_MILLIS: u64 = 10 * 60 * 1000;

/// The nodes that an enrolment secret admits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SecretScope {
    /// Stores, or else gateways without a store.
    pub stores: bool,
    /// Their names: a name in which one `*` may stand for any text.
    pub names: String,
    /// It admits no further node while so many members are of this kind and have such a name.
    pub nodes_max: u32,
}

impl SecretScope {
    /// Whether a node is of this kind and has such a name.
    #[must_use]
    pub fn covers(&self, node: &NodeFacts) -> bool {
        let name = node.name.as_str();
        let fits = match self.names.split_once('*') {
            Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => name == self.names,
        };
        fits && node.store == self.stores
    }

    /// `store` or `gateway`.
    #[must_use]
    pub const fn role(&self) -> &'static str {
        if self.stores { "store" } else { "gateway" }
    }

    /// Checks the pattern and the number.
    ///
    /// # Errors
    /// What is wrong, for the operator.
    pub fn check(&self) -> Result<(), String> {
        if self.names.replacen('*', "x", 1).parse::<NodeName>().is_err() {
            return Err("the pattern of names must be a node's name with at most one *".to_owned());
        }
        if !(1..=NODES_MAX).contains(&(self.nodes_max as usize)) {
            return Err(format!("the number of nodes must be 1 to {NODES_MAX}"));
        }
        Ok(())
    }
}

/// A secret with which any number of nodes can join.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EnrolmentSecret {
    /// SHA-256 of what joining nodes send, so that reading the directory is not enough to join.
    pub digest: [u8; 32],
    /// The nodes that it admits.
    pub scope: SecretScope,
    /// When it was first stored.
    pub added: UnixMillis,
    /// A revoked secret stays in the directory, so that a store which still has it in a file cannot add it again.
    pub revoked: bool,
}

/// A change to secrets, short-lived gateways or stop permits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LifecycleCommand {
    /// Adds a secret, or changes its names and number. Its role cannot change.
    PutSecret {
        /// Its digest.
        digest: [u8; 32],
        /// The nodes that it admits.
        scope: SecretScope,
    },
    /// Revokes the secret with this digest. Nodes that have joined with it stay.
    RevokeSecret([u8; 32]),
    /// Admits a node. It replaces a store or a short-lived gateway of the same name; the sender checks that this is
    /// safe.
    Enrol {
        /// The digest of its secret.
        secret: [u8; 32],
        /// Its description of itself.
        facts: NodeFacts,
        /// The highest replica id when the sender checked. A store is not replaced if another one has joined since.
        newest_replica: Option<ReplicaId>,
    },
    /// Deletes a short-lived gateway from the directory, unless a later one has taken its name.
    ForgetGateway {
        /// Its name.
        name: NodeName,
        /// When it joined.
        joined: UnixMillis,
    },
    /// Gives a store the permit to stop, unless another one has it.
    TakeStopPermit(NodeName),
    /// Records that a store is back, unless it has taken the permit again since.
    ReturnStopPermit {
        /// Its name.
        name: NodeName,
        /// When it took the permit.
        taken: UnixMillis,
    },
}

impl LifecycleCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::PutSecret { .. }
            | Self::RevokeSecret(..)
            | Self::Enrol { .. }
            | Self::ForgetGateway { .. }
            | Self::TakeStopPermit(..)
            | Self::ReturnStopPermit { .. } => Properties::new(Level::LIFECYCLE, Messages::None),
        }
    }
}

/// Short-lived gateways and stopped stores.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The gateways that joined with an enrolment secret.
    pub short_lived: BTreeSet<NodeName>,
    /// The latest time at which a deleted gateway had joined. A gateway that joined until then and is not in the
    /// directory was deleted: so its certificate can be refused without a row for each.
    pub forgotten_until: Option<UnixMillis>,
    /// The stores that took the stop permit and are not back, with the time at which they took it.
    pub stopped: BTreeMap<NodeName, UnixMillis>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_covers_names_of_its_role() {
        let covers = |names: &str, name: &str, store| {
            let (name, site) = (name.parse().unwrap(), "main".parse().unwrap());
            let facts = NodeFacts { name, site, store, gateway: true, address: None };
            SecretScope { stores: true, names: names.to_owned(), nodes_max: 1 }.covers(&facts)
        };
        for (names, name) in [("*", "a"), ("a", "a"), ("store-*", "store-north-0"), ("s*-0", "s-0")] {
            assert!(covers(names, name, true) && !covers(names, name, false), "{names} {name}");
        }
        for (names, name) in [("a", "ab"), ("store-*", "a-store-0"), ("ab*ba", "aba")] {
            assert!(!covers(names, name, true), "{names} {name}");
        }
    }

    #[test]
    fn invalid_scope_is_refused() {
        for (names, nodes_max) in [("", 1), ("**", 1), ("a.*", 1), ("*", 0), ("*", 257)] {
            assert!(SecretScope { stores: true, names: names.to_owned(), nodes_max }.check().is_err(), "{names}");
        }
    }
}
