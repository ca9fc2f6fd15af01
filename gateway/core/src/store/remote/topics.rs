//! The topics that this process watches, and the subscriptions to send to each store.
//!
//! A topic exists as long as it has a receiver, and is subscribed at every store that may have its group: the first replica that reports a
//! change notifies the watchers, and the others notify them again. Values count notifications and have no other
//! meaning. Above the maximum number of topics, a watcher shares a receiver that is notified every second: too often
//! rather than never.
//!
//! A watcher may read from any replica. That one notifies it too, once it has the change. If it no longer can, because it
//! has left the shard or its stream has ended, the watcher is notified here.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use securanet_model::{GroupId, request::Topic};
use securanet_wire::watching::{SubscriptionChange, TOPICS_MAX};
use tokio::sync::{Notify, watch};

use super::holders::{Holders, Holding};

/// All topics that this process watches.
pub(crate) struct Topics {
    state: Mutex<State>,
    topics_max: usize,
}

struct State {
    topics: HashMap<Topic, Watched>,
    holders: Holders,
    beyond: watch::Sender<u64>,
    feeds: Vec<Feed>,
}

struct Watched {
    sender: watch::Sender<u64>,
    /// The groups that its watchers have named, `None` for any. An account that has moved may have two.
    groups: Vec<Option<GroupId>>,
}

impl Watched {
    fn notify(&self) {
        self.sender.send_modify(|count| *count += 1);
    }

    fn is_at(&self, feed: &Feed, holders: &Holders) -> bool {
        self.groups.iter().any(|group| group.is_none_or(|group| feed.has(group, holders)))
    }

    fn is_in(&self, groups: &BTreeSet<GroupId>) -> bool {
        self.groups.iter().flatten().any(|group| groups.contains(group))
    }
}

/// The pending subscriptions of one store. Nothing is queued without a stream: a new stream gets all subscriptions.
#[derive(Default)]
struct Feed {
    /// The name of the store.
    name: String,
    connected: bool,
    wishes: Vec<SubscriptionChange>,
    /// Notified when there are pending subscriptions.
    wake: Arc<Notify>,
}

impl Feed {
    fn has(&self, group: GroupId, holders: &Holders) -> bool {
        holders.holding(group, |name| name == self.name) != Holding::Nothing
    }

    fn queue(&mut self, wish: SubscriptionChange) {
        if self.connected {
            self.wishes.push(wish);
            self.wake.notify_one();
        }
    }
}

impl Topics {
    /// No topics and no stores.
    pub(crate) fn new() -> Self {
        Self::bounded(TOPICS_MAX)
    }

    fn bounded(topics_max: usize) -> Self {
        let state = State {
            topics: HashMap::new(),
            holders: Holders::default(),
            beyond: watch::Sender::new(0),
            feeds: Vec::new(),
        };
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
        let group = if let Topic::Outbound(group) = topic { Some(group) } else { None };
        self.watch_in(group, topic)
    }

    /// The same for the changes in one group, or in any.
    pub(crate) fn watch_in(&self, group: Option<GroupId>, topic: Topic) -> watch::Receiver<u64> {
        let mut state = self.state.lock();
        let State { topics, holders, beyond, feeds } = &mut *state;
        if topics.len() >= self.topics_max && !topics.contains_key(&topic) {
            return beyond.subscribe();
        }
        let watched =
            topics.entry(topic).or_insert_with(|| Watched { sender: watch::Sender::new(0), groups: Vec::new() });
        if !watched.groups.contains(&group) {
            for feed in feeds {
                if !watched.is_at(feed, holders) && group.is_none_or(|group| feed.has(group, holders)) {
                    feed.queue(SubscriptionChange::Subscribe(topic));
                }
            }
            watched.groups.push(group);
        }
        watched.sender.subscribe()
    }

    /// Moves the subscriptions to the stores that now have their groups.
    pub(crate) fn set_holders(&self, new: Holders) {
        let mut state = self.state.lock();
        let State { topics, holders, feeds, .. } = &mut *state;
        let listed = holders.listed_groups().chain(new.listed_groups());
        let moved: BTreeSet<GroupId> = listed.filter(|group| holders.listed(*group) != new.listed(*group)).collect();
        for (topic, watched) in topics.iter().filter(|(_, watched)| watched.is_in(&moved)) {
            for feed in feeds.iter_mut() {
                match (watched.is_at(feed, holders), watched.is_at(feed, &new)) {
                    (false, true) => feed.queue(SubscriptionChange::Subscribe(*topic)),
                    (true, false) => feed.queue(SubscriptionChange::Unsubscribe(*topic)),
                    _ => {}
                }
            }
            watched.notify();
        }
        *holders = new;
    }

    /// Sets the name of a store, before its stream is registered.
    pub(crate) fn set_name(&self, store: usize, name: String) {
        self.state.lock().feeds[store].name = name;
    }

    /// Registers a new stream; returns all its subscriptions. New ones are queued from now on.
    pub(crate) fn connected(&self, store: usize) -> Vec<SubscriptionChange> {
        let mut state = self.state.lock();
        let feed = &mut state.feeds[store];
        (feed.connected, feed.wishes) = (true, Vec::new());
        let wanted = state.topics.iter().filter(|(_, watched)| watched.is_at(&state.feeds[store], &state.holders));
        wanted.map(|(topic, _)| SubscriptionChange::Subscribe(*topic)).collect()
    }

    /// The stream of a store was closed.
    pub(crate) fn disconnected(&self, store: usize) {
        let mut state = self.state.lock();
        let feed = &mut state.feeds[store];
        feed.wishes = Vec::new();
        if std::mem::take(&mut feed.connected) {
            state.notify_listed(|group| state.feeds[store].has(group, &state.holders));
        }
    }

    /// Notifies the watchers of shards that no connected store has: they can still read through a store that forwards.
    pub(crate) fn notify_unserved(&self) {
        let state = self.state.lock();
        state.notify_listed(|group| !state.feeds.iter().any(|feed| feed.connected && feed.has(group, &state.holders)));
    }

    /// Takes the pending subscriptions of a store.
    pub(crate) fn take(&self, store: usize) -> Vec<SubscriptionChange> {
        std::mem::take(&mut self.state.lock().feeds[store].wishes)
    }

    /// Handles a change reported by a store.
    pub(crate) fn changed(&self, topic: Topic) {
        let mut state = self.state.lock();
        let Some(watched) = state.topics.get(&topic) else { return };
        if watched.sender.receiver_count() > 0 {
            watched.notify();
            return;
        }
        state.remove(topic);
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
        let gone: Vec<Topic> = state
            .topics
            .iter()
            .filter(|(_, watched)| watched.sender.receiver_count() == 0)
            .map(|(topic, _)| *topic)
            .collect();
        for topic in gone {
            state.remove(topic);
        }
    }
}

impl State {
    fn remove(&mut self, topic: Topic) {
        let Some(watched) = self.topics.remove(&topic) else { return };
        for feed in self.feeds.iter_mut().filter(|feed| watched.is_at(feed, &self.holders)) {
            feed.queue(SubscriptionChange::Unsubscribe(topic));
        }
    }

    /// Notifies the watchers of the selected shards, among those whose replicas are listed.
    fn notify_listed(&self, is_selected: impl Fn(GroupId) -> bool) {
        let groups: BTreeSet<GroupId> = self.holders.listed_groups().filter(|group| is_selected(*group)).collect();
        if !groups.is_empty() {
            self.topics.values().filter(|watched| watched.is_in(&groups)).for_each(Watched::notify);
        }
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::{
        AccountId, ReplicaId,
        placement::{Layout, ReplicaState, ShardReplica},
    };

    use super::*;

    fn account(id: u64) -> Topic {
        Topic::Account(AccountId::new(id))
    }

    fn of(stores: usize) -> Topics {
        let topics = Topics::new();
        (0..stores).for_each(|store| assert_eq!(topics.add_store(), store));
        topics
    }

    fn only_on(store: &str) -> Holders {
        let (id, node) = (ReplicaId::new(1), store.parse().unwrap());
        let mut layout = Layout::initial(1);
        layout.shards[0].replicas =
            Some(vec![ShardReplica { id, node, store: id, is_voter: true, state: ReplicaState::Member }]);
        Holders::new(Arc::new(layout))
    }

    #[test]
    fn topic_of_a_shard_is_subscribed_only_at_its_stores() {
        let topics = of(2);
        for (store, name) in ["a", "b"].into_iter().enumerate() {
            topics.set_name(store, name.to_owned());
            topics.connected(store);
        }
        topics.set_holders(only_on("a"));
        let mut changes = topics.watch_in(Some(GroupId::new(1)), account(1));
        assert_eq!((topics.take(0), topics.take(1)), (vec![SubscriptionChange::Subscribe(account(1))], vec![]));
        topics.notify_unserved();
        assert!(!changes.has_changed().unwrap());
        topics.set_holders(only_on("b"));
        assert_eq!(topics.take(0), [SubscriptionChange::Unsubscribe(account(1))]);
        assert_eq!(topics.take(1), [SubscriptionChange::Subscribe(account(1))]);
        assert_eq!(*changes.borrow_and_update(), 1);
        topics.disconnected(0);
        assert_eq!(topics.connected(0), []);
        assert!(!changes.has_changed().unwrap());
        topics.disconnected(1);
        topics.notify_unserved();
        assert_eq!(*changes.borrow(), 3, "once for the lost stream, and once without a store");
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
