//! Tests of the placement plan: examples in tables, and properties of every plan.

use super::*;

const LONG: Duration = Duration::from_secs(3600);

/// Active stores with their sites, as `A:east`; replica ids count from 1.
fn stores(stores: &str) -> Vec<Store> {
    let one = |(number, store): (u64, &str)| {
        let (node, site) = store.split_once(':').unwrap();
        let replica = ReplicaId::new(number);
        Store { node: node.to_owned(), replica, site: site.to_owned(), state: StoreState::Active, has_room: true }
    };
    (1..).zip(stores.split_whitespace()).map(one).collect()
}

fn member(store: &Store, voter: bool) -> Member {
    Member {
        replica: store.replica,
        node: store.node.clone(),
        voter,
        lag: Some(0),
        silent: Duration::ZERO,
        steady: LONG,
        is_missing_blobs: Some(false),
        wrong_clock: false,
    }
}

/// A group on these stores, all of them voters; the first one leads.
fn view(all: &str) -> View {
    let stores = stores(all);
    let members = stores.iter().map(|store| member(store, true)).collect();
    View { leader: ReplicaId::new(1), members, stores, home: None, gone_after: Duration::from_secs(600) }
}

impl View {
    fn member_mut(&mut self, replica: u64) -> &mut Member {
        self.members.iter_mut().find(|member| member.replica == ReplicaId::new(replica)).unwrap()
    }

    fn store_mut(&mut self, node: &str) -> &mut Store {
        self.stores.iter_mut().find(|store| store.node == node).unwrap()
    }

    fn silence(&mut self, replica: u64, seconds: u64) {
        let member = self.member_mut(replica);
        (member.silent, member.steady) = (Duration::from_secs(seconds), Duration::ZERO);
    }

    fn voters(&self) -> Vec<&str> {
        let mut voters: Vec<_> = self.members.iter().filter(|m| m.voter).map(|m| m.node.as_str()).collect();
        voters.sort_unstable();
        voters
    }

    fn has_living_majority(&self) -> bool {
        let voters = || self.members.iter().filter(|member| member.voter);
        voters().filter(|member| member.is_alive()).count() * 2 > voters().count()
    }

    /// Applies a step, and checks that it was allowed.
    fn apply(&mut self, step: &Step) {
        let leader = self.leader;
        match step {
            Step::AddLearner { replica, node } => {
                assert!(self.members.iter().all(|member| member.node != *node), "{node} has a replica already");
                let store = self.stores.iter().find(|store| store.replica == *replica && store.node == *node).unwrap();
                self.members.push(member(store, false));
            }
            Step::Promote(replica) => {
                let learner = self.member_mut(replica.get());
                assert!(!learner.voter && learner.is_fit(), "{learner:?}");
                learner.voter = true;
            }
            Step::Demote(replica) => {
                assert!(*replica != leader && std::mem::take(&mut self.member_mut(replica.get()).voter), "{replica}");
            }
            Step::Remove(replica) => {
                let before = self.members.len();
                self.members.retain(|member| member.replica != *replica);
                assert!(*replica != leader && self.members.len() + 1 == before, "{replica}");
            }
            Step::TransferLeader(replica) => {
                let next = self.member_mut(replica.get());
                assert!(*replica != leader && next.voter && next.is_fit(), "{next:?}");
                self.leader = *replica;
            }
        }
    }

    /// Applies all steps until there is none left.
    fn settle(&mut self) -> Vec<String> {
        let mut steps = Vec::new();
        while let Some(step) = plan(self) {
            let before = self.has_living_majority();
            self.apply(&step);
            assert!(!before || self.has_living_majority(), "{step:?} took the majority: {self:?}");
            steps.push(match step {
                Step::AddLearner { node, .. } => format!("add {node}"),
                Step::Promote(replica) => format!("promote {replica}"),
                Step::Demote(replica) => format!("demote {replica}"),
                Step::Remove(replica) => format!("remove {replica}"),
                Step::TransferLeader(replica) => format!("lead {replica}"),
            });
            assert!(steps.len() < 60, "it never ends: {steps:?} {self:?}");
        }
        steps
    }
}

#[test]
fn group_grows_to_an_odd_number_of_voters_without_a_majority_in_one_site() {
    let cases = [
        ("A:x", "A"),
        // Two stores both vote: acknowledged data is on both.
        ("A:x B:x", "A B"),
        ("A:x B:y", "A B"),
        ("A:x B:x C:x", "A B C"),
        ("A:x B:x C:y D:y", "A B C"),
        ("A:x B:y C:z", "A B C"),
        ("A:x B:x C:y D:z", "A C D"),
        ("A:x B:x C:y D:y E:z", "A B C D E"),
        ("A:x B:x C:x D:y E:z", "A D E"),
        ("A:x B:x C:y D:y E:z F:z", "A B C D E"),
        ("A:a B:b C:c D:d", "A B C"),
        ("A:a B:b C:c D:d E:e", "A B C D E"),
        ("A:x B:x C:x D:x E:x F:x G:x", "A B C D E"),
    ];
    for (all, voters) in cases {
        let mut view = view(all);
        view.members.truncate(1);
        let steps = view.settle();
        assert_eq!(view.voters().join(" "), voters, "{all}: {steps:?}");
        assert_eq!(view.members.len(), view.stores.len(), "{all}: every store has a replica");
        assert_eq!(view.leader, ReplicaId::new(1));
        // The plan does not depend on the order of the view.
        view.stores.reverse();
        view.members.reverse();
        assert_eq!(plan(&view), None, "{all}");
    }
}

#[test]
fn learner_is_promoted_when_it_has_caught_up_and_has_all_blobs() {
    let mut view = view("A:x B:y C:z");
    for replica in [2, 3] {
        view.member_mut(replica).voter = false;
        view.member_mut(replica).lag = Some(NEAR_ENTRIES + 1);
    }
    assert_eq!(plan(&view), None);
    view.member_mut(3).lag = Some(NEAR_ENTRIES);
    assert_eq!(plan(&view), Some(Step::Promote(ReplicaId::new(3))));
    view.member_mut(3).is_missing_blobs = None;
    assert_eq!(plan(&view), None, "it is not known whether it has all blobs");
    view.member_mut(3).is_missing_blobs = Some(false);
    view.silence(3, 6);
    assert_eq!(plan(&view), None);
    view.silence(3, 0);
    view.member_mut(2).is_missing_blobs = Some(true);
    assert_eq!(plan(&view), Some(Step::Promote(ReplicaId::new(3))), "a learner blocks only its own promotion");
    view.member_mut(2).voter = true;
    assert_eq!(plan(&view), None, "nothing changes while a voter is missing blobs");
}

/// The voters of a group that grows from its first store, within limits.
fn grown(all: &str, change: impl Fn(&mut Limits)) -> String {
    let mut view = view(all);
    view.members.truncate(1);
    let mut limits = Limits::new(&view, BTreeSet::new());
    change(&mut limits);
    while let Some(step) = plan_within(&view, &limits) {
        view.apply(&step);
    }
    assert_eq!(view.members.len(), view.stores.len());
    view.voters().join(" ")
}

#[test]
fn store_behind_a_narrow_link_votes_only_without_three_others() {
    let narrow = |limits: &mut Limits| limits.narrow = BTreeSet::from(["B".to_owned()]);
    assert_eq!(grown("A:w B:x", narrow), "A B");
    assert_eq!(grown("A:w B:x C:y", narrow), "A B C");
    assert_eq!(grown("A:w B:x C:y D:z", narrow), "A C D");
}

#[test]
fn voters_follow_the_named_sites() {
    let named = |limits: &mut Limits| {
        limits.sites = ["x", "y", "z"].map(str::to_owned).to_vec();
        limits.voters_max = 3;
    };
    assert_eq!(grown("A:w B:x C:x D:y E:y F:z", named), "B D F");
}

#[test]
fn silent_voter_is_replaced_after_the_limit_and_not_restored() {
    let mut view = view("A:x B:y C:z");
    view.silence(3, 599);
    assert_eq!(plan(&view), None);
    view.silence(3, 6000);
    assert_eq!(plan(&view), None, "there is no other store");
    view.stores.extend(stores("A:x B:y C:z D:z").pop());
    view.silence(3, 599);
    assert_eq!(view.clone().settle(), ["add D"], "it is still waited for");
    view.silence(3, 600);
    let mut behind = view.clone();
    let learner = member(&behind.stores[3], false);
    behind.members.push(Member { lag: Some(5000), ..learner });
    assert_eq!(plan(&behind), None, "a voter without a replacement stays");
    assert_eq!(view.settle(), ["add D", "promote 4", "demote 3"]);
    view.silence(3, 0);
    assert_eq!(plan(&view), None, "current voters stay");
}

#[test]
fn store_with_a_new_disk_gets_a_new_replica() {
    let mut view = view("A:x B:y C:z");
    view.silence(3, 20);
    view.store_mut("C").replica = ReplicaId::new(13);
    assert_eq!(view.settle(), ["remove 3", "add C", "promote 13"]);
    // With two voters, the group has no majority without the second, and nothing can be changed.
    let mut two = self::view("A:x B:y");
    two.silence(2, 20);
    two.store_mut("B").replica = ReplicaId::new(12);
    assert!(!two.has_living_majority());
}

#[test]
fn removed_store_leaves_at_once_and_draining_one_when_its_vote_is_replaced() {
    let mut removed = view("A:x B:y C:z D:z");
    removed.member_mut(4).voter = false;
    removed.store_mut("C").state = StoreState::Removed;
    assert_eq!(removed.settle(), ["remove 3", "promote 4"]);

    let mut draining = view("A:x B:y C:z D:z");
    draining.member_mut(4).voter = false;
    draining.store_mut("C").state = StoreState::Draining;
    draining.member_mut(4).lag = Some(5000);
    assert_eq!(draining.clone().settle(), [""; 0], "the one that replaces it is not near yet");
    let mut away = draining.clone();
    away.silence(4, 60);
    assert_eq!(away.settle(), ["demote 3"], "the one that would replace it is away");
    draining.member_mut(4).lag = Some(0);
    assert_eq!(draining.settle(), ["promote 4", "demote 3"]);

    let mut three = view("A:x B:y C:z");
    three.store_mut("C").state = StoreState::Draining;
    assert_eq!(three.settle(), ["demote 3"], "there is no other store");

    let mut leader = view("A:x B:y C:z D:x");
    leader.member_mut(4).voter = false;
    leader.store_mut("A").state = StoreState::Draining;
    assert_eq!(leader.settle(), ["promote 4", "lead 2", "demote 1"]);
}

#[test]
fn store_with_a_full_disk_keeps_its_vote_and_gets_no_new_replica() {
    let mut spare = view("A:x B:y C:z D:z");
    spare.member_mut(4).voter = false;
    spare.silence(3, 700);
    let mut full = spare.clone();
    full.store_mut("D").has_room = false;
    assert_eq!(full.settle(), [""; 0], "a failed store may come back");
    assert_eq!(spare.settle(), ["promote 4", "demote 3"]);
    let mut new = view("A:x B:y C:z");
    new.members.truncate(2);
    new.store_mut("C").has_room = false;
    assert_eq!(new.clone().settle(), [""; 0]);
    new.store_mut("C").has_room = true;
    assert_eq!(new.settle(), ["add C", "promote 3"]);
    // It does not count where more voters are needed.
    let mut five = view("A:x B:x C:y D:z E:z");
    for (replica, node) in [(2, "B"), (5, "E")] {
        five.member_mut(replica).voter = false;
        five.store_mut(node).has_room = node != "E";
    }
    assert_eq!(five.settle(), [""; 0]);
    let mut voter = view("A:x B:y C:z");
    voter.store_mut("B").has_room = false;
    assert_eq!(voter.settle(), [""; 0]);
}

#[test]
fn voter_stays_when_the_group_would_lose_its_majority() {
    let mut view = view("A:x B:y C:z");
    view.silence(3, 20);
    view.store_mut("B").state = StoreState::Removed;
    assert_eq!(plan(&view), None, "one of two would be alive");
    view.silence(3, 4);
    assert_eq!(plan(&view), Some(Step::Remove(ReplicaId::new(2))));
}

#[test]
fn leadership_moves_to_the_home_site_when_a_voter_there_is_steady() {
    let mut view = view("A:x B:y C:z");
    view.home = Some("z".to_owned());
    view.member_mut(3).steady = Duration::from_secs(29);
    assert_eq!(plan(&view), None);
    view.member_mut(3).steady = Duration::from_secs(30);
    assert_eq!(plan(&view), Some(Step::TransferLeader(ReplicaId::new(3))));
    view.member_mut(3).lag = Some(NEAR_ENTRIES + 1);
    assert_eq!(plan(&view), None);
    view.member_mut(3).lag = Some(0);
    view.member_mut(3).is_missing_blobs = None;
    assert_eq!(plan(&view), None);
    view.home = Some("nowhere".to_owned());
    assert_eq!(plan(&view), None);
    // A voter in the home site, even where the order of names would select none.
    let mut six = self::view("A:a B:b C:c D:d E:e F:f");
    six.members.truncate(1);
    six.home = Some("f".to_owned());
    six.settle();
    assert_eq!(six.voters(), ["A", "B", "C", "D", "F"]);
    assert_eq!(six.leader, ReplicaId::new(6));
}

#[test]
fn leader_with_a_wrong_clock_transfers_leadership_first_to_a_right_one() {
    let mut view = view("A:x B:y C:z D:z");
    view.home = Some("x".to_owned());
    // There is another step to do.
    view.members.pop();
    view.member_mut(1).wrong_clock = true;
    assert_eq!(plan(&view), Some(Step::TransferLeader(ReplicaId::new(2))));
    view.member_mut(2).wrong_clock = true;
    assert_eq!(plan(&view), Some(Step::TransferLeader(ReplicaId::new(3))));
    view.member_mut(3).wrong_clock = true;
    assert!(matches!(plan(&view), Some(Step::AddLearner { .. })), "no other clock is better");
    // The home site's voter has a wrong clock: leadership stays where it is.
    let mut away = self::view("A:x B:y C:z");
    away.home = Some("y".to_owned());
    away.member_mut(2).wrong_clock = true;
    assert_eq!(plan(&away), None);
    away.member_mut(2).wrong_clock = false;
    assert_eq!(plan(&away), Some(Step::TransferLeader(ReplicaId::new(2))));
}

/// xorshift64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }

    fn one_in(&mut self, odds: u64) -> bool {
        self.below(odds) == 0
    }
}

/// A random start: stores in up to four sites, random members and votes, old replicas, and a leader that is alive.
fn anything(random: &mut Random) -> View {
    let sites = random.below(4) + 1;
    let count = random.below(7) + 2;
    let all: Vec<_> =
        (0..count).map(|n| format!("{}:site-{}", (b'A' + n as u8) as char, random.below(sites))).collect();
    let mut view = view(&all.join(" "));
    view.members.retain(|member| member.replica.get() <= 2 || random.below(3) > 0);
    for member in &mut view.members {
        member.voter = member.replica.get() == 1 || random.below(3) > 0;
    }
    // The second store stays active, so that there is a possible leader.
    for (at, store) in view.stores.iter_mut().enumerate().filter(|(at, _)| *at != 1) {
        match random.below(6) {
            0 => store.state = StoreState::Draining,
            1 => store.state = StoreState::Removed,
            2 => store.replica = ReplicaId::new(100 + at as u64),
            _ => {}
        }
    }
    if random.one_in(3) {
        view.members.push(member(&stores("A:x B:x Z:x").remove(2), random.one_in(2)));
        view.members.last_mut().unwrap().replica = ReplicaId::new(77);
    }
    view.home = (!random.one_in(4)).then(|| format!("site-{}", random.below(sites)));
    view
}

#[test]
fn plan_reaches_its_goal_from_any_start_with_all_stores_alive() {
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    for round in 0..20_000 {
        let start = anything(&mut random);
        let mut view = start.clone();
        let steps = view.settle();
        let context = || format!("round {round}: {start:#?}\n{steps:?}\n{view:#?}");
        let active = || view.stores.iter().filter(|store| store.state == StoreState::Active);
        let draining = start.members.iter().filter(|member| {
            let own = |store: &&Store| store.replica == member.replica && store.node == member.node;
            view.stores.iter().find(own).is_some_and(|store| store.state == StoreState::Draining)
        });
        let draining: BTreeSet<_> = draining.map(|member| member.replica).collect();
        let count = active().count();
        let expected = active().map(|store| store.replica).chain(draining.iter().copied()).collect();
        let members: BTreeSet<_> = view.members.iter().map(|member| member.replica).collect();
        assert_eq!(members, expected, "{}", context());
        assert!(!view.members.iter().any(|member| member.voter && draining.contains(&member.replica)), "{}", context());
        let voters: Vec<_> = view.members.iter().filter(|member| member.voter).collect();
        let site = |node: &str| view.stores.iter().find(|store| store.node == node).unwrap().site.clone();
        let mut by_site: BTreeMap<String, usize> = BTreeMap::new();
        voters.iter().for_each(|voter| *by_site.entry(site(&voter.node)).or_default() += 1);
        assert!(voters.len() % 2 == 1 || count == 2 && voters.len() == 2, "{}", context());
        assert!(voters.len() >= count.min(3) && voters.len() <= VOTERS_MAX, "{}", context());
        let sites: BTreeSet<_> = active().map(|store| &store.site).collect();
        if sites.len() >= 3 {
            assert!(by_site.values().all(|votes| votes * 2 < voters.len()), "a site has a majority: {}", context());
        }
        if let Some(home) = view.home.as_ref().filter(|home| sites.contains(home)) {
            let leader = view.members.iter().find(|member| member.replica == view.leader).unwrap();
            assert_eq!(site(&leader.node), *home, "{}", context());
        }
    }
}

#[test]
fn no_step_takes_the_majority_whichever_members_fail() {
    let mut random = Random(0x2545_f491_4f6c_dd1d);
    let (mut stuck, mut steps) = (0, 0);
    for _ in 0..50_000 {
        let mut view = anything(&mut random);
        let leader = view.leader;
        for member in view.members.iter_mut().filter(|member| member.replica != leader) {
            member.silent = Duration::from_secs([0, 0, 0, 4, 20, 700][random.below(6) as usize]);
            member.steady = Duration::from_secs([3600, 10][random.below(2) as usize]);
            member.lag = [Some(0), Some(5000), None][random.below(3) as usize];
            member.is_missing_blobs = [Some(false), Some(false), Some(false), None][random.below(4) as usize];
            member.wrong_clock = random.one_in(6);
        }
        if random.one_in(4) {
            let at = random.below(view.members.len() as u64) as usize;
            view.members[at].is_missing_blobs = Some(true);
        }
        stuck += u32::from(!view.has_living_majority());
        steps += view.settle().len();
    }
    assert!(stuck > 500 && steps > 50_000, "this tests little: {stuck} without a majority, {steps} steps");
}

#[test]
fn spare_replica_is_promoted_before_a_new_one_is_added() {
    let mut view = view("A:a B:b C:c D:d");
    view.member_mut(2).voter = false;
    // D comes back on an empty disk, under a new replica id.
    view.store_mut("D").replica = ReplicaId::new(9);
    view.silence(4, 20);
    assert_eq!(view.settle(), ["remove 4", "promote 2", "add D"]);
}

#[test]
fn learner_is_not_promoted_before_its_link_is_measured() {
    for (bytes_per_second, step) in [(None, None), (Some(1 << 20), Some(Step::Promote(ReplicaId::new(2))))] {
        let mut view = view("A:x B:y");
        view.member_mut(2).voter = false;
        links::wait_for_rates(
            &mut view,
            &[crate::LinkStatus { node: "B".to_owned(), round_trip: None, bytes_per_second }],
        );
        assert_eq!(plan(&view), step);
    }
}

#[test]
fn leader_behind_a_narrow_link_hands_over_even_at_home() {
    let planned = |all: &str, narrow: &str| {
        let view = View { home: Some("x".to_owned()), ..view(all) };
        plan_within(&view, &Limits::new(&view, narrow.split(' ').map(str::to_owned).collect()))
    };
    assert_eq!(planned("A:x B:y C:z", "B C"), Some(Step::TransferLeader(ReplicaId::new(2))));
    assert_eq!(planned("A:x B:x C:y D:y E:z", "C D E"), Some(Step::TransferLeader(ReplicaId::new(3))));
    assert_eq!(planned("A:x B:y C:z", "C"), None);
    assert_eq!(planned("A:x B:y", "B"), None);
}
