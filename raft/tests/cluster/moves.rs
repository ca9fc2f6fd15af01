//! A move continues under a new leader of its source.

use std::time::{Duration, Instant};

use securanet_model::{
    AccountId, Address, Answer, Command, DomainName, Freshness, GroupId, Query, Reply, TenantId,
    directory::{DirectoryCommand, DirectoryReply, Quota},
    level::Level,
    moves::{DirectoryStep, MoveCommand, MoveReply, SourceStep, Ticket},
};

use crate::{
    nodes::{Cluster, SHARDS, TIMEOUT},
    support::*,
};

async fn raise_levels(cluster: &Cluster) {
    let started = Instant::now();
    while (0..=SHARDS).any(|group| cluster.nodes[&0].groups.levels().of(GroupId::new(group)) < Level::MOVES) {
        for node in cluster.nodes.values() {
            drop(node.groups.raise_levels(Level::MOVES).await);
        }
        assert!(started.elapsed() < TIMEOUT, "the levels are not raised");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Creates account 1; returns its shard.
async fn create_account(cluster: &Cluster) -> u32 {
    let address = Address::parse("ann@a.example").unwrap();
    let commands = [
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards: SHARDS },
        DirectoryCommand::CreateDomain { tenant: TenantId::new(1), name: DomainName::parse("a.example").unwrap() },
        DirectoryCommand::CreateAccount {
            address,
            display_name: String::new(),
            password: None,
            quota: Quota::default(),
        },
    ];
    let replies = cluster.execute(execute(0, 1, commands.map(Command::Directory).to_vec())).await;
    let Reply::Directory(DirectoryReply::Account(account)) = &replies[2] else { panic!("{replies:?}") };
    account.group.get()
}

/// The accounts and messages of a shard.
async fn totals(cluster: &Cluster, shard: u32) -> Option<(u64, u64)> {
    let groups = &cluster.nodes[&cluster.leader(shard).await].groups;
    match groups.query(GroupId::new(shard), Query::Totals, Freshness::Now).await {
        Ok((Answer::Totals(totals), _)) => Some((totals.accounts, totals.messages)),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_account_moves_with_all_its_mail_after_its_leader_was_killed() {
    let mut cluster = Cluster::three().await;
    raise_levels(&cluster).await;
    let source = create_account(&cluster).await;
    let target = 3 - source;
    cluster.execute(execute(source, 2, vec![provision(1), deliver(1, 1, &[])])).await;
    let leader = cluster.leader(source).await;

    let ticket =
        Ticket { id: 1, account: AccountId::new(1), source: GroupId::new(source), target: GroupId::new(target) };
    let request = DirectoryStep::Request { accounts: vec![ticket.account], target: ticket.target };
    cluster.write(0, 3, Command::Move(MoveCommand::Directory(request))).await;
    let begun = cluster.write(source, 4, Command::Move(MoveCommand::Begin(ticket))).await;
    let Reply::Move(MoveReply::Outgoing(outgoing)) = &begun[0] else { panic!("{begun:?}") };
    cluster.write(source, 5, Command::Move(MoveCommand::Source(outgoing.transfer, SourceStep::Freeze))).await;
    cluster.kill(leader);

    for number in 10..20 {
        cluster.write(source, number, deliver(1, number, &[])).await;
    }
    let started = Instant::now();
    while totals(&cluster, target).await != Some((1, 11)) || totals(&cluster, source).await != Some((0, 0)) {
        assert!(started.elapsed() < TIMEOUT, "the account has not moved: {:?}", cluster.status());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
