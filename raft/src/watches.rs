//! A registry of watched topics, for notification of changes.
//!
//! A topic is registered as long as it has a receiver. The number of topics is limited; beyond it, watchers share one
//! receiver that wakes on every change: it wakes too often, but never misses one.

use std::collections::HashMap;

use parking_lot::Mutex;
use securanet_model::request::Topic;
use tokio::sync::watch;

/// Watchers of changes in all groups of a node.
pub(crate) struct Watches {
    local: Registry,
    /// Watchers that are also woken for changes on other stores. Other nodes are never among them: two stores would pass
    /// a notification back and forth.
    pub(crate) forwarded: Registry,
}

impl Watches {
    /// At most `topics_max` topics of each kind.
    pub(crate) fn new(topics_max: usize) -> Self {
        Self { local: Registry::new(topics_max), forwarded: Registry::new(topics_max) }
    }

    /// Wakes on each change of the topic in a replica of this node.
    pub(crate) fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        self.local.watch(topic)
    }

    /// Notifies the watchers of these topics; called when the change can be read.
    pub(crate) fn changed(&self, touched: &[Topic], index: u64) {
        self.local.changed(touched, index);
        self.forwarded.changed(touched, index);
    }

    /// Notifies all watchers: a group's state was replaced, and the differences are not known.
    pub(crate) fn everything_changed(&self, index: u64) {
        self.local.everything_changed(index);
        self.forwarded.everything_changed(index);
    }
}

/// The topics of one kind of watchers.
pub(crate) struct Registry {
    topics: Mutex<HashMap<Topic, watch::Sender<u64>>>,
    everything: watch::Sender<u64>,
    topics_max: usize,
}

impl Registry {
    /// A registry of at most `topics_max` topics (about 200 bytes each).
    fn new(topics_max: usize) -> Self {
        Self { topics: Mutex::default(), everything: watch::Sender::new(0), topics_max }
    }

    /// Wakes on each change of the topic that becomes visible from now on; the value is the index of the last one.
    pub(crate) fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        let mut topics = self.topics.lock();
        if let Some(sender) = topics.get(&topic) {
            return sender.subscribe();
        }
        if topics.len() >= self.topics_max {
            topics.retain(|_, sender| sender.receiver_count() > 0);
        }
        if topics.len() >= self.topics_max {
            return self.everything.subscribe();
        }
        let (sender, receiver) = watch::channel(0);
        topics.insert(topic, sender);
        receiver
    }

    fn changed(&self, touched: &[Topic], index: u64) {
        if touched.is_empty() {
            return;
        }
        let mut topics = self.topics.lock();
        for topic in touched {
            let Some(sender) = topics.get(topic) else { continue };
            if sender.receiver_count() == 0 {
                topics.remove(topic);
            } else {
                sender.send_replace(index);
            }
        }
        drop(topics);
        if self.everything.receiver_count() > 0 {
            self.everything.send_replace(index);
        }
    }

    /// Notifies the watchers of a topic whose index is not known here.
    pub(crate) fn notify(&self, topic: Topic) {
        let topics = self.topics.lock();
        for sender in topics.get(&topic).into_iter().chain([&self.everything]) {
            sender.send_modify(|index| *index = index.wrapping_add(1));
        }
    }

    /// Whether the topic may have a watcher; those beyond the limit may watch any.
    pub(crate) fn is_watched(&self, topic: Topic) -> bool {
        let topics = self.topics.lock();
        topics.get(&topic).into_iter().chain([&self.everything]).any(|sender| sender.receiver_count() > 0)
    }

    fn everything_changed(&self, index: u64) {
        let topics = self.topics.lock();
        topics.values().chain([&self.everything]).for_each(|sender| {
            sender.send_replace(index);
        });
    }

    /// Registered topics.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.topics.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::AccountId;

    use super::*;

    fn account(id: u64) -> Topic {
        Topic::Account(AccountId::new(id))
    }

    #[test]
    fn change_on_another_store_wakes_only_forwarded_watchers() {
        let watches = Watches::new(10);
        let (local, mut forwarded) = (watches.watch(account(1)), watches.forwarded.watch(account(1)));
        watches.forwarded.notify(account(1));
        assert!(forwarded.has_changed().unwrap() && !local.has_changed().unwrap());
        forwarded.mark_unchanged();
        watches.changed(&[account(1)], 7);
        assert!(forwarded.has_changed().unwrap() && local.has_changed().unwrap());
        drop(forwarded);
        assert!(!watches.forwarded.is_watched(account(1)));
    }

    #[test]
    fn change_wakes_only_the_watchers_of_its_topic() {
        let watches = Registry::new(10);
        let (mut one, two) = (watches.watch(account(1)), watches.watch(account(2)));
        watches.changed(&[account(1)], 7);
        assert!(one.has_changed().unwrap() && !two.has_changed().unwrap());
        assert_eq!(*one.borrow_and_update(), 7);
    }

    #[test]
    fn topic_without_watchers_is_removed() {
        let watches = Registry::new(2);
        drop((watches.watch(account(1)), watches.watch(account(2))));
        watches.changed(&[account(1)], 1);
        assert_eq!(watches.len(), 1);
        let _three = watches.watch(account(3));
        let _four = watches.watch(account(4));
        assert_eq!(watches.len(), 2);
    }

    #[test]
    fn watcher_beyond_the_limit_is_woken_by_every_change() {
        let watches = Registry::new(1);
        let _held = watches.watch(account(1));
        let beyond = watches.watch(account(2));
        watches.changed(&[account(2)], 5);
        assert!(beyond.has_changed().unwrap());
    }
}
