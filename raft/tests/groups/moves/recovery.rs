//! The mover completes what a recovery has lost. Each test commits the steps that the other groups still have.

use securanet_model::{
    DomainId,
    moves::{Cursor, MoveState, Position, SourceStep, Ticket},
};

use super::*;

const ANN: AccountId = AccountId::new(1);

/// Three shards. Ann has one message in the first one that is returned.
async fn with_ann() -> (Groups, [u32; 3]) {
    let groups = open(settings(3), &Disks::new()).await;
    groups.raise_levels(Level::MOVES).await.unwrap();
    let first = create_account(&groups, 3).await;
    run(&groups, execute(first, 2, vec![provision(1), deliver(1, 1, &[])])).await.unwrap();
    (groups, [first, first % 3 + 1, (first + 1) % 3 + 1])
}

fn ticket(id: u64, source: u32, target: u32) -> Ticket {
    Ticket { id, account: ANN, source: GroupId::new(source), target: GroupId::new(target) }
}

/// Commits steps in one entry; returns the last reply.
async fn commit(groups: &Groups, group: u32, number: u64, steps: Vec<MoveCommand>) -> Reply {
    let mut replies =
        run(groups, execute(group, number, steps.into_iter().map(Command::Move).collect())).await.unwrap();
    assert!(!replies.iter().any(Reply::is_refusal), "{replies:?}");
    replies.pop().unwrap()
}

/// Gives the shard an empty account, as if a move had brought it.
async fn arrive(groups: &Groups, shard: u32, number: u64, epoch: u32) {
    let step =
        AccountCommand::Provision { tenant: TenantId::new(1), domain: DomainId::new(1), quota: Quota::default() };
    let command = Command::Account(AccountRef { id: ANN, epoch: Epoch::new(epoch) }, step);
    assert!(!run(groups, execute(shard, number, vec![command])).await.unwrap()[0].is_refusal());
}

async fn update(groups: &Groups, number: u64, ticket: Ticket, epoch: u32) {
    commit(groups, 0, number, vec![MoveCommand::Directory(DirectoryStep::Update(ticket, Epoch::new(epoch)))]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn source_that_lost_a_whole_move_forwards_its_mail() {
    let (groups, [source, target, _]) = with_ann().await;
    arrive(&groups, target, 3, 1).await;
    update(&groups, 4, ticket(1, source, target), 1).await;
    commit(&groups, source, 5, vec![MoveCommand::Doubt]).await;
    let replies = run(&groups, execute(source, 6, vec![deliver(1, 2, &[])])).await.unwrap();
    assert_eq!(replies, [Reply::Deliver(DeliverReply::Outcomes(vec![Delivered::Redirected]))]);
    until(&groups, target, queries::totals(), |totals| totals.messages == 1).await;
    until(&groups, source, queries::residents(None), |residents| residents.is_empty()).await;
    let stale = run(&groups, execute(source, 7, vec![deliver(1, 3, &[]), provision(1)])).await;
    assert!(stale.unwrap_err().is_account_moved());
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn target_that_lost_arrival_and_departure_does_not_serve_the_account() {
    let (groups, [first, second, third]) = with_ann().await;
    arrive(&groups, third, 3, 2).await;
    update(&groups, 4, ticket(2, second, third), 2).await;
    commit(&groups, second, 7, vec![MoveCommand::Expect(ANN)]).await;
    commit(&groups, first, 5, vec![MoveCommand::Supersede(ticket(1, first, second), Epoch::new(1))]).await;
    run(&groups, execute(first, 6, vec![deliver(1, 2, &[])])).await.unwrap();
    until(&groups, third, queries::totals(), |totals| totals.messages == 1).await;
    until(&groups, second, queries::residents(None), |residents| residents.is_empty()).await;
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_a_move_that_source_and_directory_lost_never_replaces_the_account() {
    let (groups, [source, target, _]) = with_ann().await;
    arrive(&groups, target, 3, 1).await;
    request(&groups, 4, target).await;
    until(&groups, 0, queries::moves(0), |moves| moves[0].progress.waiting == Some(Waiting::TargetOccupied)).await;
    commit(&groups, source, 5, vec![MoveCommand::Begin(ticket(1, source, target))]).await;
    until(&groups, source, queries::unfinished_moves(None), |moves| moves.is_empty()).await;
    assert_eq!(inbox_numbers(&groups, source, 1).await, [1]);
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_that_lost_update_keeps_the_move() {
    let (groups, [source, target, _]) = with_ann().await;
    groups.set_move_conditions(Arc::new(Conditions { has_room: false }));
    request(&groups, 3, target).await;
    let begun = commit(&groups, source, 4, vec![MoveCommand::Begin(ticket(1, source, target))]).await;
    let Reply::Move(MoveReply::Outgoing(outgoing)) = begun else { panic!("{begun:?}") };
    let position = Position { cursor: Cursor::Notes(0), emails: outgoing.size, ..Position::default() };
    let steps = [SourceStep::Freeze, SourceStep::Release(position), SourceStep::Confirm(1)];
    commit(&groups, source, 5, steps.map(|step| MoveCommand::Source(outgoing.transfer, step)).to_vec()).await;
    until(&groups, 0, queries::moves(0), |moves| moves[0].state == MoveState::Moved(Epoch::new(1))).await;
    until(&groups, target, queries::totals(), |totals| totals.messages == 1).await;
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_mail_that_waits_for_an_account_does_not_delay_other_accounts() {
    let (groups, [target, queue, _]) = with_ann().await;
    commit(&groups, target, 3, vec![MoveCommand::Expect(AccountId::new(2))]).await;
    let item = |id: u64| {
        let targets = vec![FanOutTarget { group: GroupId::new(target), to: vec![deliver_to(id)] }];
        Command::Queue(QueueCommand::FanOut(FanOut { message: message(2, &[]), sender: ReversePath::Null, targets }))
    };
    let mut items = vec![item(2); 40];
    items.extend(vec![item(1); 10]);
    run(&groups, execute(queue, 4, items)).await.unwrap();
    until(&groups, target, queries::totals(), |totals| totals.messages == 11).await;
    groups.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn move_that_a_repair_has_replaced_leaves_the_list() {
    let (groups, [first, second, third]) = with_ann().await;
    groups.set_move_conditions(Arc::new(Conditions { has_room: false }));
    groups.set_move_retention(Duration::ZERO);
    request(&groups, 3, second).await;
    update(&groups, 4, ticket(1, first, second), 1).await;
    arrive(&groups, third, 5, 2).await;
    update(&groups, 6, ticket(2, second, third), 2).await;
    until(&groups, 0, queries::moves(0), |moves| moves.len() == 1).await;
    commit(&groups, first, 7, vec![MoveCommand::Doubt]).await;
    until(&groups, 0, queries::moves(0), |moves| moves.is_empty()).await;
    groups.shutdown().await.unwrap();
}
