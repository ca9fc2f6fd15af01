//! Tests of the worker with the real engine, a simulated network and simulated time.

mod forward;
mod hosts;
mod intents;
mod local;
mod network;
mod operator;
mod restart;
mod shards;
mod store;
mod timers;
mod tls_optional;
mod unwanted;
mod waiting;

use std::{sync::Arc, time::Duration};

use securanet_gateway::{
    listener::connection::DrainHandle,
    model::{
        AccountId, Address, Answer, Freshness, GroupId, Query, RecipientAddress, ReversePath,
        delivery::{QueueAnswer, QueueQuery},
        level::Level,
        outbound::{
            Acceptance, Action, Attempt, EnvelopeOptions, ItemView, Notify, Origin, Outbound, OutboundAnswer,
            OutboundCommand, OutboundDepth, OutboundQuery, OutboundRecipient, OutboundReply, Outcome, RecipientId,
            State,
        },
    },
    store::Store,
};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use self::{
    network::{Behavior, FakeNetwork},
    store::EngineStore,
};
use super::{Clock, Core, Parts, Worker, WorkerSettings};
use crate::report::ReportNames;

const GROUP: GroupId = GroupId::new(1);
const DAY: Duration = Duration::from_secs(86_400);

/// A worker for one shard group.
struct Fixture {
    store: Arc<EngineStore>,
    network: Arc<FakeNetwork>,
    drain: DrainHandle,
    worker: JoinHandle<()>,
}

impl Fixture {
    fn new(network: FakeNetwork) -> Self {
        Self::with(network, WorkerSettings::default())
    }

    fn with(network: FakeNetwork, settings: WorkerSettings) -> Self {
        Self::with_store(EngineStore::new(), network, settings)
    }

    /// A worker for a group of this level.
    fn of_level(level: Level, network: FakeNetwork) -> Self {
        Self::with_store(EngineStore::of_level(level), network, WorkerSettings::default())
    }

    fn with_store(store: EngineStore, network: FakeNetwork, settings: WorkerSettings) -> Self {
        let (store, network) = (Arc::new(store), Arc::new(network));
        let (drain, worker) = start(&store, &network, settings);
        Self { store, network, drain, worker }
    }

    /// Puts a message into the queue; returns its item number.
    async fn accept(&self, sender: ReversePath, recipients: &[&str]) -> u64 {
        accept(&self.store, sender, recipients).await
    }

    async fn item(&self, item: u64) -> ItemView {
        view(&self.store, item).await
    }

    async fn depth(&self) -> OutboundDepth {
        depth(&self.store).await
    }

    /// The number of DSNs delivered to local mailboxes.
    async fn bounces(&self) -> usize {
        bounces(&self.store).await
    }

    /// Waits until all recipients of an item have a final result and the DSNs are sent.
    async fn ended(&self, item: u64) -> ItemView {
        for round in 0..16_000 {
            let view = self.item(item).await;
            if view.recipients.iter().all(|recipient| recipient.end_notified || recipient.state == State::Delivered) {
                return view;
            }
            // Longer and longer: some tests wait for days of paused time.
            sleep(Duration::from_millis(500.max(4 * round))).await;
        }
        panic!("item {item} has no end: {:?}", self.item(item).await);
    }

    async fn stop(self) {
        self.drain.begin();
        timeout(Duration::from_secs(60), self.worker).await.expect("it stops").expect("it does not panic");
    }
}

fn start(
    store: &Arc<EngineStore>,
    network: &Arc<FakeNetwork>,
    settings: WorkerSettings,
) -> (DrainHandle, JoinHandle<()>) {
    start_at(store, network, settings, store.clock())
}

/// Starts a worker with this clock.
fn start_at(
    store: &Arc<EngineStore>,
    network: &Arc<FakeNetwork>,
    settings: WorkerSettings,
    clock: Clock,
) -> (DrainHandle, JoinHandle<()>) {
    run(worker(store, network, settings, clock))
}

/// Starts a worker on a node that is not the preferred one of the group.
fn start_elsewhere(store: &Arc<EngineStore>, network: &Arc<FakeNetwork>) -> (DrainHandle, JoinHandle<()>) {
    run(worker(store, network, WorkerSettings::default(), store.clock()).prefers(|group| group != GROUP))
}

fn worker(store: &Arc<EngineStore>, network: &Arc<FakeNetwork>, settings: WorkerSettings, clock: Clock) -> Worker {
    let names = ReportNames { hostname: "mail.example.org".to_owned() };
    let client = store.client();
    let prefers = Arc::new(|_| true);
    Worker {
        parts: Parts {
            client,
            network: network.clone(),
            settings,
            names,
            clock,
            prefers,
            protection: None,
            web_origin: None,
        },
    }
}

fn run(worker: Worker) -> (DrainHandle, JoinHandle<()>) {
    let (drain, shutdown) = DrainHandle::new();
    (drain, tokio::spawn(worker.run(shutdown)))
}

fn ann() -> ReversePath {
    ReversePath::Address(Address::parse("ann@example.org").unwrap())
}

async fn accept(store: &EngineStore, sender: ReversePath, recipients: &[&str]) -> u64 {
    accept_with(store, sender, recipients, EnvelopeOptions::default()).await
}

async fn accept_with(store: &EngineStore, sender: ReversePath, recipients: &[&str], options: EnvelopeOptions) -> u64 {
    let account = AccountId::new(if sender == ann() { 7 } else { 8 });
    accept_from(store, Origin::Account(account), sender, recipients, options).await
}

async fn accept_from(
    store: &EngineStore,
    origin: Origin,
    sender: ReversePath,
    recipients: &[&str],
    options: EnvelopeOptions,
) -> u64 {
    let recipient = |text: &&str| {
        let address = RecipientAddress::parse(text).unwrap();
        let destination = address.host();
        OutboundRecipient { address, destination, notify: Notify::Default, original: None }
    };
    let outbound = Outbound {
        message: store::message(),
        sender,
        recipients: recipients.iter().map(recipient).collect(),
        options,
        origin,
        message_id: None,
        trace_id: "trace".to_owned(),
        hold_until: None,
        duplicate_key: None,
    };
    let accept = OutboundCommand::Accept(Box::new(Acceptance { fan_out: Vec::new(), outbound: vec![outbound] }));
    match store.command(accept).await {
        OutboundReply::Accepted(items) => items[0].item,
        other => panic!("{other:?}"),
    }
}

async fn ask(store: &EngineStore, query: OutboundQuery) -> OutboundAnswer {
    match store.query(GROUP, Query::Outbound(query), Freshness::Now).await.unwrap().answer {
        Answer::Outbound(answer) => answer,
        other => panic!("{other:?}"),
    }
}

async fn view(store: &EngineStore, item: u64) -> ItemView {
    match ask(store, OutboundQuery::Item(item)).await {
        OutboundAnswer::Item(Some(view)) => *view,
        other => panic!("{other:?}"),
    }
}

async fn depth(store: &EngineStore) -> OutboundDepth {
    match ask(store, OutboundQuery::Depth).await {
        OutboundAnswer::Depth(depth) => depth,
        other => panic!("{other:?}"),
    }
}

async fn bounces(store: &EngineStore) -> usize {
    match store.query(GROUP, Query::Queue(QueueQuery::Pending { rows_max: 1000 }), Freshness::Now).await.unwrap().answer
    {
        Answer::Queue(QueueAnswer::Pending(pending)) => pending.len(),
        other => panic!("{other:?}"),
    }
}

fn outcomes(view: &ItemView) -> Vec<Outcome> {
    view.recipients[0].history.iter().map(|attempt| attempt.outcome).collect()
}

#[tokio::test(start_paused = true)]
async fn recipients_of_a_domain_share_one_transaction() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Accept));
    let item = fixture.accept(ann(), &["a@one.example", "b@one.example", "c@two.example"]).await;
    let view = fixture.ended(item).await;
    assert!(view.recipients.iter().all(|recipient| recipient.state == State::Delivered), "{view:?}");
    let mut taken = fixture.network.taken();
    taken.sort();
    assert_eq!(taken, [vec!["a@one.example", "b@one.example"], vec!["c@two.example"]]);
    assert_eq!(fixture.bounces().await, 0);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn mail_is_left_to_preferred_site_for_two_seconds() {
    let (store, network) = (Arc::new(EngineStore::new()), Arc::new(FakeNetwork::new(|_| Behavior::Accept)));
    let (drain, worker) = start_elsewhere(&store, &network);
    sleep(Duration::from_secs(5)).await;
    accept(&store, ann(), &["a@one.example"]).await;
    sleep(Duration::from_millis(1900)).await;
    assert!(network.taken().is_empty(), "taken too early");
    sleep(Duration::from_millis(600)).await;
    assert_eq!(network.taken().len(), 1, "not taken after two seconds");
    drain.begin();
    worker.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn p7_five_attempts_at_their_times_then_exactly_one_bounce() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Defer));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    let view = fixture.ended(item).await;
    assert_eq!(view.recipients[0].state, State::Failed);
    let at: Vec<u64> = view.recipients[0].history.iter().map(|attempt| attempt.at.get() / 60_000).collect();
    let pauses: Vec<u64> = at.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(pauses, [15, 120, 1440, 4320], "minutes between the attempts");
    assert_eq!(view.recipients[0].attempts, 5);
    sleep(10 * DAY).await;
    // One about the delay after four hours, one about the failure.
    assert_eq!(fixture.bounces().await, 2);
    let reports = fixture.store.written();
    let failures = reports.iter().filter(|text| text.contains("Action: failed")).count();
    let delays = reports.iter().filter(|text| text.contains("Action: delayed")).count();
    assert_eq!((failures, delays), (1, 1));
    assert!(reports.iter().any(|text| text.contains("450 4.2.1 come back later")), "the remote reply");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn p7_permanent_rejection_bounces_at_once() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Reject));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    let view = fixture.ended(item).await;
    assert_eq!(outcomes(&view), [Outcome::Permanent]);
    assert_eq!(fixture.bounces().await, 1);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn rfc_5321_6_1_a_null_sender_gets_no_bounce() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Reject));
    let item = fixture.accept(ReversePath::Null, &["a@one.example"]).await;
    fixture.ended(item).await;
    sleep(DAY).await;
    assert_eq!((fixture.bounces().await, fixture.store.written().len()), (0, 0));
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn rfc_1047_a_connection_lost_after_the_final_dot_is_uncertain_and_waits() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::CloseAfterDot));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(fixture.network.taken().len(), 1, "the remote server has it");
    fixture.network.set_behavior(|_| Behavior::Accept);
    sleep(Duration::from_secs(9 * 60)).await;
    assert_eq!(fixture.network.taken().len(), 1, "no attempt within ten minutes");
    let view = fixture.ended(item).await;
    assert_eq!((view.recipients[0].state, view.recipients[0].uncertain), (State::Delivered, 1));
    assert_eq!((fixture.network.taken().len(), fixture.depth().await.uncertain), (2, 1));
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn p4_lost_lease_interrupts_transaction_before_final_dot() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AcceptSlowly(Duration::from_secs(30))));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_secs(1)).await;
    fixture.store.set_available(false);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(fixture.network.interrupted(), 1, "nothing is sent without a lease");
    fixture.network.set_behavior(|_| Behavior::Accept);
    fixture.store.set_available(true);
    let view = fixture.ended(item).await;
    assert_eq!((view.recipients[0].state, view.recipients[0].uncertain), (State::Delivered, 0));
    assert_eq!(fixture.network.taken().len(), 1);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn p4_recipients_of_failed_worker_are_taken_over_within_ten_seconds() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AcceptSlowly(Duration::from_secs(3600))));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_secs(1)).await;
    fixture.worker.abort();
    fixture.network.set_behavior(|_| Behavior::Accept);
    let (drain, second) = start(&fixture.store, &fixture.network, WorkerSettings::default());
    sleep(Duration::from_secs(10)).await;
    let view = fixture.item(item).await;
    assert_eq!((view.recipients[0].state, view.recipients[0].uncertain), (State::Delivered, 0), "{view:?}");
    drain.begin();
    second.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn p4_recipients_are_not_left_to_failed_site_again() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AcceptSlowly(Duration::from_secs(3600))));
    let (drain, second) = start_elsewhere(&fixture.store, &fixture.network);
    fixture.accept(ann(), &["a@one.example"]).await;
    // The worst case: the worker fails right after it has renewed its lease.
    sleep(Duration::from_millis(4100)).await;
    fixture.worker.abort();
    fixture.network.set_behavior(|_| Behavior::Accept);
    // The rest of the ten seconds is for commits between sites.
    sleep(Duration::from_millis(8500)).await;
    assert_eq!(fixture.network.taken().len(), 1, "not taken over within 8.5 s");
    drain.begin();
    second.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn result_is_repeated_until_committed() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AnswerSlowly(Duration::from_secs(2))));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    sleep(Duration::from_millis(1500)).await;
    fixture.store.set_available(false);
    sleep(Duration::from_secs(120)).await;
    fixture.store.set_available(true);
    let view = fixture.ended(item).await;
    assert_eq!((view.recipients[0].state, view.recipients[0].uncertain), (State::Delivered, 0));
    assert_eq!(fixture.network.taken().len(), 1, "not repeated");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn cancelled_recipient_gets_no_final_dot() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AcceptSlowly(Duration::from_secs(3))));
    let item = fixture.accept(ann(), &["a@one.example", "b@one.example"]).await;
    sleep(Duration::from_secs(1)).await;
    let places = vec![RecipientId { item, position: 0 }];
    let cancel = OutboundCommand::Operate { places, action: Action::Cancel };
    assert_eq!(fixture.store.command(cancel).await, OutboundReply::Operated(vec![true]));
    sleep(Duration::from_secs(30)).await;
    let states = fixture.item(item).await.recipients.into_iter().map(|recipient| recipient.state);
    assert_eq!(states.collect::<Vec<_>>(), [State::Cancelled, State::Delivered]);
    assert_eq!(fixture.network.taken(), [vec!["b@one.example"]]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn unreachable_destination_is_probed_instead_of_retried_per_message() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::RefuseConnection));
    for job in 0..30 {
        fixture.accept(ann(), &[&format!("a{job}@one.example")]).await;
    }
    sleep(Duration::from_secs(30)).await;
    assert_eq!(fixture.depth().await.waiting, 30);
    assert!(fixture.network.opened() <= 2, "{} connections for thirty messages", fixture.network.opened());
    // The retries are due after fifteen minutes and two hours; the probe succeeds before.
    sleep(Duration::from_secs(16 * 60)).await;
    fixture.network.set_behavior(|_| Behavior::Accept);
    sleep(Duration::from_secs(30 * 60)).await;
    assert_eq!((fixture.depth().await.delivered, fixture.network.taken().len()), (30, 30));
    assert!(fixture.network.probed() >= 1);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn unreachable_destinations_do_not_delay_others() {
    let dead = |at: &str| if at.starts_with("dead") { Behavior::Hang } else { Behavior::Accept };
    let settings = WorkerSettings { connections_max: 20, recipients_in_memory_max: 200, ..WorkerSettings::default() };
    let fixture = Fixture::with(FakeNetwork::new(dead), settings);
    for number in 0..30 {
        fixture.accept(ann(), &[&format!("a@dead{number}.example")]).await;
    }
    sleep(Duration::from_secs(120)).await;
    let start = tokio::time::Instant::now();
    let item = fixture.accept(ann(), &["a@alive.example"]).await;
    let view = fixture.ended(item).await;
    assert_eq!(view.recipients[0].state, State::Delivered);
    assert!(start.elapsed() < Duration::from_secs(5), "it took {:?}", start.elapsed());
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn single_message_does_not_wait_for_bulk_mail() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::AnswerSlowly(Duration::from_millis(200))));
    let bulk: Vec<String> = (0..1000).map(|at| format!("r{at}@one.example")).collect();
    let bulk: Vec<&str> = bulk.iter().map(String::as_str).collect();
    let mailer = ReversePath::Address(Address::parse("newsletter@example.org").unwrap());
    for _ in 0..50 {
        fixture.accept(mailer.clone(), &bulk).await;
    }
    sleep(Duration::from_secs(1)).await;
    let start = tokio::time::Instant::now();
    let item = fixture.accept(ann(), &["letter@one.example"]).await;
    fixture.ended(item).await;
    assert!(start.elapsed() < Duration::from_secs(5), "it took {:?}", start.elapsed());
    let delivered = fixture.depth().await.delivered;
    assert!(delivered < 50_001, "the bulk mail ended before the message was sent, so the test proves nothing");
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn shutdown_interrupts_before_final_dot_and_waits_after_it() {
    let slow = |at: &str| match at {
        "before.example" => Behavior::AcceptSlowly(Duration::from_secs(60)),
        _ => Behavior::AnswerSlowly(Duration::from_secs(5)),
    };
    let fixture = Fixture::new(FakeNetwork::new(slow));
    let before = fixture.accept(ann(), &["a@before.example"]).await;
    let behind = fixture.accept(ann(), &["a@behind.example"]).await;
    sleep(Duration::from_secs(2)).await;
    let (store, network) = (fixture.store.clone(), fixture.network.clone());
    fixture.stop().await;
    assert_eq!(view(&store, behind).await.recipients[0].state, State::Delivered);
    let broken = view(&store, before).await;
    assert!(matches!(broken.recipients[0].state, State::Waiting { .. }), "{broken:?}");
    assert_eq!((broken.recipients[0].failures, network.interrupted()), (0, 1), "a shutdown does not count as a retry");
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_held_only_while_there_is_work() {
    let fixture = Fixture::new(FakeNetwork::new(|_| Behavior::Accept));
    let item = fixture.accept(ann(), &["a@one.example"]).await;
    fixture.ended(item).await;
    sleep(Duration::from_secs(120)).await;
    let before = fixture.store.commits();
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(fixture.store.commits(), before, "an idle queue causes no commands");
    fixture.stop().await;
}

/// Checks at compile time that tasks can share the state.
#[test]
fn a_core_can_be_shared_between_threads() {
    fn shared<T: Send + Sync>() {}
    shared::<Core>();
}
