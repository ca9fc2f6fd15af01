//! Logs when another node becomes unreachable and when it is reachable again: one line each, however many heartbeats
//! fail in between.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::quality::Qualities;

/// The unreachable nodes, and the links to all nodes.
#[derive(Default)]
pub(super) struct Reachability {
    unreachable: Mutex<BTreeSet<String>>,
    qualities: Qualities,
}

impl Reachability {
    pub(super) const fn qualities(&self) -> &Qualities {
        &self.qualities
    }

    /// Notes that a node is alive.
    pub(super) fn note_heard(&self, node: &str) {
        if let Some(quality) = self.qualities.known(node) {
            quality.measured().note_heard();
        }
    }

    /// Notes that heartbeats do not reach a node; returns whether that is new.
    pub(super) fn note_unreachable(&self, node: &str, why: &str) -> bool {
        let news = self.unreachable.lock().insert(node.to_owned());
        if news {
            tracing::warn!(node, why, "node unreachable, heartbeats failed");
        }
        news
    }

    /// Notes that a node has responded; returns whether it was unreachable.
    pub(super) fn note_reachable(&self, node: &str) -> bool {
        self.note_heard(node);
        let news = self.unreachable.lock().remove(node);
        if news {
            tracing::info!(node, "node reachable again");
        }
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_reachability_is_reported_once() {
        let reachability = Reachability::default();
        assert!(!reachability.note_reachable("a"), "it was never lost");
        assert_eq!(
            [
                reachability.note_unreachable("a", "cut"),
                reachability.note_unreachable("a", "cut"),
                reachability.note_unreachable("b", "cut")
            ],
            [true, false, true]
        );
        assert_eq!(
            [
                reachability.note_reachable("a"),
                reachability.note_reachable("a"),
                reachability.note_unreachable("a", "cut")
            ],
            [true, false, true]
        );
    }
}
