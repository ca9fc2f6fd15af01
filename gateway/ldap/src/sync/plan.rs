//! Compares the entries of a source with those of the directory: what each must be here, before conflicts are known. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use securanet_gateway::model::{
    Address, UnixMillis,
    source::{EntryId, EntryKind, EntryValues, StoredEntry, User, UserState},
};

use super::{Domains, mirror::Mirror};
use crate::entry::{Class, Entry};

/// How long mail for a user who has lost the mailbox on Exchange is deferred, before the address is unknown.
const MOVING_MILLIS: u64 = 24 * 3_600_000;

/// The entries of the directory.
pub(super) type Stored = BTreeMap<EntryId, StoredEntry>;

/// What a plan is made from.
pub(super) struct Inputs<'a> {
    pub(super) mirror: &'a Mirror,
    pub(super) stored: &'a Stored,
    pub(super) domains: &'a Domains,
    pub(super) has_route: bool,
    /// Whether the cluster's level has rules for senders.
    pub(super) has_sender_rules: bool,
    pub(super) now: UnixMillis,
}

/// The values that the directory must have.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Stored entries that are missing here are removed.
    pub(super) values: BTreeMap<EntryId, EntryValues>,
    pub(super) conflicts: Vec<String>,
    pub(super) notes: Vec<String>,
    /// Entries on Exchange that are left out because there is no route.
    pub(super) skipped: usize,
    /// Groups that can be expanded on neither side.
    pub(super) deferred_groups: usize,
    /// The users of accounts that still exist in the source, but not among the chosen entries.
    pub(super) left: BTreeSet<EntryId>,
}

impl Inputs<'_> {
    /// The values of all entries, before conflicts are known.
    pub(super) fn wanted(&self) -> Plan {
        let (mut plan, mut foreign) = (Plan::default(), BTreeMap::<_, Vec<_>>::new());
        for entry in self.mirror.entries.values() {
            plan.notes.extend(entry.invalid_addresses.iter().map(|text| format!("{text:?} is not a valid address")));
            let outside = entry.addresses.iter().filter(|address| self.domains.local_form(address).is_none());
            outside
                .filter(|_| entry.class != Class::Contact)
                .for_each(|address| foreign.entry(address.domain()).or_default().push(address));
            match self.values_of(entry) {
                Some(values) if values.kind == EntryKind::Elsewhere && !self.has_route => plan.skip(&values),
                values => plan.values.extend(values.map(|values| (entry.id.clone(), values))),
            }
        }
        // A list or a forwarding can name an address on Exchange only if that exists here.
        for entry in self.mirror.outside.values().filter(|entry| self.has_route && !entry.recipient.is_unreadable) {
            let is_on_exchange = |values: &EntryValues| matches!(values.kind, EntryKind::Elsewhere | EntryKind::Moving);
            plan.values.extend(self.values_of(entry).filter(is_on_exchange).map(|values| (entry.id.clone(), values)));
        }
        for (id, stored) in self.stored.iter().filter(|(_, stored)| stored.account.is_some()) {
            if !plan.values.contains_key(id) {
                self.deactivate(stored, &mut plan);
            }
        }
        if let Some(scope) = &self.mirror.scope
            && !self.mirror.entries.values().any(|entry| entry.class == Class::User && scope.contains(entry))
        {
            let text = "--member-of chooses no user; check that it names a group, that the service account may read its \
                        members, and that these are below the search base";
            plan.conflicts.push(text.to_owned());
        }
        let note = |(domain, addresses): (_, Vec<&Address>)| {
            format!(
                "{domain} is not a local domain: {} addresses are skipped, such as {}",
                addresses.len(),
                addresses[0]
            )
        };
        plan.notes.sort_unstable();
        plan.notes.splice(..0, foreign.into_iter().map(note));
        plan
    }

    /// Only the account of a deleted user is removed after the retention; one whose user still exists is disabled.
    fn deactivate(&self, stored: &StoredEntry, plan: &mut Plan) {
        let mut values = retained(stored);
        let entry = self.mirror.get(&stored.id);
        if let EntryKind::User(user) = &mut values.kind {
            user.state = if entry.is_some() { UserState::Disabled } else { UserState::Missing };
            user.is_on_exchange = self.has_route && entry.is_some_and(|entry| self.domains.is_on_exchange(entry));
        }
        if entry.is_some() {
            plan.left.insert(stored.id.clone());
            plan.notes.push(format!(
                "{} is disabled: its user has left the search base, the filter or the group; it stays until you remove it",
                describe(&values)
            ));
        }
        plan.values.insert(stored.id.clone(), values);
    }

    fn values_of(&self, entry: &Entry) -> Option<EntryValues> {
        let stored = self.stored.get(&entry.id);
        let account = stored.and_then(|stored| stored.account.as_ref());
        let is_on_exchange = self.domains.is_on_exchange(entry);
        let mut addresses = self.addresses_of(entry);
        let kind = match entry.class {
            Class::Contact => self.contact(entry, &mut addresses)?,
            Class::User if addresses.is_empty() && account.is_none() => return self.moving(stored?),
            Class::User if account.is_some() || !is_on_exchange => {
                let is_in_scope = self.mirror.scope.as_ref().is_none_or(|scope| scope.contains(entry));
                if let Some(stored) = stored.filter(|_| addresses.is_empty()) {
                    addresses = retained(stored).addresses;
                }
                (is_in_scope || is_on_exchange).then(|| EntryKind::User(self.user(entry, is_on_exchange)))?
            }
            _ if addresses.is_empty() => return None,
            Class::Group => EntryKind::List,
            Class::User | Class::Other => EntryKind::Elsewhere,
        };
        Some(EntryValues { addresses, former_addresses: Vec::new(), legacy_names: entry.legacy_names.clone(), kind })
    }

    /// Exchange sends a user's mail to the target address, so that is one of the user's addresses too.
    fn addresses_of(&self, entry: &Entry) -> Vec<Address> {
        let target = entry.target.as_ref().filter(|_| entry.class == Class::User && !entry.addresses.is_empty());
        let local = entry.addresses.iter().chain(target).filter_map(|address| self.domains.local_form(address));
        let mut seen = HashSet::new();
        local.filter(|address| seen.insert(address.canonical())).collect()
    }

    fn contact(&self, entry: &Entry, addresses: &mut Vec<Address>) -> Option<EntryKind> {
        if self.domains.is_own_contact(entry) {
            // Its addresses exist here. As a contact it can still be a member of groups, and have X500 names.
            return std::mem::take(addresses).into_iter().next().map(EntryKind::Contact);
        }
        let target = entry.target.as_ref().or(entry.addresses.first())?;
        let target = self.domains.local_form(target).unwrap_or_else(|| target.clone());
        addresses.retain(|address| *address != target);
        Some(EntryKind::Contact(target))
    }

    /// The state that the source gives a user.
    pub(super) fn state(&self, entry: &Entry) -> UserState {
        let is_disabled = entry.is_disabled || entry.expires.is_some_and(|expires| expires <= self.now);
        match (is_disabled, entry.is_shared) {
            (false, _) => UserState::Enabled,
            (true, true) => UserState::Shared,
            (true, false) => UserState::Disabled,
        }
    }

    fn user(&self, entry: &Entry, is_on_exchange: bool) -> User {
        User {
            display_name: entry.display_name.clone(),
            login_names: entry.login_names.clone(),
            state: self.state(entry),
            is_on_exchange: is_on_exchange && self.has_route,
            password_set: entry.password_set,
        }
    }

    /// Exchange removes all addresses of a user together with the mailbox.
    fn moving(&self, stored: &StoredEntry) -> Option<EntryValues> {
        let values = stored.values.as_ref()?;
        let is_moving = match values.kind {
            EntryKind::Elsewhere => true,
            EntryKind::Moving => self.now.millis_since(stored.changed) < MOVING_MILLIS,
            _ => false,
        };
        is_moving.then(|| EntryValues { kind: EntryKind::Moving, ..values.clone() })
    }

    /// The entry that has each address now, by canonical address.
    pub(super) fn holders(&self) -> HashMap<String, &EntryId> {
        let of_entries = self.stored.values().flat_map(|stored| Some((stored.values.as_ref()?, &stored.id)));
        of_entries
            .flat_map(|(values, id)| values.all_addresses().map(move |address| (address.canonical(), id)))
            .collect()
    }

    /// The local addresses that entries want or lead to, and that no entry has now.
    pub(super) fn new_addresses(&self, plan: &Plan) -> Vec<Address> {
        let named = self.mirror.all().flat_map(|entry| {
            let forward = entry.recipient.forward_address.iter().flatten();
            entry.addresses.first().into_iter().chain(&entry.target).chain(forward)
        });
        let wanted = plan.values.values().flat_map(|values| &values.addresses);
        let mut seen: HashSet<String> = self.holders().into_keys().collect();
        let local = wanted.chain(named).filter_map(|address| self.domains.local_form(address));
        local.filter(|address| seen.insert(address.canonical())).collect()
    }
}

impl Plan {
    fn skip(&mut self, values: &EntryValues) {
        self.skipped += 1;
        self.notes.extend(
            values
                .target()
                .map(|address| format!("{address} is on Exchange and is skipped: the source has no --route")),
        );
    }

    /// What the source has.
    pub(super) fn summary(&self) -> String {
        let count = |is: fn(&EntryKind) -> bool| {
            self.values.iter().filter(|(id, values)| is(&values.kind) && !self.left.contains(id)).count()
        };
        format!(
            "{} users here, {} recipients on Exchange, {} groups, {} contacts",
            count(
                |kind| matches!(kind, EntryKind::User(user) if !user.is_on_exchange && user.state != UserState::Missing)
            ),
            count(|kind| matches!(kind, EntryKind::Elsewhere | EntryKind::User(User { is_on_exchange: true, .. })))
                + self.skipped,
            count(|kind| *kind == EntryKind::List) + self.deferred_groups,
            count(|kind| matches!(kind, EntryKind::Contact(_))),
        )
    }
}

/// Whether these are the values of a user who is missing in the source.
pub(super) const fn is_missing(values: Option<&EntryValues>) -> bool {
    matches!(values, Some(EntryValues { kind: EntryKind::User(User { state: UserState::Missing, .. }), .. }))
}

/// The values that an account has now.
pub(super) fn retained(stored: &StoredEntry) -> EntryValues {
    let account = stored.account.iter();
    stored.values.clone().unwrap_or_else(|| EntryValues {
        addresses: account.clone().map(|account| account.address.clone()).collect(),
        former_addresses: Vec::new(),
        legacy_names: Vec::new(),
        kind: EntryKind::User(User {
            display_name: account.map(|account| account.display_name.as_str()).collect(),
            login_names: Vec::new(),
            state: UserState::Enabled,
            is_on_exchange: false,
            password_set: UnixMillis::default(),
        }),
    })
}

/// What an entry keeps if the directory refuses its change; `None` if it is new.
pub(super) fn unchanged(stored: Option<&StoredEntry>, wanted: &EntryValues) -> Option<EntryValues> {
    match (stored?, &wanted.kind) {
        (stored @ StoredEntry { account: Some(_), .. }, EntryKind::User(_)) => {
            Some(EntryValues { kind: wanted.kind.clone(), ..retained(stored) })
        }
        (stored, _) => stored.values.clone(),
    }
}

/// An entry in reports: `account ann@example.org`.
pub(super) fn describe(values: &EntryValues) -> String {
    let kind = match values.kind {
        EntryKind::User(_) => "account",
        EntryKind::List => "list",
        EntryKind::Contact(_) => "contact",
        EntryKind::Elsewhere => "Exchange recipient",
        EntryKind::Moving => "deferred recipient",
    };
    format!("{kind} {}", values.target().map(ToString::to_string).unwrap_or_default())
}

/// A change in reports.
pub(super) fn describe_change(before: Option<&EntryValues>, after: &EntryValues) -> String {
    let state = |values: &EntryValues| if let EntryKind::User(user) = &values.kind { Some(user.state) } else { None };
    let verb = match (before.map(state), state(after)) {
        (None, _) | (Some(None), Some(_)) => "create",
        (Some(old), new) if old == new => "change",
        (_, Some(UserState::Enabled)) => "activate",
        (_, _) => "deactivate",
    };
    format!("{verb} {}", describe(after))
}
