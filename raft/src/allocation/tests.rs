//! The allocator on a modelled cluster, with its invariants checked at each step.

use securanet_model::{
    GroupId, ReplicaId, SiteName, UnixMillis,
    level::Level,
    nodes::{NodeFacts, NodeState},
    placement::{Placement, ReplicaReport, ReplicaState, Shard, ShardState, spread},
};

use super::{preview::Model, *};

const GIB: u64 = 1 << 30;
const SITES: [&str; 3] = ["a", "b", "c"];

struct Cluster {
    model: Model,
    is_rebalancing: bool,
    noise: u64,
}

fn placement(name: &str, sites: &[&str], voters: u8, copies: &[&str]) -> Placement {
    let parse = |sites: &[&str]| -> Vec<SiteName> { sites.iter().map(|site| site.parse().unwrap()).collect() };
    Placement { name: name.parse().unwrap(), sites: parse(sites), voters, copies: parse(copies), is_restricted: false }
}

impl Cluster {
    /// Stores that each have all shards of these sizes, after the sites of `default` were named. The site of a store is
    /// the first character of its name.
    fn new(stores: &[&str], sizes: &[u64]) -> Self {
        let layout = Layout::initial(u32::try_from(sizes.len()).unwrap());
        let model = Model::of(&Input { layout: &layout, stores: &[], is_rebalancing: true, shard_bytes_max: 0 });
        let mut cluster = Self { model, is_rebalancing: true, noise: 0 };
        for name in stores {
            cluster.join(name, 4000 * GIB);
            let store = cluster.store(name);
            let replica = store.node.replica.unwrap();
            let inventory = store.inventory.as_mut().unwrap();
            inventory.used_bytes = sizes.iter().sum();
            inventory.replicas.extend(sizes.iter().zip(1..).map(|(size, number)| ReplicaReport {
                group: GroupId::new(number),
                replica,
                placement: None,
                is_leader: false,
                is_voter: true,
                is_complete: true,
                applied: None,
                level: Level::NEWEST,
                accounts: 1,
                size_bytes: *size,
            }));
        }
        cluster.commit(&PlacementCommand::Set(placement("default", &SITES, 3, &[])));
        cluster
    }

    fn join(&mut self, name: &str, capacity_bytes: u64) {
        let site = name[..1].parse().unwrap();
        let facts = NodeFacts { name: name.parse().unwrap(), site, store: true, gateway: false, address: None };
        let replica = Some(ReplicaId::new(self.model.stores.len() as u64 + 1));
        let node = Node { facts, state: NodeState::Active, replica, joined: UnixMillis::new(0) };
        let disk_bytes = 100_000 * GIB;
        let inventory = Inventory { capacity_bytes, disk_bytes, disk_free_bytes: disk_bytes, ..Inventory::default() };
        self.model.stores.push(StoreView { node, inventory: Some(inventory), is_gone: false, is_narrow: false });
    }

    fn store(&mut self, name: &str) -> &mut StoreView {
        self.model.stores.iter_mut().find(|store| store.node.facts.name.as_str() == name).unwrap()
    }

    fn fail(&mut self, name: &str) {
        let store = self.store(name);
        store.inventory = None;
        store.is_gone = true;
    }

    fn layout(&self) -> &Layout {
        &self.model.outcome.layout
    }

    fn input(&self) -> Input<'_> {
        Input {
            layout: self.layout(),
            stores: &self.model.stores,
            is_rebalancing: self.is_rebalancing,
            shard_bytes_max: 256 * GIB,
        }
    }

    fn commit(&mut self, command: &PlacementCommand) {
        let nodes: Vec<_> = self.model.stores.iter().map(|store| store.node.clone()).collect();
        self.model.outcome.layout = self.layout().after(command, &nodes).unwrap();
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.noise = spread(self.noise);
        self.noise % bound
    }

    /// Plans and carries out steps in random order, until nothing is left.
    fn settle(&mut self) {
        for _ in 0..5000 {
            let step = plan(&self.input());
            let before = self.layout().clone();
            if let Some(step) = &step {
                self.commit(step);
                assert_ne!(*self.layout(), before, "{step:?} changes nothing");
                self.check(&before, step);
            }
            for index in 0..self.layout().shards.len() {
                if step.is_none() || self.below(4) == 0 {
                    self.model.carry_out(index);
                }
            }
            if step.is_none() && *self.layout() == before {
                return;
            }
        }
        panic!("the allocator does not converge: {:?}", plan(&self.input()));
    }

    fn check(&self, before: &Layout, step: &PlacementCommand) {
        let members = |shard: &Shard| shard.listed().iter().filter(|one| one.state == ReplicaState::Member).count();
        for shard in before.shards_in_use() {
            let now = members(self.layout().shard(shard.group).unwrap());
            assert!(now >= members(shard).min(3), "{step:?} leaves too few members");
        }
        if let PlacementCommand::AddReplica { group, node, .. } = step {
            let store = self.model.stores.iter().find(|store| store.node.facts.name == *node).unwrap();
            assert!(before.placement_of(*group).unwrap().includes(&store.node.facts.site), "{step:?}");
            assert!(store.inventory.is_some() && store.node.state == NodeState::Active, "{step:?}");
        }
        for inventory in self.model.stores.iter().filter_map(|store| store.inventory.as_ref()) {
            assert!(inventory.used_bytes * 10 <= inventory.capacity_bytes * 9, "a store is too full at {step:?}");
        }
    }

    fn count(&self, name: &str) -> usize {
        self.layout().shards.iter().flat_map(Shard::listed).filter(|replica| replica.node.as_str() == name).count()
    }

    fn copied(&self) -> u64 {
        self.model.outcome.links.values().sum()
    }

    fn kinds(&self) -> Vec<ProblemKind> {
        let mut kinds: Vec<_> = problems(&self.input()).iter().map(|problem| problem.kind).collect();
        kinds.dedup();
        kinds
    }
}

fn three(sizes: &[u64]) -> Cluster {
    Cluster::new(&["a1", "b1", "c1"], sizes)
}

#[test]
fn second_store_of_each_site_takes_half() {
    for (seed, unit) in (0..40).zip([100, 1 << 16, GIB].into_iter().cycle()) {
        let sizes: Vec<u64> = (0..8).map(|shard| unit * (85 + spread(seed * 8 + shard) % 30)).collect();
        let total: u64 = sizes.iter().sum();
        let mut cluster = three(&sizes);
        cluster.noise = seed;
        ["a2", "b2", "c2"].into_iter().for_each(|name| cluster.join(name, 4000 * GIB));
        let predicted = preview(&cluster.input());
        cluster.settle();
        assert!(cluster.copied() * 10 <= 3 * total * 6, "{sizes:?}");
        assert_eq!(predicted.links, cluster.model.outcome.links);
        assert!(predicted.links.keys().all(|(from, to)| from == to));
        for store in &cluster.model.stores {
            assert!(store.inventory.as_ref().unwrap().used_bytes * 10 <= total * 6, "{sizes:?}");
            assert_eq!(cluster.count(store.node.facts.name.as_str()), 4, "{sizes:?}");
        }
    }
}

#[test]
fn store_receives_one_replica_at_a_time_and_by_capacity() {
    let mut cluster = three(&[GIB; 8]);
    cluster.join("a2", 12_000 * GIB);
    cluster.is_rebalancing = false;
    assert_eq!((plan(&cluster.input()), cluster.kinds()), (None, vec![ProblemKind::RebalancingWaits]));
    cluster.is_rebalancing = true;
    cluster.commit(&plan(&cluster.input()).unwrap());
    assert_eq!(plan(&cluster.input()), None);
    cluster.settle();
    assert_eq!([cluster.count("a1"), cluster.count("a2")], [2, 6]);
}

#[test]
fn small_or_narrow_store_gets_no_replica() {
    let mut cluster = three(&[10 * GIB; 8]);
    cluster.join("a2", 11 * GIB);
    cluster.join("b2", 4000 * GIB);
    cluster.store("b2").is_narrow = true;
    cluster.fail("a1");
    cluster.settle();
    assert_eq!((cluster.copied(), cluster.kinds()), (0, vec![ProblemKind::MissingReplica]));
    assert_eq!(cluster.count("a1"), 8, "the only replicas of a site stay listed");
}

#[test]
fn naming_the_sites_of_default_copies_nothing() {
    let mut cluster = Cluster::new(&["a1", "a2", "b1", "b2", "c1", "d1"], &[GIB; 8]);
    cluster.settle();
    assert_eq!(cluster.copied(), 0);
    assert_eq!(["a1", "a2", "b1", "b2", "c1", "d1"].map(|name| cluster.count(name)), [4, 4, 4, 4, 8, 0]);
}

#[test]
fn gone_and_draining_stores_are_replaced_in_their_site_without_rebalancing() {
    let mut cluster = three(&[GIB; 8]);
    cluster.is_rebalancing = false;
    ["a2", "b2", "d1"].into_iter().for_each(|name| cluster.join(name, 4000 * GIB));
    cluster.fail("a1");
    cluster.store("b1").node.state = NodeState::Draining;
    cluster.settle();
    assert_eq!(["a1", "a2", "b1", "b2", "d1"].map(|name| cluster.count(name)), [0, 8, 0, 8, 0]);
}

#[test]
fn copy_to_a_gone_store_is_cancelled() {
    let mut cluster = three(&[GIB; 8]);
    cluster.join("a2", 4000 * GIB);
    cluster.commit(&plan(&cluster.input()).unwrap());
    cluster.fail("a2");
    cluster.settle();
    assert_eq!([cluster.count("a1"), cluster.count("a2")], [8, 0]);
}

#[test]
fn shard_whose_founder_is_gone_is_founded_again() {
    let mut cluster = Cluster::new(&["a1", "a2", "b1", "c1"], &[0; 8]);
    cluster.settle();
    cluster.commit(&PlacementCommand::Add(placement("europe", &SITES, 3, &[])));
    let step = plan(&cluster.input()).unwrap();
    let PlacementCommand::AddShard { node, .. } = &step else { panic!("{step:?}") };
    cluster.commit(&step);
    cluster.fail(node.as_str());
    cluster.settle();
    assert!(cluster.layout().shards.iter().all(|shard| shard.state == ShardState::Open && shard.listed().len() == 3));
    assert_eq!(cluster.count(node.as_str()), 0);
}

#[test]
fn full_shards_are_closed_and_another_is_added() {
    let mut cluster = three(&[257 * GIB, 300 * GIB, 250 * GIB, 210 * GIB]);
    cluster.settle();
    let states: Vec<_> = cluster.layout().shards.iter().map(|shard| shard.state).collect();
    assert_eq!(states, [ShardState::Full, ShardState::Full, ShardState::Open, ShardState::Open, ShardState::Open]);
}

#[test]
fn random_changes_converge_to_the_placements() {
    for seed in 0..20 {
        let sizes: Vec<u64> = (0..8).map(|shard| spread(seed * 8 + shard) % (100 * GIB)).collect();
        let mut cluster = Cluster::new(&["a1", "a2", "b1", "b2", "c1", "c2", "d1", "d2"], &sizes);
        cluster.noise = seed;
        cluster.commit(&PlacementCommand::Add(placement("europe", &SITES, 5, &["d"])));
        for round in 3..7 {
            cluster.settle();
            let mut sites = ["a", "b", "c", "d"];
            sites.rotate_left(usize::try_from(cluster.below(4)).unwrap());
            let capacity = (2000 + cluster.below(6000)) * GIB;
            cluster.join(&format!("{}{round}", sites[0]), capacity);
            match cluster.below(4) {
                0 => cluster.fail(&format!("{}1", sites[0])),
                1 => cluster.store(&format!("{}1", sites[0])).node.state = NodeState::Draining,
                2 => cluster.commit(&PlacementCommand::Set(placement("default", &sites[..3], 3, &[]))),
                _ => cluster.commit(&PlacementCommand::Set(placement("europe", &sites[..3], 5, &sites[3..]))),
            }
        }
        cluster.settle();
        assert_eq!(problems(&cluster.input()), [], "seed {seed}");
        for shard in &cluster.layout().shards {
            let placement = &cluster.layout().placements[&shard.placement];
            let voters = shard.listed().iter().filter(|replica| replica.is_voter).count();
            let copies = shard.listed().len() - voters;
            assert_eq!((voters, copies), (usize::from(placement.voters), placement.copies.len()), "seed {seed}");
            assert_eq!(shard.state, ShardState::Open, "seed {seed}");
        }
    }
}

#[test]
fn shard_with_mail_is_not_founded_again_after_a_recovery() {
    // The recovered directory group has shard 1 as being created: a1 founds it, b1 joins, and c1 is not listed.
    let recovered = || {
        let mut cluster = three(&[GIB]);
        let shard = &mut cluster.model.outcome.layout.shards[0];
        shard.state = ShardState::Creating;
        let replicas = shard.replicas.as_mut().unwrap();
        replicas.truncate(2);
        (replicas[0].state, replicas[1].state) = (ReplicaState::Leaving, ReplicaState::Joining);
        cluster.store("a1").node.state = NodeState::Removed;
        cluster
    };
    let removes = |cluster: &Cluster| {
        matches!(plan(&cluster.input()), Some(PlacementCommand::Advance { state: ReplicaState::Removed, .. }))
    };
    let empty = |cluster: &mut Cluster, name: &str| cluster.store(name).inventory.as_mut().unwrap().replicas.clear();
    let mut cluster = recovered();
    empty(&mut cluster, "b1");
    assert!(!removes(&cluster), "an unlisted replica has mail");
    cluster.store("c1").inventory = None;
    assert!(!removes(&cluster), "a store has not reported yet");
    let mut cluster = recovered();
    empty(&mut cluster, "c1");
    cluster.fail("b1");
    assert!(!removes(&cluster), "the survivor is still stopped");
    let mut cluster = recovered();
    empty(&mut cluster, "b1");
    empty(&mut cluster, "c1");
    assert!(removes(&cluster));
}

#[test]
fn member_that_its_store_lacks_is_replaced() {
    let mut cluster = three(&[GIB; 4]);
    cluster.store("c1").inventory.as_mut().unwrap().replicas.truncate(3);
    let (group, replica) = (GroupId::new(4), ReplicaId::new(3));
    let step = PlacementCommand::Advance { group, replica, state: ReplicaState::Leaving };
    assert_eq!(plan(&cluster.input()), Some(step.clone()));
    cluster.commit(&step);
    cluster.settle();
    assert_eq!((cluster.count("c1"), cluster.copied(), cluster.kinds()), (4, GIB, Vec::new()));
}

#[test]
fn failed_step_delays_no_other_shard() {
    let mut cluster = Cluster::new(&["a1", "b1", "c1"], &[GIB, GIB]);
    cluster.join("a2", 4000 * GIB);
    cluster.fail("a1");
    let mut failed = Vec::new();
    for number in [1, 2] {
        let step = plan_except(&cluster.input(), &failed).unwrap();
        assert!(matches!(&step, PlacementCommand::AddReplica { group, .. } if group.get() == number), "{step:?}");
        failed.push(step);
    }
    assert!(matches!(plan_except(&cluster.input(), &failed), Some(PlacementCommand::AddShard { .. })));
}
