//! The stream that notifies a peer of changes of the topics that it watches, and of the state of this store.

use std::{collections::HashMap, future::Future, pin::Pin, sync::Arc, time::Duration};

use futures::{
    Stream, StreamExt,
    future::{AbortHandle, Abortable, Aborted},
    stream::{self, FuturesUnordered},
};
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{StoreError, level::Levels, request::Topic},
    store::Store,
};
use securanet_wire::{
    proto::{WatchEvent, WatchRequest},
    watching::{self, Event, SubscriptionChange, TOPICS_MAX},
};
use tokio::{
    sync::watch,
    time::{Instant, Interval, MissedTickBehavior, interval},
};
use tonic::{Status, Streaming};

use super::{admission::Admitted, invalid};

/// Interval at which the state is checked, for example for a full disk.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which an unchanged state is sent, as a sign of life.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Completes with the next change of its topic, or with none if the topic has ended.
type NextChange = Pin<Box<dyn Future<Output = Result<Option<(Topic, watch::Receiver<u64>)>, Aborted>> + Send>>;

/// One stream of watches.
pub(crate) struct Watching {
    store: Arc<dyn Store>,
    wishes: Streaming<WatchRequest>,
    shutdown: Shutdown,
    topics: HashMap<Topic, AbortHandle>,
    changes: FuturesUnordered<NextChange>,
    checks: Interval,
    /// The last state that was sent, and when.
    sent: Option<(Instant, Result<(), StoreError>)>,
    sent_levels: Option<Arc<Levels>>,
    done: bool,
    _admitted: Admitted,
}

impl Watching {
    pub(crate) fn new(
        store: Arc<dyn Store>,
        wishes: Streaming<WatchRequest>,
        shutdown: Shutdown,
        admitted: Admitted,
    ) -> Self {
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            store,
            wishes,
            shutdown,
            topics: HashMap::new(),
            changes: FuturesUnordered::new(),
            checks,
            sent: None,
            sent_levels: None,
            done: false,
            _admitted: admitted,
        }
    }

    /// The notifications for the peer.
    pub(crate) fn events(self) -> impl Stream<Item = Result<WatchEvent, Status>> + Send {
        stream::unfold(self, |mut watching| async move {
            if watching.done {
                return None;
            }
            match watching.next().await {
                Ok(Some(event)) => Some((Ok(watching::event_to_wire(&event)), watching)),
                Ok(None) => None,
                Err(status) => {
                    watching.done = true;
                    Some((Err(status), watching))
                }
            }
        })
    }

    async fn next(&mut self) -> Result<Option<Event>, Status> {
        let draining = self.shutdown.draining();
        tokio::pin!(draining);
        loop {
            let event = tokio::select! {
                biased;
                () = &mut draining => return Ok(None),
                // First, so that a peer with many changes still gets the sign of life.
                _ = self.checks.tick() => self.status(),
                wish = self.wishes.message() => match wish? {
                    None => return Ok(None),
                    Some(wish) => self.handle(watching::subscription_from_wire(&wish).map_err(invalid)?)?,
                },
                Some(change) = self.changes.next() => self.changed(change),
            };
            if event.is_some() {
                return Ok(event);
            }
        }
    }

    fn status(&mut self) -> Option<Event> {
        let now = self.store.accepting();
        let levels = self.store.levels();
        let levels = self.sent_levels.as_ref().is_none_or(|sent| *sent != levels).then_some(levels);
        let is_due = self.sent.as_ref().is_none_or(|(at, sent)| *sent != now || at.elapsed() >= STATUS_INTERVAL);
        (is_due || levels.is_some()).then(|| {
            self.sent = Some((Instant::now(), now.clone()));
            self.sent_levels = levels.clone().or(self.sent_levels.take());
            Event::Status(now, levels.as_deref().cloned())
        })
    }

    fn handle(&mut self, wish: SubscriptionChange) -> Result<Option<Event>, Status> {
        match wish {
            SubscriptionChange::Unsubscribe(topic) => {
                if let Some(change) = self.topics.remove(&topic) {
                    change.abort();
                }
                Ok(None)
            }
            SubscriptionChange::Subscribe(topic) => {
                if !self.topics.contains_key(&topic) {
                    if self.topics.len() >= TOPICS_MAX {
                        return Err(Status::resource_exhausted(format!(
                            "a stream watches at most {TOPICS_MAX} topics"
                        )));
                    }
                    let changes = self.store.watch(topic);
                    self.wait(topic, changes);
                }
                // The peer must read the current state: earlier changes are not reported.
                Ok(Some(Event::Changed(topic)))
            }
        }
    }

    fn changed(&mut self, change: Result<Option<(Topic, watch::Receiver<u64>)>, Aborted>) -> Option<Event> {
        let (topic, changes) = change.ok().flatten()?;
        self.wait(topic, changes);
        Some(Event::Changed(topic))
    }

    fn wait(&mut self, topic: Topic, mut changes: watch::Receiver<u64>) {
        let (abort, registration) = AbortHandle::new_pair();
        let changed = async move { changes.changed().await.ok().map(|()| (topic, changes)) };
        self.changes.push(Box::pin(Abortable::new(changed, registration)));
        self.topics.insert(topic, abort);
    }
}
