//! Tells when a group's majority is out of reach, so that a change of flags fails at once instead of at its deadline.
//!
//! A mail client changes flags whenever it shows a message, and blocks meanwhile. Such a change may be repeated, so it
//! does no harm if the refused one is committed after all. Other requests keep waiting for the majority.
//!
//! Only nodes that respond to nothing count as missing: a stalled disk or a long transfer makes a majority slow, not
//! unreachable.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use securanet_model::{Command, Execute, StoreError, account::AccountCommand};
use tokio::time::sleep;

use crate::{group::Group, leader::Leader};

/// Longer than an election, and than a restart of a connection.
const SILENCE: Duration = Duration::from_secs(5);
/// Interval at which a waiting request checks the majority.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Whether a request is refused as soon as the majority is unreachable.
pub(crate) fn fails_early(request: &Execute) -> bool {
    let changes_flags = |command: &Command| matches!(command, Command::Account(_, AccountCommand::StoreFlags { .. }));
    !request.commands.is_empty() && request.commands.iter().all(changes_flags)
}

impl Group {
    /// Whether so many voters are silent that the others are no majority. Never while the group starts.
    pub(crate) fn is_majority_silent(&self) -> bool {
        let config = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let is_silent = |voter: &&u64| {
            **voter != self.replica_id()
                && config.membership().get_node(*voter).is_some_and(|member| self.is_silent(&member.node))
        };
        let mut memberships = config.get_joint_config().iter();
        self.is_ready() && memberships.any(|voters| voters.iter().filter(is_silent).count() * 2 >= voters.len())
    }

    /// Whether the majority is silent, and no leader responds that might still reach it.
    pub(crate) fn is_cut_off(&self) -> bool {
        let is_useless = |leader: Leader| leader.replica == self.replica_id() || self.is_silent(&leader.node);
        self.is_majority_silent() && Leader::of(&self.raft).is_none_or(is_useless)
    }

    /// Returns when the group is cut off.
    pub(crate) async fn until_cut_off(&self) {
        while !self.is_cut_off() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn without_majority(&self) -> StoreError {
        StoreError::without_majority(self.id(), SILENCE)
    }

    fn is_silent(&self, node: &str) -> bool {
        self.network().silent_for(node) >= SILENCE
    }
}
