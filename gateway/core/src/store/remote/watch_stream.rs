//! Maintains the watch stream to one store: whether it is reachable, whether it accepts mail, and what has changed.
//!
//! There is one task per store. If the stream fails, it is opened again and all topics are subscribed again. The store
//! answers each subscription with an event, so a reconnect counts as a change of every topic and no change is missed.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use securanet_wire::{
    WireError, packing,
    proto::WatchRequest,
    watching::{self, Event, SubscriptionChange},
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, metadata::MetadataValue};

use super::{
    PROFILE_KEY,
    node::{StoreNode, with_causes},
    topics::Topics,
};

/// Timeout for opening the stream; connecting may take 700 ms of it.
const OPEN_PATIENCE: Duration = Duration::from_secs(2);
/// A store sends an event at least every 2 s. Pings detect a failed connection earlier.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Pause between two attempts to open it.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Subscriptions in the send buffer. The number of topics limits those that wait.
const WISHES_UNDER_WAY: usize = 64;

/// Maintains the stream of the store at this position forever.
pub(crate) async fn run(at: usize, node: Arc<StoreNode>, topics: Arc<Topics>, profile: Option<Vec<u8>>) {
    let mut reported = None;
    let mut pause = PAUSE_MIN;
    loop {
        let mut stream = Stream { at, node: &node, topics: &topics, waiting: VecDeque::new() };
        let ended = stream.run(profile.as_deref()).await;
        topics.disconnected(at);
        // It may return with an earlier release.
        node.set_accepts_packed(false);
        if node.is_reachable() {
            node.set_reachable(false);
            tracing::warn!(store = node.address(), error = %ended, "connection to store lost");
            (reported, pause) = (None, PAUSE_MIN);
        } else if reported.as_ref() != Some(&ended) {
            tracing::warn!(store = node.address(), error = %ended, "store unreachable");
            reported = Some(ended);
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

struct Stream<'a> {
    at: usize,
    node: &'a StoreNode,
    topics: &'a Topics,
    waiting: VecDeque<SubscriptionChange>,
}

impl Stream<'_> {
    /// Runs one stream to its end; returns the reason.
    async fn run(&mut self, profile: Option<&[u8]>) -> String {
        let (up, wishes) = mpsc::channel::<WatchRequest>(WISHES_UNDER_WAY);
        let mut request = self.node.request(ReceiverStream::new(wishes));
        if let Some(profile) = profile {
            request.metadata_mut().insert_bin(PROFILE_KEY, MetadataValue::from_bytes(profile));
        }
        let mut client = self.node.requests();
        let mut events = match timeout(OPEN_PATIENCE, client.watch(request)).await {
            Ok(Ok(response)) => {
                self.node.set_accepts_packed(packing::is_announced(response.metadata()));
                response.into_inner()
            }
            Ok(Err(status)) => return with_causes(&status),
            Err(_) => return format!("no response within {OPEN_PATIENCE:?}"),
        };
        self.topics.set_name(self.at, self.node.name());
        self.waiting = self.topics.connected(self.at).into();
        let wake = self.topics.wake(self.at);
        let mut heard = Instant::now();
        loop {
            tokio::select! {
                event = events.message() => {
                    heard = Instant::now();
                    if let Err(why) = self.handle_event(event) {
                        return why;
                    }
                }
                Ok(room) = up.reserve(), if !self.waiting.is_empty() => {
                    if let Some(wish) = self.waiting.pop_front() {
                        room.send(watching::subscription_to_wire(wish));
                    }
                }
                () = wake.notified() => self.waiting.extend(self.topics.take(self.at)),
                () = sleep_until(heard + SILENCE_MAX) => return format!("no events for {SILENCE_MAX:?}"),
            }
        }
    }

    fn handle_event(&self, event: Result<Option<securanet_wire::proto::WatchEvent>, Status>) -> Result<(), String> {
        let event =
            event.map_err(|status| with_causes(&status))?.ok_or_else(|| "the store closed the stream".to_owned())?;
        match watching::event_from_wire(&event).map_err(|error: WireError| error.to_string())? {
            Event::Changed(topic) => self.topics.changed(topic),
            Event::Status(status, levels) => {
                self.node.set_status(status);
                levels.into_iter().for_each(|levels| self.node.set_levels(levels));
                if !self.node.is_reachable() {
                    self.node.set_reachable(true);
                    tracing::info!(store = self.node.address(), "connected to store");
                }
            }
        }
        Ok(())
    }
}
