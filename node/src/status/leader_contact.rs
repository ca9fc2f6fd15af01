//! Checks that this node reaches leaders with a majority: that of the directory group, and that of at least one shard.
//!
//! Without the first, no recipient or login can be checked; without the second, no message can be stored. Knowing a leader
//! shows nothing: a replica remembers a leader that is gone, and a leader without a majority still sends heartbeats. So the
//! check is a read of recent data, which only a majority can confirm. It is an ordinary query, which a gateway can send to
//! stores of any release, and it changes nothing in how requests are served.

use std::{sync::Arc, time::Duration};

use futures::future::select_ok;
use parking_lot::Mutex;
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{Freshness, GroupId, StoreError, queries},
    store::client::StoreClient,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

/// Followers renew their read index every two seconds, so a read of this age needs no round trip of its own.
const RECENT: Freshness = Freshness::Within(3000);
/// Pause after a successful read.
const INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a failed read, which has already waited some seconds for a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// If the shard of the last read does not respond within this time, all shards are read.
const SHARD_PATIENCE: Duration = Duration::from_secs(1);
/// Twice the longest election (promise P5), so that an election takes no node out of service.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// When this node last had contact with leaders. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LeaderContact(Arc<Mutex<LastReads>>);

/// The times of the last successful reads.
#[derive(Default)]
struct LastReads {
    directory: Option<Instant>,
    shard: Option<Instant>,
}

impl LeaderContact {
    /// Starts to read through this client, until the node drains.
    pub(crate) fn start(client: StoreClient, shutdown: &Shutdown, tasks: &mut JoinSet<()>) -> Self {
        let contact = Self::default();
        let reading = contact.clone();
        let draining = shutdown.draining();
        tasks.spawn(async move {
            tokio::select! {
                () = draining => {}
                () = reading.read_repeatedly(&client) => {}
            }
        });
        contact
    }

    /// Whether the leaders were heard recently; the error is the reason.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.0.lock().check(Instant::now())
    }

    async fn read_repeatedly(&self, client: &StoreClient) {
        let first_shards = self.read_directory(client).await;
        let directory = async {
            loop {
                sleep(INTERVAL).await;
                self.read_directory(client).await;
            }
        };
        let shard = async {
            let mut last = GroupId::new(1);
            let mut shards = first_shards;
            loop {
                match any_shard(last, shards, |shard| read_shard(client, shard)).await {
                    Ok(shard) => {
                        last = shard;
                        self.0.lock().shard = Some(Instant::now());
                        sleep(INTERVAL).await;
                    }
                    Err(_) => {
                        // A shard that was added since may have a majority.
                        if let Ok(Ok(in_use)) = timeout(SHARD_PATIENCE, client.shards_in_use()).await {
                            shards = in_use.last().map_or(shards, |shard| shard.get());
                        }
                        sleep(RETRY_PAUSE).await;
                    }
                }
            }
        };
        tokio::join!(directory, shard);
    }

    /// Reads from the directory group until that succeeds; returns the number of the first shards.
    async fn read_directory(&self, client: &StoreClient) -> u32 {
        loop {
            if let Ok(Some(cluster)) = client.read_as(queries::cluster(), RECENT).await {
                self.0.lock().directory = Some(Instant::now());
                return cluster.shards;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Reads one row of a shard.
async fn read_shard(client: &StoreClient, shard: GroupId) -> Result<(), StoreError> {
    client.read_group(shard, queries::outbound_depth(), RECENT).await.map(drop)
}

/// A shard that can be read. The last one is preferred: each shard that is read causes traffic for some minutes.
async fn any_shard<F>(last: GroupId, shards: u32, read: impl Fn(GroupId) -> F) -> Result<GroupId, StoreError>
where
    F: Future<Output = Result<(), StoreError>>,
{
    if timeout(SHARD_PATIENCE, read(last)).await.is_ok_and(|read| read.is_ok()) {
        return Ok(last);
    }
    let reads = (1..=shards.max(1)).map(GroupId::new).map(|shard| {
        let reading = read(shard);
        Box::pin(async move { reading.await.map(|()| shard) })
    });
    select_ok(reads).await.map(|(shard, _others)| shard)
}

impl LastReads {
    fn check(&self, now: Instant) -> Result<(), String> {
        let check = |groups: &str, last: Option<Instant>| match last.map(|last| now.duration_since(last)) {
            None => Err(format!("no leader of {groups} was heard yet")),
            Some(silence) if silence > SILENCE_MAX => Err(format!(
                "no leader of {groups} was heard for {} s: this node reaches no majority of its stores",
                silence.as_secs()
            )),
            Some(_) => Ok(()),
        };
        check("the directory group (group 0)", self.directory)?;
        check("any shard", self.shard)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// The result when the last reads succeeded so many seconds ago.
    fn check(directory_seconds: Option<u64>, shard_seconds: Option<u64>) -> Result<(), String> {
        let now = Instant::now() + Duration::from_secs(3600);
        let ago = |seconds| now - Duration::from_secs(seconds);
        LastReads { directory: directory_seconds.map(ago), shard: shard_seconds.map(ago) }.check(now)
    }

    #[test]
    fn node_needs_the_directory_and_a_shard_but_outlasts_an_election() {
        assert_eq!(check(Some(0), Some(0)), Ok(()));
        assert_eq!(check(Some(5), Some(5)), Ok(()), "an election right before the next read");
        for (directory, shard, expected) in [
            (None, None, "no leader of the directory group (group 0) was heard yet"),
            (Some(0), None, "no leader of any shard was heard yet"),
            (Some(7), Some(0), "no leader of the directory group (group 0) was heard for 7 s"),
            (Some(0), Some(60), "no leader of any shard was heard for 60 s"),
        ] {
            let why = check(directory, shard).expect_err(expected);
            assert!(why.starts_with(expected), "{why}");
        }
    }

    #[tokio::test]
    async fn one_shard_with_a_majority_suffices_and_is_the_only_one_read_afterwards() {
        let read_shards = Mutex::new(Vec::new());
        let read = |shard: GroupId| {
            read_shards.lock().push(shard.get());
            async move {
                match shard.get() {
                    1 => pending().await,
                    3 => Ok(()),
                    _ => Err(StoreError::Unavailable("no leader".to_owned())),
                }
            }
        };
        let third = GroupId::new(3);
        assert_eq!(any_shard(GroupId::new(1), 4, read).await, Ok(third));
        read_shards.lock().clear();
        assert_eq!(any_shard(third, 4, read).await, Ok(third));
        assert_eq!(*read_shards.lock(), [3]);
    }
}
