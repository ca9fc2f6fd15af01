//! A renewed cluster has no old node, has mailboxes for all accounts, and repeats no number.

use securanet_kv::memory::MemoryStore;
use securanet_model::{
    Answer, DomainId, DomainName, Epoch, Query, ReplicaId, Reply, TenantId,
    account::{AccountAnswer, AccountQuery, MailboxInfo},
    directory::{DirectoryAnswer, DirectoryQuery, DirectoryReply, Quota},
    nodes::NodeFacts,
};

use super::*;
use crate::harness::START;

const SHARD: GroupId = GroupId::new(1);

fn run(state: &MemoryStore, group: GroupId, command: Command) -> Reply {
    let reply = step(state, group, |tx| apply_command(tx, START, &command)).unwrap();
    assert!(!reply.is_refusal(), "{reply:?}");
    reply
}

fn change(state: &MemoryStore, command: DirectoryCommand) -> Reply {
    run(state, GroupId::DIRECTORY, Command::Directory(command))
}

fn query(state: &MemoryStore, query: DirectoryQuery) -> DirectoryAnswer {
    crate::directory::answer(&view(state, GroupId::DIRECTORY), &query).unwrap()
}

fn account(id: u64) -> AccountRef {
    AccountRef { id: AccountId::new(id), epoch: Epoch::new(0) }
}

fn found(state: &MemoryStore, name: &str) -> Reply {
    let facts = NodeFacts {
        name: name.parse().unwrap(),
        site: "site".parse().unwrap(),
        store: true,
        gateway: false,
        address: Some("store:2600".to_owned()),
    };
    change(state, DirectoryCommand::FoundCluster(facts))
}

/// Ann (1) has mailboxes, Bob (2) has none, and the directory does not have the accounts from 3 on.
fn restored() -> MemoryStore {
    let state = MemoryStore::new();
    let tenant = TenantId::new(1);
    let quota = Quota::default();
    change(
        &state,
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: 1 },
    );
    found(&state, "old");
    change(&state, DirectoryCommand::CreateDomain { tenant, name: DomainName::parse("a.example").unwrap() });
    for address in ["ann@a.example", "bob@a.example"] {
        let address = Address::parse(address).unwrap();
        change(&state, DirectoryCommand::CreateAccount { address, display_name: String::new(), password: None, quota });
    }
    for id in (1..=ACCOUNTS_PER_STEP as u64 + 3).filter(|id| *id != 2) {
        let provision = AccountCommand::Provision { tenant, domain: DomainId::new(1), quota };
        run(&state, SHARD, Command::Account(account(id), provision));
    }
    state
}

fn renew_after(state: &MemoryStore, seconds: u64) -> Renewed {
    renew(state, &Renewal { cluster: [9; 16], restored: START, now: START.plus_millis(seconds * 1000) }).unwrap()
}

fn mailboxes(state: &MemoryStore, id: u64) -> Vec<MailboxInfo> {
    let space = Space { group: SHARD, generation: 0 };
    match crate::answer(state, space, &Query::Account(account(id), AccountQuery::Mailboxes)).unwrap() {
        Answer::Account(AccountAnswer::Mailboxes(mailboxes)) => mailboxes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn renewed_directory_keeps_its_keys_and_is_paused_without_nodes() {
    let state = restored();
    renew_after(&state, 10);
    let cluster = Cluster { id: [9; 16], content_key: [2; 32], login_key: [3; 32], shards: 1 };
    assert_eq!(query(&state, DirectoryQuery::Cluster), DirectoryAnswer::Cluster(Some(cluster)));
    assert_eq!(query(&state, DirectoryQuery::Nodes), DirectoryAnswer::Nodes(Vec::new()));
    let paused = (CLUSTER_PAUSED.to_owned(), Scope::Cluster, "true".to_owned());
    assert_eq!(query(&state, DirectoryQuery::Policies), DirectoryAnswer::Policies(vec![paused]));
    assert_eq!(level::level(&view(&state, SHARD)).unwrap(), Level::NEWEST);
    let Reply::Directory(DirectoryReply::Node(first)) = found(&state, "new") else { panic!("no node") };
    assert_eq!(first.replica, Some(ReplicaId::new(1)));
}

#[test]
fn accounts_get_mailboxes_and_mailboxes_without_account_are_reported() {
    let state = restored();
    let renewed = renew_after(&state, 10);
    assert_eq!(renewed.provisioned, [Address::parse("bob@a.example").unwrap()]);
    assert_eq!(mailboxes(&state, 2).len(), mailboxes(&state, 1).len());
    let orphans: Vec<_> = (3..=ACCOUNTS_PER_STEP as u64 + 3).map(|id| (SHARD, AccountId::new(id))).collect();
    assert_eq!(renewed.orphans, orphans);
}

#[test]
fn restores_in_successive_seconds_repeat_no_uidvalidity() {
    let [original, first, second] = [restored(), restored(), restored()];
    renew_after(&first, 0);
    renew_after(&second, 1);
    for id in [1, ACCOUNTS_PER_STEP as u64 + 3] {
        for (earlier, later) in [(&original, &first), (&first, &second)] {
            for (earlier, later) in mailboxes(earlier, id).iter().zip(mailboxes(later, id)) {
                assert_eq!(earlier.id, later.id);
                assert!(later.uid_validity > earlier.uid_validity, "{earlier:?} {later:?}");
            }
        }
    }
}

/// Three stores; shard 1 is on all of them, and shard 2 of a restricted placement is open.
fn placed() -> MemoryStore {
    use securanet_model::placement::{PlacementCommand, ReplicaState, ShardState};
    let state = MemoryStore::new();
    for command in crate::frozen::placement::commands() {
        run(&state, GroupId::DIRECTORY, command);
    }
    let group = GroupId::new(2);
    let replica = layout(&state).shards[1].listed()[0].id;
    let advance = PlacementCommand::Advance { group, replica, state: ReplicaState::Member };
    for command in [advance, PlacementCommand::SetShardState { group, state: ShardState::Open }] {
        change(&state, DirectoryCommand::Placement(command));
    }
    state
}

fn layout(state: &MemoryStore) -> Layout {
    restored::layout(&view(state, GroupId::DIRECTORY)).unwrap()
}

const RENEWAL: Renewal = Renewal { cluster: [9; 16], restored: START, now: START };

#[test]
fn renewed_layout_keeps_its_placements_and_lists_only_the_first_store() {
    use securanet_model::placement::ReplicaState;
    let state = placed();
    let before = layout(&state);
    renew_first(&state, &RENEWAL, &FirstStore { node: "new".parse().ok(), ..FirstStore::default() }).unwrap();
    found(&state, "new");
    let after = layout(&state);
    assert!(after.placements == before.placements && after.shards[0].replicas.is_none());
    let listed: Vec<_> = after.shards[1].listed().iter().map(|one| (one.node.as_str(), one.state)).collect();
    assert_eq!(listed, [("new", ReplicaState::Member)]);
    assert_eq!(level::level(&view(&state, GroupId::new(2))).unwrap(), Level::NEWEST);
}

#[test]
fn waiting_shard_has_no_rows_until_a_further_machine_renews_it() {
    let state = placed();
    let second = GroupId::new(2);
    let recorded = Origin { cluster: "01".to_owned(), time: START, written_before: None, renewed: START };
    let first = FirstStore { node: "new".parse().ok(), waiting: vec![second], origin: Some(recorded.clone()) };
    renew_first(&state, &RENEWAL, &first).unwrap();
    found(&state, "new");
    assert_eq!(layout(&state).shards.iter().map(|shard| shard.is_waiting()).collect::<Vec<_>>(), [false, true]);
    let space = Space { group: second, generation: 0 };
    assert!(securanet_kv::Read::scan(&state, &space.range(), Direction::Forward, 1).unwrap().is_empty());
    renew_further(&state, Space { group: GroupId::DIRECTORY, generation: 0 }, &[second], START).unwrap();
    assert_eq!(origin(&state, space).unwrap(), Some(recorded));
    let typed = queries::is_in_doubt();
    assert!((typed.unpack)(crate::answer(&state, space, &typed.query).unwrap()).unwrap());
}
