//! The steps of a move: their effect, their order, and their repetition.

use securanet_model::{
    MailboxId, RequestId,
    account::UidSet,
    deleted::DeletedCommand,
    moves::{Location, MoveRefusal, MoveState, Phase},
    outbound::OutboundCommand,
};

use super::*;
use crate::moves::{
    INVALID, OUTDATED,
    tables::{COPIED, Fate, fate},
};

#[test]
fn every_table_of_an_account_is_declared_as_moving() {
    for table in crate::account::OF_ONE_ACCOUNT {
        assert!(matches!(fate(table), Fate::Copied(0) | Fate::Head), "{table:?}");
    }
    assert!(COPIED.is_sorted(), "pages continue after a key");
}

#[test]
fn rows_of_an_idle_account_are_equal_except_for_the_epoch() {
    let mut world = World::new();
    world.source.run(Command::Outbound(OutboundCommand::HoldSender(ANN, true)));
    let before = account_rows(&world.source);
    let totals = ask(&world.source, queries::totals());
    let transfer = world.move_ann().transfer;
    assert_eq!(account_rows(&world.target), before);
    assert_eq!(ask(&world.target, queries::residents(None)), [(ANN, Epoch::new(1))]);
    assert_eq!(ask(&world.target, queries::totals()), totals);
    assert!(world.target.view().contains(&world.target.space.key(Table::HeldSender).u64(1)).unwrap());
    let location = Location { group: transfer.ticket.target, epoch: Epoch::new(1) };
    assert_eq!(ask(&world.directory, queries::locations(vec![ANN])), [Some(location)]);

    assert_eq!(ask(&world.source, queries::totals()).accounts, 0);
    assert_eq!(ask(&world.source, queries::leftovers(None)).len(), 1);
    assert_eq!(ask(&world.source, queries::blobs(None, 10)).len(), 3, "retained rows keep their blobs");
    assert_eq!(world.in_source(transfer, SourceStep::Delete), MoveReply::Done);
    assert_eq!(account_rows(&world.source), []);
    assert_eq!(ask(&world.source, queries::leftovers(None)), []);
    assert_eq!(ask(&world.source, queries::residences(vec![ANN]))[0].moved_to, Some(location.group));
}

#[test]
fn page_of_a_deposed_mover_is_ignored() {
    let mut world = World::new();
    let transfer = world.begin();
    let start = world.open(transfer);
    let old = world.page(transfer, start, 100_000);
    world.source.run(deliver(0, 4));
    let position = world.copy(transfer);
    let rows = account_rows(&world.target);
    assert_eq!(world.in_target(transfer, TargetStep::Import(old)), MoveReply::Position(position));
    assert_eq!(account_rows(&world.target), rows);
}

#[test]
fn page_with_unlisted_blobs_or_foreign_rows_is_refused() {
    let mut world = World::new();
    let transfer = world.begin();
    let start = world.open(transfer);
    let page = world.page(transfer, start, 100_000);
    let import = Command::Move(MoveCommand::Target(transfer, TargetStep::Import(page.clone())));
    assert_eq!(import.blobs().map(|blob| blob.id).collect::<Vec<_>>(), [blob(1), blob(2), blob(3)]);
    let unlisted = Page { blobs: Vec::new(), ..*page.clone() };
    let mut foreign = *page.clone();
    foreign.rows[0].0[8] = 2;
    let too_wide = Page { cleared: vec![(page.rows[0].0.clone(), vec![0xff])], ..*page };
    for page in [unlisted, foreign, too_wide] {
        assert_eq!(world.in_target(transfer, TargetStep::Import(Box::new(page))), INVALID);
    }
}

#[test]
fn release_needs_a_frozen_account_and_a_complete_copy() {
    let mut world = World::new();
    let transfer = world.begin();
    let early = world.copy(transfer);
    assert_eq!(world.in_source(transfer, SourceStep::Release(early.clone())), OUTDATED);
    world.source.run(deliver(0, 4));
    world.in_source(transfer, SourceStep::Freeze);
    assert_eq!(world.in_source(transfer, SourceStep::Release(early.clone())), OUTDATED);
    let miscounted = Position { emails: early.emails, ..world.copy(transfer) };
    assert_eq!(world.in_source(transfer, SourceStep::Release(miscounted)), MoveReply::Refused(MoveRefusal::Mismatch));
    assert_eq!(world.release(transfer).phase, Phase::Released);
    for step in [SourceStep::Abort, SourceStep::Thaw, SourceStep::Forget, SourceStep::Delete] {
        assert_eq!(world.in_source(transfer, step), OUTDATED);
    }
}

#[test]
fn change_in_the_entry_of_freeze_and_release_prevents_the_release() {
    let mut world = World::new();
    let transfer = world.begin();
    let position = world.copy(transfer);
    let step = |step| Command::Move(MoveCommand::Source(transfer, step));
    let commands = [deliver(0, 4), step(SourceStep::Freeze), step(SourceStep::Release(position))];
    let requests = commands.map(|command| world.source.request(vec![command]));
    assert_eq!(world.source.propose(requests.to_vec())[2], [Reply::Move(OUTDATED)]);
}

#[test]
fn freeze_waits_for_a_copy_in_steps_and_for_pop3() {
    let inbox = MailboxId::new(1);
    let session = RequestId::new([1; 16]);
    let busy = MoveReply::Refused(MoveRefusal::AccountBusy);
    let mut world = World::new();
    let transfer = world.begin();
    let until = world.source.clock.plus_millis(60_000);
    world.source.run(Command::Account(ann(0), AccountCommand::LockMaildrop { session, until }));
    assert_eq!(world.in_source(transfer, SourceStep::Freeze), busy);
    world.source.run(Command::Account(ann(0), AccountCommand::UnlockMaildrop { session }));
    world
        .source
        .run(Command::Account(ann(0), AccountCommand::BeginCopy { mailbox: inbox, uids: UidSet::all(), to: inbox }));
    assert_eq!(world.in_source(transfer, SourceStep::Freeze), busy);
}

#[test]
fn aborted_attempt_leaves_no_rows_and_stays_refused() {
    let mut world = World::new();
    let transfer = world.begin();
    world.copy(transfer);
    world.in_source(transfer, SourceStep::Abort);
    assert_eq!(world.in_target(transfer, TargetStep::Discard), MoveReply::Done);
    assert_eq!(world.in_source(transfer, SourceStep::Forget), MoveReply::Done);
    assert_eq!(account_rows(&world.target), []);
    assert_eq!(world.in_target(transfer, TargetStep::Open), OUTDATED);
    let before = account_rows(&world.source);
    world.move_ann();
    assert_eq!(account_rows(&world.target), before);
}

#[test]
fn removal_in_the_source_aborts_the_move() {
    for retains in [false, true] {
        let mut world = World::new();
        if retains {
            world.source.run(Command::Deleted(DeletedCommand::Start));
        }
        world.begin();
        world.source.run(Command::Account(ann(0), AccountCommand::Remove));
        assert_eq!(ask(&world.source, queries::unfinished_moves(None))[0].phase, Phase::Aborted);
    }
}

#[test]
fn account_that_is_removed_after_release_is_recorded_in_its_new_shard() {
    let mut world = World::new();
    world.directory.run(Command::Deleted(DeletedCommand::Start));
    let transfer = world.begin();
    world.release(transfer);
    world.directory.run(Command::Directory(DirectoryCommand::DeleteAccount { account: ANN }));
    assert_eq!(world.in_directory(DirectoryStep::Update(transfer.ticket, transfer.epoch)), MoveReply::Removed);
    assert_eq!(ask(&world.directory, queries::locations(vec![ANN]))[0].unwrap().group, transfer.ticket.target);
}

#[test]
fn move_back_waits_until_the_retained_rows_are_deleted() {
    let mut world = World::new();
    let first = world.move_ann().transfer;
    world.turn_round();
    let back = world.begin();
    assert_eq!(world.in_target(back, TargetStep::Open), MoveReply::Occupied);
    assert_eq!(ask(&world.target, queries::unfinished_moves(None))[0].phase, Phase::Deleting(0));
    assert_eq!(run(&mut world.target, MoveCommand::Source(first, SourceStep::Delete)), MoveReply::Done);
    let released = world.release(back);
    assert_eq!(world.target.run(deliver(2, 4)), Reply::Move(MoveReply::Wait), "it must not follow the old redirect");
    world.activate(&released, false);
    assert_eq!(ask(&world.target, queries::totals()).messages, 3);
    assert_eq!(run(&mut world.source, MoveCommand::Target(first, TargetStep::Open)), MoveReply::Arrived);
}

#[test]
fn directory_has_one_move_for_an_account_until_it_ends() {
    let mut world = World::new();
    let ticket = world.request();
    assert_eq!(world.request(), ticket);
    let request = |accounts, target| DirectoryStep::Request { accounts, target };
    let refusals = vec![Err(MoveRefusal::AlreadyMoving(ticket.id)), Err(MoveRefusal::NoAccount)];
    assert_eq!(
        world.in_directory(request(vec![ANN, AccountId::new(9)], ticket.source)),
        MoveReply::Requested(refusals)
    );
    let nowhere = GroupId::new(3);
    assert_eq!(world.in_directory(request(vec![ANN], nowhere)), MoveReply::Refused(MoveRefusal::NoShard(nowhere)));
    assert_eq!(world.in_directory(DirectoryStep::Cancel(ticket.id)), MoveReply::Done);
    assert_eq!(ask(&world.directory, queries::move_requests(ticket.source, 0))[0].state, MoveState::Cancelled);
    world.in_directory(DirectoryStep::Finish(ticket));
    assert_eq!(ask(&world.directory, queries::moves(0)), []);
    let id = world.move_ann().transfer.ticket.id;
    assert_eq!(world.in_directory(DirectoryStep::Cancel(id)), MoveReply::Refused(MoveRefusal::TooLate));
    assert_eq!(ask(&world.directory, queries::move_requests(ticket.source, 0)), []);
}
