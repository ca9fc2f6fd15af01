//! The names of chains and of their objects.

use std::fmt;

use jiff::Timestamp;
use securanet_model::UnixMillis;
use serde::{Deserialize, Serialize};

/// The folder of a chain: `CLUSTER/NODE/CHAIN`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ChainName {
    /// The cluster's id in hexadecimal.
    pub cluster: String,
    /// The store that writes it.
    pub node: String,
    /// The time of its start and a random suffix.
    pub id: String,
}

/// The random name of a pack.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct PackId(pub(crate) [u8; 16]);

impl ChainName {
    pub(crate) fn new(cluster: [u8; 16], node: &str, started: UnixMillis, suffix: [u8; 4]) -> Self {
        Self { cluster: hex(&cluster), node: node.to_owned(), id: format!("{}-{}", compact(started), hex(&suffix)) }
    }

    /// The prefix of its packs.
    pub(crate) fn packs(&self) -> String {
        format!("{self}/packs/")
    }

    pub(crate) fn pack(&self, pack: PackId) -> String {
        self.packs() + &hex(&pack.0)
    }

    /// The prefix of its manifests.
    pub(crate) fn manifests(&self) -> String {
        format!("{self}/manifests/")
    }

    /// The prefix of the manifest with this number.
    pub(crate) fn manifest_prefix(&self, number: u64) -> String {
        format!("{}{number:010}-", self.manifests())
    }

    pub(crate) fn manifest(&self, number: u64, time: UnixMillis) -> String {
        self.manifest_prefix(number) + &compact(time)
    }

    /// The number in the name of one of its manifests.
    pub(crate) fn number_of(&self, name: &str) -> Option<u64> {
        let (number, _time) = name.strip_prefix(&self.manifests())?.split_once('-')?;
        number.parse().ok().filter(|_| number.len() == 10)
    }
}

impl fmt::Display for ChainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.cluster, self.node, self.id)
    }
}

/// Whether a folder has the name of a cluster.
pub(crate) fn is_cluster(folder: &str) -> bool {
    folder.len() == 32 && folder.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn timestamp(time: UnixMillis) -> Timestamp {
    i64::try_from(time.seconds())
        .ok()
        .and_then(|seconds| Timestamp::from_second(seconds).ok())
        .unwrap_or(Timestamp::MAX)
}

/// Without colons, which some file servers refuse.
fn compact(time: UnixMillis) -> String {
    timestamp(time).strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// A time for messages.
pub(crate) fn time_text(time: UnixMillis) -> String {
    timestamp(time).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_frozen() {
        let time = UnixMillis::new(1_799_139_600_123);
        let chain = ChainName::new([0xab; 16], "store-1", time, [1, 2, 3, 4]);
        let folder = format!("{}/store-1/20270105T090000Z-01020304", "ab".repeat(16));
        assert_eq!(chain.pack(PackId([7; 16])), format!("{folder}/packs/{}", "07".repeat(16)));
        let manifest = chain.manifest(12, time);
        assert_eq!(manifest, format!("{folder}/manifests/0000000012-20270105T090000Z"));
        assert_eq!(chain.number_of(&manifest), Some(12));
        assert_eq!(chain.number_of(&format!("{folder}/manifests/12-x")), None);
        assert_eq!(time_text(time), "2027-01-05T09:00:00Z");
    }
}
