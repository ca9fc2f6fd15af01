//! A recovery or a restore during a move leaves exactly one live account.

use securanet_kv::{Durability, KeyValue, WriteBatch, memory::MemoryStore};
use securanet_model::{
    Answer,
    account::{AccountAnswer, AccountQuery, MailboxInfo},
    moves::Phase,
};

use super::*;
use crate::{
    Space,
    harness::START,
    restore::{Renewal, renew},
};

fn mailboxes(group: &Group, epoch: u32) -> Vec<MailboxInfo> {
    match group.query(&Query::Account(ann(epoch), AccountQuery::Mailboxes)) {
        Answer::Account(AccountAnswer::Mailboxes(mailboxes)) => mailboxes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn source_that_lost_release_serves_nothing_until_the_target_has_responded() {
    let mut world = World::new();
    let transfer = world.begin();
    let copy = world.source.crashed();
    let released = world.release(transfer);
    world.activate(&released, false);
    world.source = copy;
    run(&mut world.source, MoveCommand::Doubt);
    run(&mut world.source, MoveCommand::Trust);
    assert_eq!(world.source.run(deliver(0, 4)), Reply::Move(MoveReply::Wait));
    let in_doubt = ask(&world.source, queries::unfinished_moves(None)).remove(0);
    assert_eq!(in_doubt.phase, Phase::InDoubt);
    assert_eq!(world.in_target(in_doubt.transfer, TargetStep::Discard), MoveReply::Arrived);
    outgoing(run(&mut world.source, MoveCommand::Supersede(transfer.ticket, transfer.epoch)));
    assert_eq!(ask(&world.source, queries::residents(None)), []);
    assert_eq!(ask(&world.target, queries::residents(None)).len(), 1);
}

#[test]
fn recovered_source_that_keeps_the_account_prevents_a_late_activate() {
    let mut world = World::new();
    let transfer = world.begin();
    let copy = world.source.crashed();
    let released = world.release(transfer);
    world.source = copy;
    run(&mut world.source, MoveCommand::Doubt);
    let in_doubt = ask(&world.source, queries::unfinished_moves(None)).remove(0).transfer;
    assert_eq!(world.in_target(in_doubt, TargetStep::Discard), MoveReply::Done);
    let late = TargetStep::Activate { head: released.head.unwrap(), notes: released.notes, is_repeated: false };
    assert_eq!(world.in_target(transfer, late), crate::moves::OUTDATED);
}

#[test]
fn target_that_lost_activate_gets_the_account_again_with_new_uid_validities() {
    let mut world = World::new();
    let copy = world.target.crashed();
    let released = world.move_ann();
    let before = mailboxes(&world.target, 1);
    world.target = copy;
    run(&mut world.target, MoveCommand::Doubt);
    assert_eq!(world.target.run(provision(1)), Reply::Move(MoveReply::Wait));
    run(&mut world.target, MoveCommand::Expect(ANN));
    run(&mut world.target, MoveCommand::Trust);
    assert_eq!(world.target.run(deliver(1, 4)), Reply::Move(MoveReply::Wait));
    world.copy(released.transfer);
    world.activate(&released, true);
    let after = mailboxes(&world.target, 1);
    assert_eq!(after.len(), before.len());
    for (before, after) in before.iter().zip(after) {
        assert!(after.uid_validity > before.uid_validity && after.messages == before.messages);
    }
}

/// The rows of directory, source and target after each step of a move.
fn moments() -> Vec<[Vec<Row>; 3]> {
    let rows = |world: &World| [world.directory.rows(), world.source.rows(), world.target.rows()];
    let mut world = World::new();
    let mut moments = vec![rows(&world)];
    let transfer = world.begin();
    world.import(transfer, 300);
    moments.push(rows(&world));
    world.in_source(transfer, SourceStep::Freeze);
    world.copy(transfer);
    moments.push(rows(&world));
    let released = world.release(transfer);
    world.activate(&released, false);
    moments.push(rows(&world));
    world.announce(transfer);
    moments.push(rows(&world));
    moments
}

#[test]
fn restore_of_groups_from_any_moments_has_one_complete_account() {
    let moments = moments();
    let count = moments.len();
    for number in 0..count.pow(3) {
        let chosen = [number % count, number / count % count, number / count / count];
        let mut batch = WriteBatch::new();
        for (group, moment) in chosen.into_iter().enumerate() {
            moments[moment][group].iter().for_each(|(key, value)| batch.put(key.clone(), value.clone()));
        }
        let state = MemoryStore::new();
        state.write(batch, Durability::Volatile).unwrap();
        let renewal = Renewal { cluster: [9; 16], restored: START, now: START.plus_millis(60_000) };
        let renewed = renew(&state, &renewal).unwrap();
        assert!(renewed.provisioned.is_empty() && renewed.orphans.is_empty(), "{chosen:?}: {renewed:?}");
        let answer = |group, query: &Query| crate::answer(&state, Space { group, generation: 0 }, query).unwrap();
        let locations = queries::locations(vec![ANN]);
        let location = (locations.unpack)(answer(GroupId::DIRECTORY, &locations.query)).unwrap()[0].unwrap();
        for group in [1, 2].map(GroupId::new) {
            let totals = (queries::totals().unpack)(answer(group, &Query::Totals)).unwrap();
            let expected = if group == location.group { (1, 3) } else { (0, 0) };
            assert_eq!((totals.accounts, totals.messages), expected, "{chosen:?}");
        }
        let query = Query::Account(AccountRef { id: ANN, epoch: location.epoch }, AccountQuery::Mailboxes);
        let Answer::Account(AccountAnswer::Mailboxes(all)) = answer(location.group, &query) else {
            panic!("{chosen:?}")
        };
        assert_eq!(all.iter().map(|mailbox| mailbox.messages).sum::<u64>(), 3, "{chosen:?}");
    }
}
