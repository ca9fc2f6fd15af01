//! Blocks a run whose view of the source is doubtful, and finds what must be applied even then. Pure.
//!
//! A lost permission or a wrong search base looks like deleted entries. A blocked run creates and removes nothing and
//! starts no retention, but it withdraws access.

use securanet_gateway::model::source::{EntryId, EntryKind, EntryValues, StoredEntry, User, UserState};

use super::{
    claims,
    plan::{Inputs, Plan, is_missing, retained},
};
use crate::entry::{Class, Entry};

/// A run may remove this many entries, or this share of them in percent.
const REMOVALS_ALLOWED: (usize, usize) = (3, 5);

/// Whether a run needs the operator's permission to remove so many of the entries.
pub(super) const fn is_too_many(count: usize, of: usize) -> bool {
    count > REMOVALS_ALLOWED.0 && count * 100 > of * REMOVALS_ALLOWED.1
}

impl Inputs<'_> {
    /// The users whose state could not be read.
    pub(super) fn unreadable(&self) -> impl Iterator<Item = &Entry> {
        self.mirror.entries.values().filter(|entry| entry.recipient.is_unreadable)
    }

    fn has_users(&self) -> bool {
        self.mirror.entries.values().any(|entry| entry.class == Class::User && !entry.addresses.is_empty())
    }

    /// Why the plan needs the operator's permission.
    pub(super) fn refusal(&self, plan: &Plan) -> Option<String> {
        if !self.has_users() {
            return Some("the search found no user with an address".to_owned());
        }
        // The removal of published contacts has had its own check.
        let is_own_contact = |stored: &&StoredEntry| {
            let values =
                stored.values.as_ref().filter(|values| values.addresses.is_empty() && stored.account.is_none());
            values.and_then(EntryValues::target).is_some_and(|target| self.domains.local_form(target).is_some())
        };
        let counted = self.stored.values().filter(|stored| !is_own_contact(stored) && !claims::is_conflict(&stored.id));
        let (accounts, others): (Vec<_>, Vec<_>) = counted.partition(|stored| stored.account.is_some());
        let deactivated = accounts.iter().filter(|stored| self.is_newly_absent(stored, plan));
        let removed = others.iter().filter(|stored| !plan.values.contains_key(&stored.id));
        [
            (deactivated.count(), accounts.len(), "deactivate", "linked accounts"),
            (removed.count(), others.len(), "remove", "other entries"),
        ]
        .into_iter()
        .find(|(count, of, ..)| is_too_many(*count, *of))
        .map(|(count, of, verb, what)| format!("the run would {verb} {count} of {of} {what}"))
    }

    /// Whether the plan deactivates an account only because its user is no longer among the chosen entries.
    fn is_newly_absent(&self, stored: &StoredEntry, plan: &Plan) -> bool {
        if !plan.left.contains(&stored.id) {
            return !is_missing(stored.values.as_ref()) && is_missing(plan.values.get(&stored.id));
        }
        let was_active =
            user_of(stored).is_none_or(|user| matches!(user.state, UserState::Enabled | UserState::Shared));
        was_active && self.mirror.get(&stored.id).is_some_and(|entry| self.state(entry) != UserState::Disabled)
    }

    /// What a blocked run writes: new passwords, and the end of logins for users who are disabled or cannot be found.
    pub(super) fn withdrawals(&self) -> Vec<(EntryId, EntryValues)> {
        // If no user can be read, the fault is the service account's.
        let is_absence_credible = self.has_users() && self.unreadable().next().is_none();
        let mut changed = Vec::new();
        for stored in self.stored.values().filter(|stored| stored.account.is_some()) {
            let mut values = retained(stored);
            let EntryKind::User(user) = &mut values.kind else { continue };
            let before = user.clone();
            let state = match self.mirror.get(&stored.id) {
                Some(entry) if entry.recipient.is_unreadable => continue,
                Some(entry) => {
                    if stored.values.is_some() {
                        user.password_set = entry.password_set;
                    }
                    self.state(entry)
                }
                None if is_absence_credible => UserState::Disabled,
                None => continue,
            };
            if user.state == UserState::Enabled {
                user.state = state;
            }
            if *user != before {
                changed.push((stored.id.clone(), values));
            }
        }
        changed
    }
}

fn user_of(stored: &StoredEntry) -> Option<&User> {
    if let EntryKind::User(user) = &stored.values.as_ref()?.kind { Some(user) } else { None }
}
