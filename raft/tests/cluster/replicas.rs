//! Tests stores that follow the layout, and that forward for the shards that they lack.

use std::time::{Duration, Instant};

use securanet_model::{
    Command, Freshness, GroupId, Query, ReplicaId, StoreError,
    directory::DirectoryCommand,
    dkim::PrivateKey,
    level::Level,
    nodes::{Authority, JoinToken, NodeFacts},
    placement::{Layout, Placement, PlacementCommand, PlacementName, ReplicaState, ShardReplica},
};
use securanet_raft::{Groups, NewReplica};

use crate::{
    gate::{durable, put},
    nodes::{Cluster, SHARDS, TIMEOUT},
    support::*,
};

const FIRST: GroupId = GroupId::new(SHARDS + 1);

/// A cluster with a placement in three sites. Node 0 founds all its shards.
struct Placed {
    cluster: Cluster,
    requests: u64,
}

fn name() -> PlacementName {
    "wide".parse().unwrap()
}

impl Placed {
    async fn start(sites: &[usize]) -> Self {
        let mut placed = Self { cluster: Cluster::in_sites(sites, sites.len(), |_| {}).await, requests: 1000 };
        let (content_key, login_key) = ([2; 32], [3; 32]);
        placed.commit(DirectoryCommand::Initialise { cluster: [1; 16], content_key, login_key, shards: SHARDS }).await;
        let authority = Authority { certificate: "PEM".to_owned(), key: PrivateKey::new(vec![4; 5]) };
        placed.commit(DirectoryCommand::SetAuthority(authority)).await;
        for (node, site) in sites.iter().enumerate() {
            let facts = NodeFacts {
                name: placed.cluster.name(node).parse().unwrap(),
                site: format!("site-{site}").parse().unwrap(),
                store: true,
                gateway: true,
                address: Some(format!("node-{node}.example:7025")),
            };
            if node == 0 {
                placed.commit(DirectoryCommand::FoundCluster(facts)).await;
                continue;
            }
            let digest = [u8::try_from(node).unwrap(); 32];
            let token = JoinToken { digest, expires: now().plus_millis(600_000), replaces: None };
            placed.commit(DirectoryCommand::PutJoinToken(token)).await;
            placed.commit(DirectoryCommand::Join { token: digest, key: digest, facts }).await;
        }
        let started = Instant::now();
        while (0..=SHARDS).any(|group| placed.groups(0).levels().of(GroupId::new(group)) < Level::NEWEST) {
            for node in placed.cluster.nodes.values() {
                drop(node.groups.raise_levels(Level::NEWEST).await);
            }
            assert!(started.elapsed() < TIMEOUT, "the levels are not raised");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        placed.change(PlacementCommand::Start).await;
        let sites = (0..3).map(|site| format!("site-{site}").parse().unwrap()).collect();
        let placement = Placement { name: name(), sites, voters: 3, copies: Vec::new(), is_restricted: false };
        placed.change(PlacementCommand::Add(placement)).await;
        placed
    }

    fn groups(&self, node: usize) -> &Groups {
        &self.cluster.nodes[&node].groups
    }

    fn layout(&self) -> Layout {
        self.groups(0).layout().borrow().as_deref().cloned().unwrap_or_else(|| Layout::initial(SHARDS))
    }

    fn listed(&self, group: GroupId, node: usize) -> Option<ShardReplica> {
        let replicas = self.layout().shard(group)?.replicas.clone()?;
        replicas.into_iter().find(|replica| replica.node.as_str() == self.cluster.name(node))
    }

    async fn commit(&mut self, command: DirectoryCommand) {
        self.requests += 1;
        let replies = self.cluster.write(0, self.requests, Command::Directory(command)).await;
        assert!(!replies[0].is_refusal(), "{replies:?}");
    }

    /// Changes the layout, and waits until node 0 has it.
    async fn change(&mut self, command: PlacementCommand) {
        let before = self.layout().version;
        self.commit(DirectoryCommand::Placement(command)).await;
        self.cluster.until("the layout has changed", |_| self.layout().version > before).await;
    }

    /// Adds a shard with account 7.
    async fn add_shard(&mut self) -> GroupId {
        let (version, node) = (self.layout().version, self.cluster.name(0).parse().unwrap());
        self.change(PlacementCommand::AddShard { version, placement: name(), node }).await;
        let group = self.layout().shards.last().unwrap().group;
        run(self.groups(0), execute(group.get(), 1, vec![provision(7)])).await.unwrap();
        let replica = self.listed(group, 0).unwrap().id;
        self.change(PlacementCommand::Advance { group, replica, state: ReplicaState::Member }).await;
        group
    }

    /// Adds a replica as a learner, and waits until it has caught up.
    async fn add_replica(&mut self, group: GroupId, node: usize) -> ReplicaId {
        let (version, store) = (self.layout().version, self.cluster.name(node).parse().unwrap());
        self.change(PlacementCommand::AddReplica { version, group, node: store, is_voter: true }).await;
        let replica = self.listed(group, node).unwrap().id;
        self.cluster.until("the replica is created", |_| self.groups(node).has(group)).await;
        self.groups(0).add_learner(group, replica, self.cluster.name(node)).await.unwrap();
        let is_complete = || self.groups(node).status().iter().any(|status| status.group == group && status.replayed);
        self.cluster.until("the replica has caught up", |_| is_complete()).await;
        replica
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_serves_a_shard_before_it_has_a_replica_and_after_it_has_deleted_it() {
    let mut placed = Placed::start(&[0, 1, 2]).await;
    let group = placed.add_shard().await;
    let id = group.get();
    // One blob is at the sender, the other on a store that is neither sender nor member.
    let blobs = [put(placed.cluster.blobs(1), 1, 50_000), put(placed.cluster.blobs(2), 2, 50_000)];
    run(placed.groups(1), execute(id, 2, vec![deliver(7, 1, &blobs)])).await.unwrap();
    assert_eq!(inbox_numbers(placed.groups(2), id, 7).await, [1]);
    assert!(durable(&placed.cluster, 0, 1, 50_000) && durable(&placed.cluster, 0, 2, 50_000));
    assert!(!placed.cluster.blobs(1).contains(blobs[1]).unwrap(), "the sender fetches nothing");
    placed.cluster.until("the level is known", |_| placed.groups(2).levels().of(group) == Level::NEWEST).await;
    let unknown = GroupId::new(99);
    assert_eq!(run(placed.groups(1), execute(99, 3, Vec::new())).await, Err(StoreError::NoGroup(unknown)));

    let replica = placed.add_replica(group, 1).await;
    for state in [ReplicaState::Member, ReplicaState::Leaving] {
        placed.change(PlacementCommand::Advance { group, replica, state }).await;
    }
    placed.groups(0).remove_replica(group, replica).await.unwrap();
    run(placed.groups(1), execute(id, 4, vec![deliver(7, 2, &[])])).await.unwrap();
    assert!(placed.groups(1).has(group), "only a removed replica is deleted");
    placed.change(PlacementCommand::Advance { group, replica, state: ReplicaState::Removed }).await;
    placed.cluster.until("the replica is forgotten", |_| placed.listed(group, 1).is_none()).await;
    assert!(!placed.groups(1).has(group));
    assert_eq!([0, 1].map(|node| placed.groups(node).has_deleted_replica().unwrap()), [false, true]);
    assert_eq!(placed.groups(1).reachable(&blobs), Ok(vec![false, false]));
    assert_eq!(inbox_numbers(placed.groups(1), id, 7).await, [1, 2]);
    assert_ne!(placed.add_replica(group, 1).await, replica);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_shard_fails_at_once_until_it_is_back() {
    let mut placed = Placed::start(&[0, 1, 2]).await;
    let group = placed.add_shard().await;
    assert_eq!(inbox_numbers(placed.groups(1), group.get(), 7).await, [0_u64; 0]);
    placed.cluster.kill(0);
    let request = |number| execute(group.get(), number, vec![deliver(7, number, &[])]);
    let failed = run(placed.groups(1), request(2)).await.unwrap_err();
    assert!(failed.to_string().contains("unreachable for more than 5 s"), "{failed}");
    let at_once = futures::FutureExt::now_or_never(placed.groups(1).query(group, Query::Totals, Freshness::Now));
    assert!(matches!(at_once, Some(Err(StoreError::Unavailable(_)))), "{at_once:?}");
    placed.cluster.restart(0).await;
    let started = Instant::now();
    while let Err(error) = run(placed.groups(1), request(3)).await {
        assert!(started.elapsed() < TIMEOUT, "{error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_the_layout_lacks_is_registered() {
    let placed = Placed::start(&[0, 1, 2]).await;
    let replica = ReplicaId::new(77);
    let new = NewReplica { group: FIRST, replica, placement: name(), is_founder: true };
    placed.groups(1).create_replica(new).await.unwrap();
    placed.cluster.until("the replica is listed", |_| placed.listed(FIRST, 1).is_some()).await;
    assert_eq!(placed.listed(FIRST, 1).unwrap().id, replica);
    assert_eq!(placed.layout().shard(FIRST).unwrap().placement, name());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unlisted_replica_that_its_shard_has_dropped_is_deleted() {
    let mut placed = Placed::start(&[0, 1, 2]).await;
    let group = placed.add_shard().await;
    let replica = placed.add_replica(group, 1).await;
    placed.change(PlacementCommand::Advance { group, replica, state: ReplicaState::Leaving }).await;
    placed.groups(0).remove_replica(group, replica).await.unwrap();
    // In one entry, so that its store never sees it as removed.
    let steps = [
        PlacementCommand::Advance { group, replica, state: ReplicaState::Removed },
        PlacementCommand::Forget { group, replica },
    ];
    let steps = steps.map(|step| Command::Directory(DirectoryCommand::Placement(step)));
    let replies = placed.cluster.execute(execute(0, 2000, steps.to_vec())).await;
    assert!(replies.iter().all(|reply| !reply.is_refusal()), "{replies:?}");
    let is_gone = || !placed.groups(1).has(group) && placed.listed(group, 1).is_none();
    placed.cluster.until("the replica is deleted", |_| is_gone()).await;
    assert_ne!(placed.add_replica(group, 1).await, replica);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blob_for_four_shards_on_two_stores_of_a_site_crosses_its_link_once() {
    const SIZE: usize = 2_000_000;
    const BLOBS: u64 = 4;
    let mut placed = Placed::start(&[0, 1, 2, 2, 2]).await;
    let mut shards = Vec::new();
    for node in [2, 3, 2, 3] {
        let group = placed.add_shard().await;
        placed.add_replica(group, node).await;
        shards.push(group.get());
    }
    let before = placed.cluster.between_sites()[&(0, 2)];
    for number in 10..10 + BLOBS {
        let blobs = [put(placed.cluster.blobs(0), number, SIZE)];
        let delivering = |&group: &u32| run(placed.groups(0), execute(group, number, vec![deliver(7, number, &blobs)]));
        futures::future::try_join_all(shards.iter().map(delivering)).await.unwrap();
        let has = |node| placed.cluster.blobs(node).contains(blobs[0]).unwrap();
        placed.cluster.until("both stores have the blob", |_| has(2) && has(3)).await;
        assert!(!has(4), "a store without these shards keeps nothing");
    }
    let crossed = placed.cluster.between_sites()[&(0, 2)] - before;
    let once = BLOBS * SIZE as u64;
    assert!((once..=once * 105 / 100).contains(&crossed), "{crossed} bytes for {once}");
}
