//! Batches of intents: each intent gets its own reply.

use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use super::{
    super::{
        intents::{self, Intent, IntentWriter},
        lease::Lease,
        queue::{LeaseReply, Queue},
    },
    *,
};
use crate::worker::Core;

/// The intent of a message to send its final dot, and the receiver of the reply.
type Asked = (Intent, oneshot::Receiver<Vec<bool>>);

/// An item whose recipients are taken.
struct Taken {
    store: Arc<EngineStore>,
    queue: Queue,
    lease: Arc<Lease>,
    item: u64,
}

impl Taken {
    async fn new(recipients: &[&str]) -> Self {
        let store = Arc::new(EngineStore::new());
        let item = accept(&store, ann(), recipients).await;
        let queue = Queue::new(store.client(), GROUP);
        let asked = Instant::now();
        let time_limit = Duration::from_secs(1);
        let granted =
            queue.lease(securanet_gateway::model::outbound::WorkerId([1; 16]), None, time_limit).await.unwrap();
        let LeaseReply::Granted(epoch) = granted else { panic!("no lease") };
        let places = (0..recipients.len() as u32).map(|position| RecipientId { item, position }).collect();
        let taken = queue.take(epoch, places, time_limit).await.unwrap().unwrap();
        assert!(taken.iter().all(Option::is_some));
        Self { store, queue, lease: Arc::new(Lease::new(epoch, asked)), item }
    }

    fn intent(&self, position: u32, attempt: u32) -> Asked {
        let (answer, answered) = oneshot::channel();
        let places = vec![(RecipientId { item: self.item, position }, attempt)];
        (Intent { lease: self.lease.clone(), places, answer }, answered)
    }

    /// Commits intents that are all in the channel; returns the number of commits.
    async fn commit(&self, intents: Vec<Intent>) -> u64 {
        let (sender, dots) = mpsc::channel(intents::CHANNEL_CAPACITY);
        for intent in intents {
            sender.send(intent).await.unwrap();
        }
        drop(sender);
        let before = self.store.commits();
        let (_drain, shutdown) = DrainHandle::new();
        let parts = Parts {
            client: self.store.client(),
            network: Arc::new(FakeNetwork::new(|_| Behavior::Accept)),
            settings: WorkerSettings::default(),
            names: ReportNames { hostname: "mail.example.org".to_owned() },
            clock: self.store.clock(),
            prefers: Arc::new(|_| true),
            protection: None,
            web_origin: None,
        };
        intents::run(Arc::new(Core::new(parts, shutdown)), IntentWriter::new(self.queue.clone(), dots)).await;
        self.store.commits() - before
    }

    async fn states(&self) -> Vec<State> {
        view(&self.store, self.item).await.recipients.iter().map(|recipient| recipient.state).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn simultaneous_intents_share_one_commit() {
    let taken = Taken::new(&["a@remote.example", "b@remote.example", "c@remote.example"]).await;
    let (first, first_answer) = taken.intent(0, 1);
    let (of_another_attempt, its_answer) = taken.intent(1, 2);
    let (last, last_answer) = taken.intent(2, 1);
    assert_eq!(taken.commit(vec![first, of_another_attempt, last]).await, 1);
    assert_eq!(first_answer.await, Ok(vec![true]));
    assert_eq!(its_answer.await, Ok(vec![false]));
    assert_eq!(last_answer.await, Ok(vec![true]));
    assert!(matches!(taken.states().await[..], [State::Sending { .. }, State::Taken { .. }, State::Sending { .. }]));
}

#[tokio::test(start_paused = true)]
async fn intent_without_receiver_is_not_committed() {
    let taken = Taken::new(&["a@remote.example", "b@remote.example"]).await;
    let (gone, _) = taken.intent(0, 1);
    let (waits, answer) = taken.intent(1, 1);
    taken.commit(vec![gone, waits]).await;
    assert_eq!(answer.await, Ok(vec![true]));
    assert!(matches!(taken.states().await[..], [State::Taken { .. }, State::Sending { .. }]));
}

#[tokio::test(start_paused = true)]
async fn intent_of_ended_lease_is_not_committed() {
    let taken = Taken::new(&["a@remote.example"]).await;
    let (intent, answer) = taken.intent(0, 1);
    taken.lease.end();
    assert_eq!(taken.commit(vec![intent]).await, 0);
    assert!(answer.await.is_err(), "without a reply, no final dot is sent");
}

#[tokio::test(start_paused = true)]
async fn intents_of_different_leases_are_committed_separately() {
    let taken = Taken::new(&["a@remote.example", "b@remote.example"]).await;
    let (own, own_answer) = taken.intent(0, 1);
    let (mut foreign, foreign_answer) = taken.intent(1, 1);
    foreign.lease = Arc::new(Lease::new(taken.lease.epoch() + 1, Instant::now()));
    assert_eq!(taken.commit(vec![own, foreign]).await, 2);
    assert_eq!(own_answer.await, Ok(vec![true]));
    assert_eq!(foreign_answer.await, Ok(vec![false]));
}
