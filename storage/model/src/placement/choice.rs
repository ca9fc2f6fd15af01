//! The choice of a shard by a hash, the same on each node and in each release.

use super::{Layout, PlacementName};
use crate::GroupId;

impl Layout {
    /// A shard of the placement for queued mail with this key; none until one is created. A full shard counts too.
    #[must_use]
    pub fn shard_for(&self, placement: &PlacementName, key: u64) -> Option<GroupId> {
        let shards = self.shards_in_use().filter(|shard| shard.placement == *placement);
        shard_among(shards.map(|shard| shard.group), key)
    }
}

/// The shard with the highest hash of key and number (rendezvous hashing). A new shard takes only its own share of the
/// keys, so most repeated messages still meet their duplicate key.
#[must_use]
pub fn shard_among(shards: impl IntoIterator<Item = GroupId>, key: u64) -> Option<GroupId> {
    shards.into_iter().max_by_key(|group| spread(spread(key) ^ u64::from(group.get())))
}

/// SplitMix64's finaliser: every bit of the key reaches every bit of the hash.
#[must_use]
pub const fn spread(key: u64) -> u64 {
    let mut hash = key.wrapping_add(0x9e37_79b9_7f4a_7c15);
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_shard_takes_only_its_share_of_the_keys() {
        let name = PlacementName::default();
        let (before, after) = (Layout::initial(4), Layout::initial(5));
        let moved: Vec<_> =
            (0..1000).filter(|key| before.shard_for(&name, *key) != after.shard_for(&name, *key)).collect();
        assert!((130..270).contains(&moved.len()), "{}", moved.len());
        assert!(moved.iter().all(|key| after.shard_for(&name, *key) == Some(GroupId::new(5))));
        assert_eq!(after.shard_for(&"europe".parse().unwrap(), 1), None);
    }
}
