//! Tests of the plan for shards with listed replicas.

use std::time::Duration;

use super::*;

/// Stores a to d, each in the site of its name, with ids 1 to 4. Replicas 11 to 13 on a to c vote; 11 leads.
fn shard() -> (View, Vec<ShardReplica>) {
    let store = |(id, node): (u64, &str)| Store {
        node: node.to_owned(),
        replica: ReplicaId::new(id),
        site: node.to_owned(),
        state: StoreState::Active,
        has_room: true,
    };
    let stores: Vec<Store> = (1..).zip(["a", "b", "c", "d"]).map(store).collect();
    let replicas: Vec<_> = stores[..3].iter().map(|store| listed(store, ReplicaState::Member)).collect();
    let members = replicas.iter().map(|replica| member(replica, true)).collect();
    let home = Some("a".to_owned());
    (View { leader: ReplicaId::new(11), members, stores, home, gone_after: Duration::from_secs(600) }, replicas)
}

fn listed(store: &Store, state: ReplicaState) -> ShardReplica {
    let id = ReplicaId::new(store.replica.get() + 10);
    ShardReplica { id, node: store.node.parse().unwrap(), store: store.replica, is_voter: true, state }
}

fn member(replica: &ShardReplica, voter: bool) -> Member {
    Member {
        replica: replica.id,
        node: replica.node.to_string(),
        voter,
        lag: Some(0),
        silent: Duration::ZERO,
        steady: Duration::from_secs(3600),
        is_missing_blobs: Some(false),
        wrong_clock: false,
    }
}

/// Applies all actions until there is none left.
fn settle(view: &mut View, replicas: &mut [ShardReplica]) -> String {
    let mut done = Vec::new();
    while let Some(action) = plan(view, replicas, &BTreeSet::new()) {
        done.push(match action {
            Action::Advance(id, state) => {
                replicas.iter_mut().find(|replica| replica.id == id).unwrap().state = state;
                format!("{state:?} {id}")
            }
            Action::Change(Step::AddLearner { replica: id, .. }) => {
                view.members.push(member(replicas.iter().find(|replica| replica.id == id).unwrap(), false));
                format!("add {id}")
            }
            Action::Change(Step::Promote(id) | Step::Demote(id)) => {
                let member = view.members.iter_mut().find(|member| member.replica == id).unwrap();
                member.voter = !member.voter;
                format!("{} {id}", if member.voter { "promote" } else { "demote" })
            }
            Action::Change(Step::Remove(id)) => {
                view.members.retain(|member| member.replica != id);
                format!("remove {id}")
            }
            Action::Change(Step::TransferLeader(id)) => {
                view.leader = id;
                format!("lead {id}")
            }
        });
        assert!(done.len() < 20, "it never ends: {done:?}");
    }
    done.join(", ")
}

#[test]
fn leaving_leader_goes_after_its_replacement_votes() {
    let (mut view, mut replicas) = shard();
    assert_eq!(settle(&mut view, &mut replicas), "");
    replicas[0].state = ReplicaState::Leaving;
    replicas.push(listed(&view.stores[3], ReplicaState::Joining));
    assert_eq!(settle(&mut view, &mut replicas), "add 14, promote 14, Member 14, lead 12, remove 11, Removed 11");
}

#[test]
fn leaving_voter_stays_while_its_replacement_lacks_blobs_or_the_majority_needs_it() {
    let (mut view, mut replicas) = shard();
    replicas[2].state = ReplicaState::Leaving;
    replicas.push(listed(&view.stores[3], ReplicaState::Joining));
    view.members.push(Member { is_missing_blobs: Some(true), ..member(&replicas[3], false) });
    assert_eq!(settle(&mut view, &mut replicas), "");
    let (mut view, mut replicas) = shard();
    replicas[2].state = ReplicaState::Leaving;
    view.members[1].silent = Duration::from_secs(6);
    assert_eq!(settle(&mut view, &mut replicas), "");
}

#[test]
fn replica_of_a_replaced_disk_is_removed_and_not_added_again() {
    let (mut view, mut replicas) = shard();
    view.stores[2].replica = ReplicaId::new(5);
    assert_eq!(settle(&mut view, &mut replicas), "remove 13, Removed 13");
}

#[test]
fn unlisted_member_stays_until_it_is_gone() {
    let (mut view, mut replicas) = shard();
    view.members.push(member(&listed(&view.stores[3], ReplicaState::Member), true));
    assert_eq!(settle(&mut view, &mut replicas), "");
    view.members[3].silent = view.gone_after;
    assert_eq!(settle(&mut view, &mut replicas), "remove 14");
    assert_eq!(settle(&mut view, &mut []), "", "a shard without listed replicas keeps its members");
}

#[test]
fn copy_gets_no_vote_and_loses_the_one_it_has() {
    let (mut view, mut replicas) = shard();
    replicas.push(ShardReplica { is_voter: false, ..listed(&view.stores[3], ReplicaState::Joining) });
    assert_eq!(settle(&mut view, &mut replicas), "add 14, Member 14");
    (replicas[2].is_voter, replicas[3].is_voter) = (false, true);
    assert_eq!(settle(&mut view, &mut replicas), "promote 14, demote 13");
}

#[test]
fn leadership_moves_home_unless_the_link_is_narrow() {
    let (mut view, mut replicas) = shard();
    view.home = Some("c".to_owned());
    assert_eq!(plan(&view, &replicas, &BTreeSet::from(["c".to_owned()])), None);
    assert_eq!(settle(&mut view, &mut replicas), "lead 13");
}
