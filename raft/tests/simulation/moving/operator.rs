//! The operator: founds the cluster, names sites, adds a placement and a store, drains stores and changes capacities.

use std::collections::{BTreeMap, VecDeque};

use securanet_model::{
    Address, Command, DomainName, TenantId, UnixMillis,
    deleted::DeletedCommand,
    directory::{DirectoryCommand, Quota},
    dkim::PrivateKey,
    nodes::{Authority, JOIN_TOKEN_MILLIS_MAX, JoinToken, NodeFacts, NodeState},
    placement::{DEFAULT, Placement, PlacementCommand},
    policy::{CLUSTER_REBALANCE, Scope},
};

use super::{ACCOUNTS, PHASE_MILLIS, late::Target};
use crate::{
    ledger::Operation,
    support::{Random, now},
    wire::SITES,
    world::{SHARDS, World, name},
};

/// The capacity of a store, unless it was changed.
const CAPACITY_BYTES: u64 = 1 << 30;

enum Change {
    Commit(Vec<Command>),
    Capacity { node: usize, bytes: u64 },
}

/// The changes of a run, which are made one after another.
#[derive(Default)]
pub(crate) struct Operator {
    /// With their earliest times.
    changes: VecDeque<(u64, Change)>,
    committing: Option<Vec<Command>>,
    capacities: BTreeMap<usize, u64>,
    /// The stores that are drained after the last change.
    pub(super) drained: Vec<usize>,
    /// The moves for which a store is to act as a deposed mover.
    pub(super) deposed: VecDeque<Target>,
}

impl Operator {
    pub(crate) fn note_done(&mut self, commands: &[Command]) {
        self.committing.take_if(|committing| committing == commands);
    }

    pub(super) fn is_done(&self) -> bool {
        self.changes.is_empty() && self.committing.is_none()
    }

    pub(super) fn capacity_bytes(&self, node: usize) -> u64 {
        self.capacities.get(&node).copied().unwrap_or(CAPACITY_BYTES)
    }
}

/// Begins the next change if it is due.
pub(super) fn act(world: &World) {
    let mut operator = world.operator.lock().unwrap();
    if operator.committing.is_some() || operator.changes.front().is_none_or(|(at, _)| *at > world.now()) {
        return;
    }
    match operator.changes.pop_front().unwrap().1 {
        Change::Capacity { node, bytes } => drop(operator.capacities.insert(node, bytes)),
        Change::Commit(commands) => {
            operator.committing = Some(commands.clone());
            world.ledger.lock().unwrap().plan(0, Operation::Administer { group: 0, commands });
        }
    }
}

/// Rebalancing adds shards up to eight in each placement, which makes a run several times as expensive.
fn is_rebalancing(world: &World) -> bool {
    world.seed % 5 == 4
}

fn directory(commands: impl IntoIterator<Item = DirectoryCommand>) -> Vec<Command> {
    commands.into_iter().map(Command::Directory).collect()
}

fn facts(node: usize) -> NodeFacts {
    let (site, address) = (format!("site-{}", node % SITES).parse().unwrap(), format!("{}:7025", name(node)));
    NodeFacts { name: name(node).parse().unwrap(), site, store: true, gateway: true, address: Some(address) }
}

fn join(node: usize, expires: UnixMillis) -> [DirectoryCommand; 2] {
    let digest = [u8::try_from(node).unwrap(); 32];
    let token = DirectoryCommand::PutJoinToken(JoinToken { digest, expires, replaces: None });
    [token, DirectoryCommand::Join { token: digest, key: digest, facts: facts(node) }]
}

/// One request, so that no placer sees only some of the first stores.
pub(super) fn found(world: &World) -> Operation {
    let mut commands = vec![
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: SHARDS },
        DirectoryCommand::SetAuthority(Authority { certificate: "PEM".to_owned(), key: PrivateKey::new(vec![4; 5]) }),
        DirectoryCommand::FoundCluster(facts(0)),
    ];
    let expires = now().plus_millis(JOIN_TOKEN_MILLIS_MAX / 2);
    commands.extend((1..world.voters).flat_map(|node| join(node, expires)));
    let [token, _] = join(world.voters, expires);
    commands.push(token);
    Operation::Administer { group: 0, commands: directory(commands) }
}

pub(super) fn add_accounts(world: &World) -> Vec<Operation> {
    let value = Some(if is_rebalancing(world) { "on" } else { "off" }.to_owned());
    let mut commands = vec![
        DirectoryCommand::SetPolicy { key: CLUSTER_REBALANCE.to_owned(), scope: Scope::Cluster, value },
        DirectoryCommand::CreateDomain { tenant: TenantId::new(1), name: DomainName::parse("a.example").unwrap() },
    ];
    commands.extend(ACCOUNTS.map(|account| DirectoryCommand::CreateAccount {
        address: Address::parse(&format!("user{account}@a.example")).unwrap(),
        display_name: String::new(),
        password: None,
        quota: Quota::default(),
    }));
    let retain = |group| Operation::Administer { group, commands: vec![Command::Deleted(DeletedCommand::Start)] };
    (0..=SHARDS).map(retain).chain([Operation::Administer { group: 0, commands: directory(commands) }]).collect()
}

/// Plans the changes of the phase with faults.
pub(super) fn plan(world: &World, random: &mut Random) {
    let placement = |name: &str, home: u64| Placement {
        name: name.parse().unwrap(),
        sites: (0..SITES).map(|site| facts(site + home as usize).site).collect(),
        voters: 3,
        copies: Vec::new(),
        is_restricted: name != DEFAULT,
    };
    let commit = |command| Change::Commit(directory([command]));
    let state = |node, state| DirectoryCommand::SetNodeState { name: facts(node).name, state };
    let [_, joining] = join(world.voters, now());
    // The two stores of one site.
    let site = random.below((world.nodes - SITES) as u64) as usize;
    let (one, other) = if random.below(3) > 0 { (site, site + SITES) } else { (site + SITES, site) };
    let mut changes = vec![
        commit(DirectoryCommand::Placement(PlacementCommand::Set(placement(DEFAULT, random.below(3))))),
        commit(DirectoryCommand::Placement(PlacementCommand::Add(placement("region", random.below(3))))),
        commit(joining),
    ];
    let mut operator = world.operator.lock().unwrap();
    if is_rebalancing(world) {
        let capacity = |bytes| Change::Capacity { node: one, bytes };
        changes.extend([capacity(CAPACITY_BYTES / 4), capacity(CAPACITY_BYTES * 4)]);
    } else {
        // The replicas of the site move to one store, and then back.
        let back = [state(one, NodeState::Active), state(other, NodeState::Draining)];
        changes.extend([commit(state(one, NodeState::Draining)), Change::Commit(directory(back))]);
        operator.drained.push(other);
    }
    for (change, percent) in changes.into_iter().zip([0, 3, 8, 20, 55]) {
        let at = world.now() + PHASE_MILLIS * (percent + random.below(10)) / 100;
        operator.changes.push_back((at, change));
    }
}
