//! The mover of a single node.

#[path = "moves/recovery.rs"]
mod recovery;

use securanet_model::{
    AccountId, Address, DomainName, TenantId,
    account::AccountRef,
    directory::{DirectoryCommand, DirectoryReply, Quota},
    level::Level,
    moves::{DirectoryStep, MoveCommand, MoveReply, Waiting},
    queries::{self, TypedQuery},
};
use securanet_raft::MoveConditions;

use super::*;

struct Conditions {
    has_room: bool,
}

impl MoveConditions for Conditions {
    fn has_room(&self, _: GroupId, _: u64) -> bool {
        self.has_room
    }

    fn is_replicated(&self, _: GroupId, _: u64) -> bool {
        true
    }

    fn is_backed_up(&self, _: GroupId, _: u64, _: UnixMillis) -> bool {
        true
    }
}

/// Waits until the answer of a query passes the check.
async fn until<T>(groups: &Groups, group: u32, query: TypedQuery<Query, T>, check: impl Fn(T) -> bool) {
    let passed = async {
        loop {
            let (answer, _) = groups.query(GroupId::new(group), query.query.clone(), Freshness::Now).await.unwrap();
            if check((query.unpack)(answer).unwrap()) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), passed).await.unwrap_or_else(|_| panic!("group {group}: {query:?}"));
}

/// Creates account 1; returns its shard.
async fn create_account(groups: &Groups, shards: u32) -> u32 {
    let address = Address::parse("ann@a.example").unwrap();
    let commands = [
        DirectoryCommand::Initialise { cluster: [1; 16], content_key: [2; 32], login_key: [3; 32], shards },
        DirectoryCommand::CreateDomain { tenant: TenantId::new(1), name: DomainName::parse("a.example").unwrap() },
        DirectoryCommand::CreateAccount {
            address,
            display_name: String::new(),
            password: None,
            quota: Quota::default(),
        },
    ];
    let replies = run(groups, execute(0, 1, commands.map(Command::Directory).to_vec())).await.unwrap();
    let Reply::Directory(DirectoryReply::Account(account)) = &replies[2] else { panic!("{replies:?}") };
    account.group.get()
}

async fn request(groups: &Groups, number: u64, target: u32) {
    let step = DirectoryStep::Request { accounts: vec![AccountId::new(1)], target: GroupId::new(target) };
    let replies = run(groups, execute(0, number, vec![Command::Move(MoveCommand::Directory(step))])).await.unwrap();
    assert!(matches!(&replies[0], Reply::Move(MoveReply::Requested(ids)) if ids[0].is_ok()), "{replies:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn account_moves_there_and_back_while_mail_arrives_at_its_first_shard() {
    let disks = Disks::new();
    let stores = disks.stores();
    stores.blobs.put(blob(1), &mut &[1_u8; 20_000][..], 20_000, Lease { now: now(), until: now() }).unwrap();
    let groups = Groups::open(settings(2), &stores).await.unwrap();
    groups.ready().await;
    groups.raise_levels(Level::MOVES).await.unwrap();
    let first = create_account(&groups, 2).await;
    let second = 3 - first;
    run(&groups, execute(first, 2, vec![provision(1), deliver(1, 1, &[blob(1)])])).await.unwrap();

    groups.set_move_conditions(Arc::new(Conditions { has_room: false }));
    request(&groups, 3, second).await;
    until(&groups, 0, queries::moves(0), |moves| moves[0].progress.waiting == Some(Waiting::TargetFull)).await;
    groups.set_move_conditions(Arc::new(Conditions { has_room: true }));
    let mut messages = 1;
    for (epoch, shard) in [(1, second), (2, first)] {
        let account = AccountRef { id: AccountId::new(1), epoch: Epoch::new(epoch) };
        let located = queries::locations(vec![account.id]);
        let has_moved =
            |locations: Vec<Option<securanet_model::moves::Location>>| locations[0].unwrap().epoch == account.epoch;
        let mut moved = std::pin::pin!(until(&groups, 0, located, has_moved));
        while timeout(Duration::from_millis(5), &mut moved).await.is_err() {
            messages += 1;
            let replies = run(&groups, execute(first, 100 + messages, vec![deliver(1, messages, &[])])).await.unwrap();
            let Reply::Deliver(DeliverReply::Outcomes(outcomes)) = &replies[0] else { panic!("{replies:?}") };
            assert!(matches!(outcomes[0], Delivered::Stored { .. } | Delivered::Redirected), "{outcomes:?}");
        }
        until(&groups, shard, queries::totals(), |totals| totals.messages == messages).await;
        until(&groups, shard, queries::blobs(None, 10), |blobs| blobs == [blob(1)]).await;
        if epoch == 1 {
            request(&groups, 4, first).await;
        }
    }
    groups.set_move_retention(Duration::ZERO);
    until(&groups, second, queries::leftovers(None), |leftovers| leftovers.is_empty()).await;
    until(&groups, 0, queries::moves(0), |moves| moves.is_empty()).await;

    // As after a recovery: requests wait until the mover has compared the shard with the directory.
    run(&groups, execute(first, 5, vec![Command::Move(MoveCommand::Doubt)])).await.unwrap();
    run(&groups, execute(first, 6, vec![deliver(1, messages + 1, &[])])).await.unwrap();
    until(&groups, first, queries::totals(), |totals| totals.messages == messages + 1).await;
    groups.shutdown().await.unwrap();
}
