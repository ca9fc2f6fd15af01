//! The nodes of a cluster, as stored in the directory group (group 0), and the tokens with which nodes join.
//!
//! A node joins with a one-time token. A store is assigned a replica id that no other store of the cluster ever had. A
//! store that lost its disk rejoins with its old name and a new replica id, so that its empty log is not mistaken for
//! the log with which it voted.

use std::{collections::BTreeSet, fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{GroupId, ReplicaId, UnixMillis, dkim::PrivateKey};

/// RFC 1035 2.3.4: length of a label.
const LABEL_BYTES_MAX: usize = 63;
/// Length of `host:port`: a domain name (RFC 1035 2.3.4), a colon and a port.
pub const NODE_ADDRESS_BYTES_MAX: usize = 253 + 6;
/// Nodes of one cluster, without removed ones.
pub const NODES_MAX: usize = 256;
/// Unused join tokens.
pub const JOIN_TOKENS_MAX: usize = 100;
/// Longest lifetime of a join token: one week.
pub const JOIN_TOKEN_MILLIS_MAX: u64 = 7 * 24 * 3600 * 1000;

/// The home site of a group: the sites with stores in rotation. `None` if there are no such sites.
#[must_use]
pub fn home_site<'s>(group: GroupId, sites: impl IntoIterator<Item = &'s str>) -> Option<&'s str> {
    let sites: BTreeSet<&str> = sites.into_iter().collect();
    let turn = usize::try_from(group.get()).unwrap_or_default() % sites.len().max(1);
    sites.into_iter().nth(turn)
}

macro_rules! label {
    ($(#[$doc:meta])* $name:ident, $what:literal) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(String);

        impl $name {
            /// The name.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = LabelError;

            fn from_str(text: &str) -> Result<Self, LabelError> {
                let characters = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
                let hyphens = !text.starts_with('-') && !text.ends_with('-');
                if characters && hyphens && (1..=LABEL_BYTES_MAX).contains(&text.len()) {
                    Ok(Self(text.to_owned()))
                } else {
                    Err(LabelError { what: $what, text: text.to_owned() })
                }
            }
        }

        impl TryFrom<String> for $name {
            type Error = LabelError;

            fn try_from(text: String) -> Result<Self, LabelError> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

label! {
    /// A node's name: one label of lower-case letters, digits and hyphens (RFC 1123 2.1).
    NodeName, "a node"
}
label! {
    /// A site's name, in the same format as a node's.
    SiteName, "a site"
}
label! {
    /// A source's name, in the same format as a node's.
    SourceName, "a source"
}
label! {
    /// A placement's name, in the same format as a node's.
    PlacementName, "a placement"
}

impl Default for PlacementName {
    fn default() -> Self {
        Self(crate::placement::DEFAULT.to_owned())
    }
}

/// Reason why a text is not a label.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "{text:?} is not a valid name of {what}: give 1 to 63 lower-case letters, digits and hyphens, no hyphen at an end"
)]
pub struct LabelError {
    what: &'static str,
    text: String,
}

/// State of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodeState {
    /// In normal operation.
    Active,
    /// Moves its groups to other nodes, before its removal.
    Draining,
    /// No longer admitted. A token made for this purpose allows a node to join with the same name.
    Removed,
}

/// A node's description of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeFacts {
    /// Its name, unique within the cluster.
    pub name: NodeName,
    /// Its site.
    pub site: SiteName,
    /// Whether it stores mail.
    pub store: bool,
    /// Whether it serves mail clients.
    pub gateway: bool,
    /// Address for other nodes, as `host:port`; `None` for a node that is only a gateway.
    pub address: Option<String>,
}

/// A node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Node {
    /// Its description of itself.
    pub facts: NodeFacts,
    /// Its state.
    pub state: NodeState,
    /// Replica id of a store, the same in all its groups.
    pub replica: Option<ReplicaId>,
    /// When it joined with this replica id.
    pub joined: UnixMillis,
}

/// A token with which one node can join, once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinToken {
    /// SHA-256 of its secret, so that reading the directory is not enough to join.
    pub digest: [u8; 32],
    /// When it expires.
    pub expires: UnixMillis,
    /// The node whose name a replacement may take with it; `None`: only a new name.
    pub replaces: Option<NodeName>,
}

/// The cluster's own certificate authority, which signs the nodes' certificates.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Authority {
    /// Its certificate in PEM.
    pub certificate: String,
    /// Its key.
    pub key: PrivateKey,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::record;

    #[test]
    fn label_accepts_host_name_labels_only() {
        for good in ["a", "store-1", "0", &"a".repeat(63)] {
            assert_eq!(good.parse::<NodeName>().unwrap().as_str(), good);
        }
        for bad in ["", "-a", "a-", "A", "a.b", "a b", "ä", &"a".repeat(64)] {
            assert!(bad.parse::<NodeName>().is_err(), "{bad}");
            assert!(bad.parse::<SiteName>().is_err(), "{bad}");
        }
    }

    #[test]
    fn home_sites_rotate_over_groups() {
        let sites = ["west", "east", "north", "east"];
        let homes: Vec<_> = (0..6).map(|group| home_site(GroupId::new(group), sites).unwrap()).collect();
        assert_eq!(homes, ["east", "north", "west", "east", "north", "west"]);
        assert_eq!(home_site(GroupId::new(3), []), None);
        for count in 1..9 {
            let sites: Vec<_> = (0..count).map(|site| format!("site-{site}")).collect();
            let reversed = || sites.iter().rev().map(String::as_str);
            let mut share: BTreeMap<&str, u32> = BTreeMap::new();
            for group in (0..64).map(GroupId::new) {
                let home = home_site(group, reversed()).unwrap();
                assert_eq!(Some(home), home_site(group, sites.iter().map(String::as_str)));
                *share.entry(home).or_default() += 1;
            }
            let (least, most) = (share.values().min().unwrap(), share.values().max().unwrap());
            assert!(share.len() == count && most - least <= 1, "{share:?}");
        }
    }

    #[test]
    fn invalid_name_in_a_record_is_refused() {
        let wrong = record::encode(&"Not A Name".to_owned());
        assert!(record::decode::<NodeName>(&wrong).is_err());
        let right = record::encode(&"store-1".to_owned());
        assert_eq!(record::decode::<NodeName>(&right).unwrap().as_str(), "store-1");
    }

    #[test]
    fn authority_debug_output_hides_the_key() {
        let authority = Authority { certificate: "PEM".to_owned(), key: PrivateKey::new(vec![1, 2, 3]) };
        assert_eq!(format!("{authority:?}"), "Authority { certificate: \"PEM\", key: PrivateKey(..) }");
    }
}
