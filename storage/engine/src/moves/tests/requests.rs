//! What other requests get while their account moves, and afterwards.

use securanet_model::{
    Answer, ReversePath,
    account::{AccountAnswer, AccountQuery, AccountRefusal, AccountReply},
    delivery::{DeliverReply, Delivered, DeliveryKey, FanOut, FanOutTarget, QueueAnswer, QueueCommand, QueueQuery},
    limits::FANOUT_WINDOW_MAX,
    moves::MoveAnswer,
    request::Topic,
};

use super::*;
use crate::{Hindrance, moves::gate::hindrance};

const WAIT: Reply = Reply::Move(MoveReply::Wait);

fn outcome(reply: Reply) -> Delivered {
    match reply {
        Reply::Deliver(DeliverReply::Outcomes(mut outcomes)) => outcomes.remove(0),
        other => panic!("{other:?}"),
    }
}

fn pending(group: &Group) -> Vec<Deliver> {
    match group.query(&Query::Queue(QueueQuery::Pending { rows_max: 10 })) {
        Answer::Queue(QueueAnswer::Pending(all)) => all.into_iter().map(|pending| pending.deliver).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn request_for_a_frozen_account_is_neither_applied_nor_recorded() {
    let mut world = World::new();
    let transfer = world.begin();
    world.in_source(transfer, SourceStep::Freeze);
    let key = Some(DeliveryKey { queue: GroupId::new(9), sequence: 1, settled_below: 1 });
    let keyed = Command::Deliver(Deliver { key, ..delivery(0, 4) });
    let request = world.source.request(vec![Command::RaiseLevel(Level::new(8)), keyed]);
    let before = world.source.truth();
    assert_eq!(world.source.propose(vec![request.clone()]), [[WAIT, WAIT]]);
    assert_eq!(world.source.truth(), before);
    world.in_source(transfer, SourceStep::Thaw);
    assert!(matches!(outcome(world.source.propose(vec![request]).remove(0).remove(1)), Delivered::Stored { .. }));
}

#[test]
fn hindrance_foretells_the_refusal_unless_an_attempt_was_applied() {
    let mut world = World::new();
    let transfer = world.begin();
    let [applied, waiting] = [(); 2].map(|()| world.source.request(vec![provision(0)]));
    let [delivery, returning] = [deliver(0, 4), provision(2)].map(|command| world.source.request(vec![command]));
    world.source.propose(vec![applied.clone()]);
    let all = |source: &Group| {
        [&applied, &waiting, &delivery, &returning].map(|request| hindrance(&source.view(), request).unwrap())
    };
    assert_eq!(all(&world.source), [None, None, None, None]);
    world.in_source(transfer, SourceStep::Freeze);
    let unsettled = || Some(Hindrance::Unsettled);
    assert_eq!(all(&world.source), [None, unsettled(), unsettled(), unsettled()]);
    world.in_source(transfer, SourceStep::Thaw);
    world.release(transfer);
    let refusal = vec![Reply::Account(AccountReply::Refused(AccountRefusal::WrongEpoch(Epoch::new(1))))];
    assert_eq!(all(&world.source), [None, Some(Hindrance::Released(ann(1), refusal.clone())), None, unsettled()]);
    world.in_source(transfer, SourceStep::Confirm(1));
    assert_eq!(all(&world.source), [None, None, None, unsettled()]);
    assert_eq!(world.source.propose(vec![waiting]), [refusal]);
}

#[test]
fn delivery_at_a_redirect_reaches_the_target_once_after_activate() {
    let mut world = World::new();
    let transfer = world.begin();
    let released = world.release(transfer);
    assert_eq!(outcome(world.source.run(deliver(0, 4))), Delivered::Redirected);
    assert_eq!(outcome(world.source.run(deliver(0, 3))), Delivered::Redirected);
    let queued = pending(&world.source);
    assert_eq!(world.target.run(Command::Deliver(queued[0].clone())), WAIT);
    assert_eq!(world.target.run(provision(1)), WAIT);
    world.activate(&released, false);
    assert!(matches!(outcome(world.target.run(Command::Deliver(queued[0].clone()))), Delivered::Stored { .. }));
    assert_eq!(outcome(world.target.run(Command::Deliver(queued[1].clone()))), Delivered::Duplicate);
    assert!(matches!(outcome(world.target.run(deliver(0, 5))), Delivered::Stored { .. }), "whatever the epoch");
}

#[test]
fn delivery_at_a_redirect_with_a_full_queue_waits() {
    let mut world = World::new();
    let group = world.move_ann().transfer.ticket.target;
    let targets = vec![FanOutTarget { group, to: Vec::new() }];
    let fan_out = FanOut { message: frozen::message(), sender: ReversePath::Null, targets };
    let request = world.source.request(vec![Command::Queue(QueueCommand::FanOut(fan_out)); FANOUT_WINDOW_MAX as usize]);
    world.source.propose(vec![request]);
    assert_eq!(world.source.run(deliver(0, 4)), WAIT);
}

#[test]
fn session_waits_until_the_directory_names_the_target() {
    let mut world = World::new();
    let transfer = world.begin();
    let released = world.release(transfer);
    assert_eq!(world.source.touched, [Topic::Account(ANN)]);
    let quota = Query::Account(ann(0), AccountQuery::Quota);
    assert_eq!(world.source.query(&quota), Answer::Move(MoveAnswer::Wait));
    assert_eq!(world.source.run(provision(0)), WAIT);
    world.activate(&released, false);
    world.announce(transfer);
    let moved = AccountRefusal::WrongEpoch(Epoch::new(1));
    assert_eq!(world.source.query(&quota), Answer::Account(AccountAnswer::Refused(moved.clone())));
    world.in_source(transfer, SourceStep::Delete);
    assert_eq!(world.source.run(provision(0)), Reply::Account(AccountReply::Refused(moved)));
}

#[test]
fn submission_at_a_redirect_is_refused_with_its_sent_copy() {
    let mut world = World::new();
    world.move_ann();
    let keep = AccountCommand::KeepSent { message: Box::new(frozen::message()), key: KeyedHash([9; 16]) };
    let request = world.source.request(vec![deliver(0, 4), Command::Account(ann(0), keep)]);
    let moved = Reply::Move(MoveReply::Moved);
    assert_eq!(world.source.propose(vec![request]), [[moved.clone(), moved]]);
    assert_eq!(pending(&world.source), []);
}
