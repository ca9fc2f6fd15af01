//! Sends large content to a majority before the entry that names it is proposed.
//!
//! Entries of a group are committed in order, and an append waits at the gate until its blobs have arrived. So one
//! large message over a slow link would delay all small ones behind it. Therefore the leader first has a majority of
//! the voters store the content, and proposes the entry only then: at none of their gates does it wait. A slower voter
//! delays only itself. This costs large content one more round trip.
//!
//! A request whose content does not arrive in time is refused without any change, and the sender retries; small mail
//! continues meanwhile. The voters store the content that still arrives for some minutes, so that the retry has less to
//! transfer.
//!
//! This is only an optimization: the gate ensures that no entry counts on a voter without its content. So nothing
//! breaks when members change meanwhile, or when a voter of an older release confirms blobs that it does not have.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream::FuturesUnordered};
use openraft::async_runtime::watch::WatchReceiver;
use securanet_model::{BlobId, Command, Execute, StoreError, content::BlobRef};
use securanet_wire::replication::HAVE_BLOBS_MAX;
use tokio::time::timeout;

use crate::{group::Group, leader::Leader, metric};

/// Smaller content is sent with its entry: at 2 Mbit/s it delays others for about a second, and would not be worth a
/// round trip.
const AHEAD_BYTES_MIN: u64 = 256 * 1024;
/// The part of a request's time that is reserved for its commit: one in this many.
const COMMIT_SHARE: u32 = 10;

/// Voters, by configuration: two while members change.
type Configurations = Vec<BTreeSet<u64>>;

impl Group {
    /// Waits until a majority of the voters has the large content of a request. Returns at once for small content, and
    /// for a group with one voter.
    ///
    /// # Errors
    /// [`StoreError::Busy`] when the content does not arrive in time; [`StoreError::NotLeader`],
    /// [`StoreError::Unavailable`].
    pub(crate) async fn send_ahead(&self, request: &Execute) -> Result<(), StoreError> {
        let Some((blobs, bytes)) = large(named_by(request)).filter(|_| !self.is_alone()) else { return Ok(()) };
        let time_limit = self.time_limit(request)?;
        let time_limit = time_limit - time_limit / COMMIT_SHARE;
        let own = self.replica_id();
        let configurations = self.configurations();
        let members = self.members();
        let asked = configurations.iter().flatten().filter(|voter| **voter != own).collect::<BTreeSet<_>>();
        let asked = asked.into_iter().filter_map(|voter| Some((*voter, members.get(voter)?)));
        let asked = asked.map(|(voter, member)| {
            let had = self.network().have(&member.node, self.id(), voter, &blobs);
            async move { had.await.map(|()| voter) }
        });
        let there = tokio::select! {
            there = timeout(time_limit, majority(&configurations, own, asked.collect())) => there,
            () = Leader::until_not_leading(&self.raft, own) => return Err(self.not_leading()),
        };
        match there {
            Ok(Ok(())) => {}
            Ok(Err(why)) => {
                let group = self.id();
                return Err(StoreError::Unavailable(format!(
                    "group {group}: no majority could store the message content: {why}"
                )));
            }
            Err(_) => {
                tracing::warn!(
                    group = %self.id(), bytes, ?time_limit,
                    "message content did not reach a majority in time, sender has to retry"
                );
                metric::content_ahead("late");
                return Err(StoreError::Busy);
            }
        }
        metric::content_ahead("there");
        tracing::debug!(group = %self.id(), bytes, "message content reached a majority");
        Ok(())
    }

    fn configurations(&self) -> Configurations {
        self.raft.server_metrics().borrow_watched().membership_config.get_joint_config().clone()
    }
}

/// Whether the content of a request is sent ahead.
pub(crate) fn is_large(request: &Execute) -> bool {
    large(named_by(request)).is_some()
}

/// The blobs that a request names.
pub(crate) fn named_by(request: &Execute) -> impl Iterator<Item = &BlobRef> {
    request.commands.iter().flat_map(Command::blobs)
}

/// The blobs that are to be sent ahead, and their size; none when it is small.
fn large<'r>(named: impl Iterator<Item = &'r BlobRef>) -> Option<(Vec<BlobId>, u64)> {
    // The rest is sent with its entry.
    let named: BTreeMap<BlobId, u64> = named.take(HAVE_BLOBS_MAX).map(|blob| (blob.id, blob.size_bytes)).collect();
    let bytes = named.values().sum();
    (bytes >= AHEAD_BYTES_MIN).then(|| (named.into_keys().collect(), bytes))
}

/// Waits until a majority of each configuration has the content; returns the last error when all have responded and
/// there is no majority.
async fn majority(
    configurations: &Configurations,
    own: u64,
    mut asked: FuturesUnordered<impl Future<Output = Result<u64, String>>>,
) -> Result<(), String> {
    let mut have = BTreeSet::from([own]);
    let mut last = "there are no other voters".to_owned();
    while !configurations.iter().all(|voters| voters.intersection(&have).count() > voters.len() / 2) {
        match asked.next().await {
            Some(Ok(voter)) => drop(have.insert(voter)),
            Some(Err(why)) => last = why,
            None => return Err(last),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::{FutureExt, future::BoxFuture};
    use securanet_model::TenantId;

    use super::*;

    #[test]
    fn small_content_is_sent_with_its_entry() {
        let sent = |blobs: &[(u16, u64)]| {
            let blob = |&(number, size_bytes): &(u16, u64)| {
                let mut hash = [0; 32];
                hash[..2].copy_from_slice(&number.to_be_bytes());
                BlobRef { id: BlobId { tenant: TenantId::new(1), hash }, size_bytes }
            };
            let named: Vec<_> = blobs.iter().map(blob).collect();
            large(named.iter()).map(|(blobs, bytes)| (blobs.len(), bytes))
        };
        assert_eq!(sent(&[]), None);
        assert_eq!(sent(&[(1, 100_000), (2, 100_000)]), None);
        assert_eq!(sent(&[(1, 100_000); 5]), None, "the same one");
        assert_eq!(sent(&[(1, 100_000), (2, 100_000), (3, 100_000)]), Some((3, 300_000)));
        let many: Vec<_> = (0..2000).map(|number| (number, 1000)).collect();
        assert_eq!(sent(&many), Some((1000, 1_000_000)), "the rest goes with its entry");
    }

    #[test]
    fn sending_ahead_waits_for_a_majority_of_each_configuration_only() {
        // Voters that have the content, that refuse it, and that do not respond.
        let outcome = |configurations: &[&[u64]], have: &[u64], failed: &[u64]| {
            let configurations: Configurations =
                configurations.iter().map(|voters| voters.iter().copied().collect()).collect();
            let others = configurations.iter().flatten().filter(|voter| **voter != 1).collect::<BTreeSet<_>>();
            let asked = others.into_iter().map(|&voter| -> BoxFuture<'static, _> {
                match (have.contains(&voter), failed.contains(&voter)) {
                    (true, _) => ready(Ok(voter)).boxed(),
                    (_, true) => ready(Err("full".to_owned())).boxed(),
                    _ => pending().boxed(),
                }
            });
            majority(&configurations, 1, asked.collect()).now_or_never()
        };
        assert_eq!(outcome(&[&[1]], &[], &[]), Some(Ok(())), "alone");
        assert_eq!(outcome(&[&[1, 2]], &[], &[]), None);
        assert_eq!(outcome(&[&[1, 2, 3]], &[3], &[]), Some(Ok(())));
        assert_eq!(outcome(&[&[1, 2, 3]], &[], &[2]), None, "the other one may still get it");
        assert_eq!(outcome(&[&[1, 2, 3]], &[], &[2, 3]), Some(Err("full".to_owned())));
        assert_eq!(outcome(&[&[1, 2, 3, 4, 5]], &[2], &[]), None);
        assert_eq!(outcome(&[&[1, 2, 3], &[1, 4, 5]], &[2, 3], &[]), None, "none of the second");
        assert_eq!(outcome(&[&[1, 2, 3], &[1, 4, 5]], &[2, 5], &[]), Some(Ok(())));
        assert_eq!(outcome(&[&[2, 3, 4]], &[2], &[]), None, "a leader that leaves has no vote");
    }
}
