//! Timers of different kinds must not delay each other.

use super::*;

#[tokio::test(start_paused = true)]
async fn p4_probes_do_not_delay_a_takeover() {
    let hang = |at: &str| if at.starts_with("dead") { Behavior::Hang } else { Behavior::AcceptSlowly(DAY) };
    let fixture = Fixture::new(FakeNetwork::new(hang));
    for number in 0..100 {
        fixture.accept(ann(), &[&format!("a@dead{number}.example")]).await;
    }
    // All destinations have failed, and more probes are due than run at the same time.
    while fixture.network.probed() < 32 {
        sleep(Duration::from_secs(1)).await;
    }
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_secs(1)).await;
    fixture.worker.abort();
    fixture.network.set_behavior(|at| if at.starts_with("dead") { Behavior::Hang } else { Behavior::Accept });
    let (drain, second) = start(&fixture.store, &fixture.network, WorkerSettings::default());
    let began = fixture.network.probed();
    sleep(Duration::from_secs(10)).await;
    assert!(
        fixture.network.probed() >= began + 32,
        "{} probes: too few, so the test proves nothing",
        fixture.network.probed() - began
    );
    let view = fixture.item(item).await;
    assert_eq!(view.recipients[0].state, State::Delivered, "{view:?}");
    drain.begin();
    second.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_probe_takes_no_longer_than_half_a_minute() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::RefuseConnection));
    fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_secs(60)).await;
    fixture.network.set_behavior(|_| Behavior::Hang);
    while fixture.network.probed() == 0 {
        sleep(Duration::from_secs(1)).await;
    }
    // The next probe follows half an hour after the end of this one.
    sleep(Duration::from_secs(30 * 60 + 32)).await;
    assert_eq!(fixture.network.probed(), 2);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn worker_with_fast_clock_does_not_loop() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AcceptSlowly(DAY)));
    fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_secs(1)).await;
    let ahead = fixture.store.clock();
    let ahead = Arc::new(move || ahead().plus_millis(3_600_000));
    let (drain, second) = start_at(&fixture.store, &fixture.network, WorkerSettings::default(), ahead);
    let before = fixture.store.commits();
    sleep(Duration::from_secs(20)).await;
    // The first worker renews its lease every two seconds, and the second one considers it expired.
    let commands = fixture.store.commits() - before;
    assert!(commands <= 35, "{commands} commands in twenty seconds");
    drain.begin();
    second.await.unwrap();
    fixture.worker.abort();
}
