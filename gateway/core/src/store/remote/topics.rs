//! The topics that this process watches, and the subscriptions to send to each store.
//!
//! A topic exists as long as it has a receiver, and is subscribed at every store: the first replica that reports a
//! change notifies the watchers, and the others notify them again. Values count notifications and have no other
//! meaning. Above the maximum number of topics, a watcher shares a receiver that is notified every second: too often
//! rather than never.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use securanet_model::request::Topic;
use securanet_wire::watching::{SubscriptionChange, TOPICS_MAX};
use tokio::sync::{Notify, watch};

/// All topics that this process watches.
pub(crate) struct Topics {
    state: Mutex<State>,
    topics_max: usize,
}

struct State {
    topics: HashMap<Topic, watch::Sender<u64>>,
    beyond: watch::Sender<u64>,
    feeds: Vec<Feed>,
}

/// The pending subscriptions of one store. Nothing is queued without a stream: a new stream gets all subscriptions.
#[derive(Default)]
struct Feed {
    connected: bool,
    wishes: Vec<SubscriptionChange>,
    /// Notified when there are pending subscriptions.
    wake: Arc<Notify>,
}

impl Topics {
    /// No topics and no stores.
    pub(crate) fn new() -> Self {
        Self::bounded(TOPICS_MAX)
    }

    fn bounded(topics_max: usize) -> Self {
        let state = State { topics: HashMap::new(), beyond: watch::Sender::new(0), feeds: Vec::new() };
        Self { state: Mutex::new(state), topics_max }
    }

    /// Adds a store; returns its position.
    pub(crate) fn add_store(&self) -> usize {
        let mut state = self.state.lock();
        state.feeds.push(Feed::default());
        state.feeds.len() - 1
    }

    /// Notified when there is something to [`Self::take`] for a store.
    pub(crate) fn wake(&self, store: usize) -> Arc<Notify> {
        self.state.lock().feeds[store].wake.clone()
    }

    /// Notified about each change of the topic, and when a store confirms the subscription.
    pub(crate) fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        let mut state = self.state.lock();
        if let Some(sender) = state.topics.get(&topic) {
            return sender.subscribe();
        }
        if state.topics.len() >= self.topics_max {
            return state.beyond.subscribe();
        }
        let (sender, receiver) = watch::channel(0);
        state.topics.insert(topic, sender);
        state.queue(SubscriptionChange::Subscribe(topic));
        receiver
    }

    /// Registers a new stream; returns all subscriptions. New ones are queued from now on.
    pub(crate) fn connected(&self, store: usize) -> Vec<SubscriptionChange> {
        let mut state = self.state.lock();
        let feed = &mut state.feeds[store];
        (feed.connected, feed.wishes) = (true, Vec::new());
        state.topics.keys().map(|topic| SubscriptionChange::Subscribe(*topic)).collect()
    }

    /// The stream of a store was closed.
    pub(crate) fn disconnected(&self, store: usize) {
        let feed = &mut self.state.lock().feeds[store];
        (feed.connected, feed.wishes) = (false, Vec::new());
    }

    /// Takes the pending subscriptions of a store.
    pub(crate) fn take(&self, store: usize) -> Vec<SubscriptionChange> {
        std::mem::take(&mut self.state.lock().feeds[store].wishes)
    }

    /// Handles a change reported by a store.
    pub(crate) fn changed(&self, topic: Topic) {
        let mut state = self.state.lock();
        let Some(sender) = state.topics.get(&topic) else { return };
        if sender.receiver_count() > 0 {
            sender.send_modify(|count| *count += 1);
            return;
        }
        state.topics.remove(&topic);
        state.queue(SubscriptionChange::Unsubscribe(topic));
    }

    /// Notifies the watchers above the maximum; call it every second.
    pub(crate) fn tick(&self) {
        let state = self.state.lock();
        if state.beyond.receiver_count() > 0 {
            state.beyond.send_modify(|count| *count += 1);
        }
    }

    /// Removes topics without watchers.
    pub(crate) fn sweep(&self) {
        let mut state = self.state.lock();
        let gone: Vec<Topic> =
            state.topics.iter().filter(|(_, sender)| sender.receiver_count() == 0).map(|(topic, _)| *topic).collect();
        for topic in &gone {
            state.topics.remove(topic);
            state.queue(SubscriptionChange::Unsubscribe(*topic));
        }
    }
}

impl State {
    fn queue(&mut self, wish: SubscriptionChange) {
        for feed in self.feeds.iter_mut().filter(|feed| feed.connected) {
            feed.wishes.push(wish);
            feed.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::AccountId;

    use super::*;

    fn account(id: u64) -> Topic {
        Topic::Account(AccountId::new(id))
    }

    fn of(stores: usize) -> Topics {
        let topics = Topics::new();
        (0..stores).for_each(|store| assert_eq!(topics.add_store(), store));
        topics
    }

    #[test]
    fn new_stream_gets_all_subscriptions_then_changes() {
        let topics = of(2);
        let one = topics.watch(account(1));
        assert!(topics.take(0).is_empty(), "nothing is queued for a disconnected store");
        assert_eq!(topics.connected(0), [SubscriptionChange::Subscribe(account(1))]);
        let two = topics.watch(account(2));
        let again = topics.watch(account(2));
        assert_eq!(topics.take(0), [SubscriptionChange::Subscribe(account(2))]);
        assert_eq!(topics.take(1), []);
        drop((two, again));
        topics.sweep();
        assert_eq!(topics.take(0), [SubscriptionChange::Unsubscribe(account(2))]);
        topics.disconnected(0);
        assert_eq!(topics.connected(0), [SubscriptionChange::Subscribe(account(1))]);
        drop(one);
    }

    #[test]
    fn change_notifies_only_its_watchers() {
        let topics = of(1);
        topics.connected(0);
        let (mut one, two) = (topics.watch(account(1)), topics.watch(account(2)));
        assert!(!one.has_changed().unwrap(), "nothing has changed yet");
        topics.changed(account(1));
        assert!(one.has_changed().unwrap() && !two.has_changed().unwrap());
        let before = *one.borrow_and_update();
        topics.changed(account(1));
        assert!(*one.borrow_and_update() > before);
    }

    #[test]
    fn topic_without_watchers_is_removed_on_change() {
        let topics = of(1);
        topics.connected(0);
        drop(topics.watch(account(1)));
        topics.take(0);
        topics.changed(account(1));
        assert_eq!(topics.take(0), [SubscriptionChange::Unsubscribe(account(1))]);
        topics.changed(account(1));
        assert_eq!(topics.take(0), []);
    }

    #[test]
    fn watcher_above_maximum_is_notified_periodically() {
        let topics = Topics::bounded(1);
        let _held = topics.watch(account(1));
        let beyond = topics.watch(account(2));
        topics.tick();
        assert!(beyond.has_changed().unwrap());
    }
}
