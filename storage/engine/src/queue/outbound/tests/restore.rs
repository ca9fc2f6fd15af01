//! A restored queue sends nothing until an operator releases it.

use super::*;
use crate::restore::{Stopped, stop_outbound};

fn stop(queue: &Queue) -> Stopped {
    let mut stopped = Stopped::default();
    stop_outbound(&queue.group.store, GroupId::new(1), queue.now(), &mut stopped).unwrap();
    invariants::check(&queue.group);
    stopped
}

#[test]
fn restored_queue_holds_every_open_state_and_drops_reports() {
    let mut queue = Queue::new();
    let item = queue.send(1, &["waiting@b.example", "tried@b.example", "taken@b.example", "sending@b.example"]);
    let failed = queue.send(2, &["failed@b.example"]);
    queue.attempt(place(item, 1), Outcome::TemporaryAnswer);
    queue.attempt(place(failed, 0), Outcome::Permanent);
    let epoch = queue.lease();
    queue.take(epoch, place(item, 2));
    let attempt = queue.take(epoch, place(item, 3));
    assert!(queue.intend(epoch, place(item, 3), attempt));

    assert_eq!(stop(&queue), Stopped { held: 4, dropped_reports: 1 });
    assert!(queue.reachable(1) && !queue.reachable(2), "only the item with open recipients keeps its content");
    queue.pass(6 * DAY);
    assert_eq!(queue.due(), Vec::<RecipientId>::new());
    assert_eq!(queue.timers(), Vec::<Timer>::new());
    for position in 0..4 {
        assert!(queue.operate(place(item, position), Action::Release));
        queue.attempt(place(item, position), DELIVERED);
    }
    assert_eq!(queue.depth().delivered, 4);
}

#[test]
fn queue_of_more_than_one_step_is_held_completely() {
    let mut queue = Queue::new();
    let addresses: Vec<String> = (0..600).map(|number| format!("r{number}@b.example")).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    for content in 1..=3 {
        queue.send(content, &addresses);
    }
    assert_eq!(stop(&queue).held, 1800);
    assert_eq!(queue.depth().held, 1800);
}
