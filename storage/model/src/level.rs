//! The level of a group: the commands, replies and rows that its log and state may contain.
//!
//! During an upgrade, nodes of two releases run in one cluster. A replica that reads an unknown command must stop, and
//! a replica that applies a known command differently diverges. Therefore each release has a newest level that it
//! knows, and each group stores its own level in its state. A log entry raises a group's level once every node knows
//! the next one. Everything that a level adds (commands, replies, refusals, rows, other results of an existing command)
//! is used only in groups that have reached it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    GroupId,
    request::{Command, Execute},
};

/// A level; higher ones include all lower ones. Code checks for a capability, such as [`Self::CONTACTS`]; the numbered
/// names are for the sequence of upgrades and for frozen logs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Level(u32);

impl Level {
    /// The level of a group that was never raised; it corresponds to format version 1.
    pub const FIRST: Self = Self(1);
    /// Adds [`Command::RaiseLevel`] and the limit of message instances in an account.
    pub const SECOND: Self = Self(2);
    /// Limits how long outbound mail waits without counted failures: other results of `Settle`, and a table for them.
    pub const THIRD: Self = Self(3);
    /// Adds [`crate::lifecycle`]: its commands, queries and table.
    pub const FOURTH: Self = Self(4);
    /// Adds [`crate::source`] and [`crate::contacts`]: their commands, queries, tables and policies, and mail that is
    /// relayed to Exchange.
    pub const FIFTH: Self = Self(5);
    /// Adds [`crate::protection`] and [`crate::screening`]: their commands, queries, tables and policies, delivery to
    /// Junk, header fields of outbound messages, and holds of senders.
    pub const SIXTH: Self = Self(6);
    /// Adds the table of changed accounts, recovery by the clock, and the policies for findings of clamd that are not malware.
    pub const SEVENTH: Self = Self(7);
    /// The newest level that this release knows.
    pub const NEWEST: Self = Self::SEVENTH;

    /// COPY in steps, and the limit of message instances in an account.
    pub const COPY_STEPS: Self = Self::SECOND;
    /// The limit of how long outbound mail waits without counted failures.
    pub const DELIVERY_TIME: Self = Self::THIRD;
    /// Enrolment, short-lived gateways and stop permits.
    pub const LIFECYCLE: Self = Self::FOURTH;
    /// Sources, and mail that is relayed to Exchange.
    pub const SOURCES: Self = Self::FIFTH;
    /// Address books.
    pub const CONTACTS: Self = Self::FIFTH;
    /// Counters, bans, restrictions of accounts and holds of senders.
    pub const PROTECTION: Self = Self::SIXTH;
    /// Junk, the quarantine, training jobs and header fields of outbound messages.
    pub const SCREENING: Self = Self::SIXTH;
    /// The table of changed accounts.
    pub const CHANGES: Self = Self::SEVENTH;
    /// Rules for the senders of a source's entries, and its trusted route.
    pub const SENDER_RULES: Self = Self::SEVENTH;
    /// Holds of forwarded mail.
    pub const FORWARDING_HOLD: Self = Self::SEVENTH;
    /// Policies for findings of clamd that are not malware.
    pub const SIGNATURE_CLASSES: Self = Self::SEVENTH;
    /// [`Command::RecoverByClock`].
    pub const RECOVERY_BY_CLOCK: Self = Self::SEVENTH;
    /// Changes of one member of a list.
    pub const LIST_MEMBERS: Self = Self::SEVENTH;
    /// The counter of addresses that hide those of clients.
    pub const HIDDEN_CLIENTS: Self = Self::SEVENTH;
    /// [`crate::deleted`] and its policies.
    pub const DELETED_MAIL: Self = Self::SEVENTH;
    /// The policy [`crate::policy::CLUSTER_PAUSED`].
    pub const PAUSE: Self = Self::SEVENTH;
    /// [`crate::placement`] and its policies.
    pub const PLACEMENTS: Self = Self::SEVENTH;
    /// Moves of accounts between shards.
    pub const MOVES: Self = Self::SEVENTH;

    /// A level by its number.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Its number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Execute {
    /// The lowest level at which a group accepts this request.
    #[must_use]
    pub fn level(&self) -> Level {
        self.commands.iter().map(Command::level).max().unwrap_or_default()
    }
}

/// The levels of a cluster's groups as known to one node, and the nodes that must be upgraded first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Levels {
    groups: Vec<Level>,
    outdated: Vec<String>,
}

impl Levels {
    /// The levels of groups 0, 1 and so on, and the nodes that must be upgraded before a newer level can be used.
    #[must_use]
    pub const fn new(groups: Vec<Level>, outdated: Vec<String>) -> Self {
        Self { groups, outdated }
    }

    /// The level of a group; the first level if it is unknown.
    #[must_use]
    pub fn of(&self, group: GroupId) -> Level {
        self.groups.get(group.get() as usize).copied().unwrap_or_default()
    }

    /// The levels of groups 0, 1 and so on, as far as they are known.
    #[must_use]
    pub fn groups(&self) -> &[Level] {
        &self.groups
    }

    /// The highest level of any group. A node must know it to read the cluster's answers.
    #[must_use]
    pub fn highest(&self) -> Level {
        self.groups.iter().copied().max().unwrap_or_default()
    }

    /// The nodes that must be upgraded before a newer level can be used.
    #[must_use]
    pub fn outdated(&self) -> &[String] {
        &self.outdated
    }

    /// Records that a group has at least this level; returns whether that is new.
    pub fn raise(&mut self, group: GroupId, level: Level) -> bool {
        let at = group.get() as usize;
        if self.of(group) >= level {
            return false;
        }
        if self.groups.len() <= at {
            self.groups.resize(at + 1, Level::FIRST);
        }
        self.groups[at] = level;
        true
    }

    /// Replaces the nodes that must be upgraded.
    pub fn set_outdated(&mut self, outdated: Vec<String>) {
        self.outdated = outdated;
    }

    /// Merges another node's knowledge.
    pub fn merge(&mut self, other: &Self) {
        for (group, level) in (0..).zip(&other.groups) {
            self.raise(GroupId::new(group), *level);
        }
        for node in &other.outdated {
            if !self.outdated.contains(node) {
                self.outdated.push(node.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_level_never_decreases() {
        let (mut known, group) = (Levels::default(), GroupId::new(2));
        assert!(known.raise(group, Level::SECOND));
        assert!(!known.raise(group, Level::FIRST) && !known.raise(group, Level::SECOND));
        assert_eq!(
            (known.of(group), known.of(GroupId::new(0)), known.of(GroupId::new(9))),
            (Level::SECOND, Level::FIRST, Level::FIRST)
        );
        known.merge(&Levels::new(vec![Level::SECOND, Level::FIRST, Level::FIRST], vec!["b".to_owned()]));
        assert_eq!(known.groups(), [Level::SECOND, Level::FIRST, Level::SECOND]);
        assert_eq!((known.highest(), known.outdated()), (Level::SECOND, &["b".to_owned()][..]));
    }
}
