//! Compares the entries of a source with those of the directory: what each must be here, and what conflicts. Pure.
//!
//! An entry in conflict keeps its addresses; the state and the password of its user still apply, so that a conflict never
//! keeps a disabled user logged in.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use securanet_gateway::model::{
    AccountId, Address, UnixMillis,
    source::{EntryId, EntryKind, EntryValues, StoredEntry, User, UserState},
};

use super::{Domains, mirror::Mirror};
use crate::entry::{Class, Entry};

/// How long mail for a user who has lost the mailbox on Exchange is deferred, before the address is unknown.
const MOVING_MILLIS: u64 = 24 * 3_600_000;
/// Earlier main addresses that an account keeps.
const FORMER_ADDRESSES_MAX: usize = 16;
/// A run may remove this many entries, or this share of them in percent.
const REMOVALS_ALLOWED: (usize, usize) = (3, 5);

/// The entries of the directory.
pub(super) type Stored = BTreeMap<EntryId, StoredEntry>;

/// What a plan is made from.
pub(super) struct Inputs<'a> {
    pub(super) mirror: &'a Mirror,
    pub(super) stored: &'a Stored,
    pub(super) domains: &'a Domains,
    pub(super) has_route: bool,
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
        for (id, stored) in self.stored.iter().filter(|(_, stored)| stored.account.is_some()) {
            plan.values.entry(id.clone()).or_insert_with(|| missing(stored));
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

    fn values_of(&self, entry: &Entry) -> Option<EntryValues> {
        let stored = self.stored.get(&entry.id);
        let account = stored.and_then(|stored| stored.account.as_ref());
        let is_on_exchange = self.domains.is_on_exchange(entry);
        let mut addresses = self.addresses_of(entry);
        let kind = match entry.class {
            Class::Contact => self.contact(entry, &mut addresses)?,
            Class::User if addresses.is_empty() && account.is_none() => return self.moving(stored?),
            Class::User if account.is_some() || !is_on_exchange => {
                let is_in_scope = self.mirror.scope.as_ref().is_none_or(|scope| scope.members.contains(&entry.dn));
                if let Some(stored) = stored.filter(|_| addresses.is_empty()) {
                    addresses = missing(stored).addresses;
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

    fn user(&self, entry: &Entry, is_on_exchange: bool) -> User {
        let is_disabled = entry.is_disabled || entry.expires.is_some_and(|expires| expires <= self.now);
        User {
            display_name: entry.display_name.clone(),
            login_names: entry.login_names.clone(),
            state: match (is_disabled, entry.is_shared) {
                (false, _) => UserState::Enabled,
                (true, true) => UserState::Shared,
                (true, false) => UserState::Disabled,
            },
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
    fn holders(&self) -> HashMap<String, &EntryId> {
        let of_entries = self.stored.values().flat_map(|stored| Some((stored.values.as_ref()?, &stored.id)));
        of_entries
            .flat_map(|(values, id)| values.all_addresses().map(move |address| (address.canonical(), id)))
            .collect()
    }

    /// The wanted addresses that no entry has now.
    pub(super) fn new_addresses(&self, plan: &Plan) -> Vec<Address> {
        let holders = self.holders();
        let wanted = plan.values.values().flat_map(|values| &values.addresses);
        wanted.filter(|address| !holders.contains_key(&address.canonical())).cloned().collect()
    }

    /// Leaves out what conflicts, and adds earlier main addresses. `existing`: those new addresses that exist here.
    pub(super) fn resolve_conflicts(&self, plan: &mut Plan, existing: &HashMap<String, Option<AccountId>>) {
        let (holders, mut claims) = (self.holders(), HashMap::<String, usize>::new());
        for address in
            plan.values.values().filter(|values| values.kind != EntryKind::Moving).flat_map(|values| &values.addresses)
        {
            *claims.entry(address.canonical()).or_default() += 1;
        }
        plan.values.retain(|id, values| {
            let stored = self.stored.get(id);
            let account = stored.and_then(|stored| stored.account.as_ref());
            let conflict = values.addresses.iter().find_map(|address| {
                let name = address.canonical();
                match existing.get(&name) {
                    Some(Some(other)) if account.is_some_and(|own| own.id == *other) => None,
                    Some(Some(_)) => Some(format!("{address} belongs to an account that is not linked to this entry; link it with `securanet source link`, or remove it")),
                    Some(None) => Some(format!("{address} is a list, an alias or an address of another source here; remove it here or in the source")),
                    None if holders.get(&name) == Some(&id) || claims.get(&name) <= Some(&1) => None,
                    None => Some(format!("{address} belongs to several entries, or to a deleted user whose account is retained; remove it from all but one")),
                }
            });
            let Some(conflict) = conflict else {
                values.former_addresses = stored.map(|stored| former(stored, &claims)).unwrap_or_default();
                return values.kind != EntryKind::Moving || values.addresses.iter().all(|address| !claims.contains_key(&address.canonical()));
            };
            plan.conflicts.push(format!("{}: {conflict}", describe(values)));
            unchanged(stored, values).map(|kept| *values = kept).is_some()
        });
    }

    /// Why the plan must not be applied: a lost permission or a wrong search base looks like deleted entries.
    pub(super) fn refusal(&self, plan: &Plan) -> Option<String> {
        if !self.mirror.entries.values().any(|entry| entry.class == Class::User && !entry.addresses.is_empty()) {
            return Some("the search found no user with an address".to_owned());
        }
        // The removal of published contacts has had its own check.
        let is_own_contact = |stored: &&StoredEntry| {
            let values =
                stored.values.as_ref().filter(|values| values.addresses.is_empty() && stored.account.is_none());
            values.and_then(EntryValues::target).is_some_and(|target| self.domains.local_form(target).is_some())
        };
        let counted = self.stored.values().filter(|stored| !is_own_contact(stored));
        let (accounts, others): (Vec<_>, Vec<_>) = counted.partition(|stored| stored.account.is_some());
        let deactivated = accounts
            .iter()
            .filter(|stored| !is_missing(stored.values.as_ref()) && is_missing(plan.values.get(&stored.id)));
        let removed = others.iter().filter(|stored| !plan.values.contains_key(&stored.id));
        [
            (deactivated.count(), accounts.len(), "deactivate", "linked accounts"),
            (removed.count(), others.len(), "remove", "other entries"),
        ]
        .into_iter()
        .find(|(count, of, ..)| is_too_many(*count, *of))
        .map(|(count, of, verb, what)| format!("the run would {verb} {count} of {of} {what}"))
    }
}

/// Whether a run needs the operator's permission to remove so many of the entries.
pub(super) const fn is_too_many(count: usize, of: usize) -> bool {
    count > REMOVALS_ALLOWED.0 && count * 100 > of * REMOVALS_ALLOWED.1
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
        let count = |is: fn(&EntryKind) -> bool| self.values.values().filter(|values| is(&values.kind)).count();
        format!(
            "{} users here, {} recipients on Exchange, {} groups, {} contacts",
            count(
                |kind| matches!(kind, EntryKind::User(user) if !user.is_on_exchange && user.state != UserState::Missing)
            ),
            count(|kind| matches!(kind, EntryKind::Elsewhere | EntryKind::User(User { is_on_exchange: true, .. })))
                + self.skipped,
            count(|kind| *kind == EntryKind::List),
            count(|kind| matches!(kind, EntryKind::Contact(_))),
        )
    }
}

/// Whether these are the values of a user who is missing in the source.
pub(super) const fn is_missing(values: Option<&EntryValues>) -> bool {
    matches!(values, Some(EntryValues { kind: EntryKind::User(User { state: UserState::Missing, .. }), .. }))
}

/// The values of an account whose user is missing in the source.
fn missing(stored: &StoredEntry) -> EntryValues {
    let account = stored.account.iter();
    let mut values = stored.values.clone().unwrap_or_else(|| EntryValues {
        addresses: account.clone().map(|account| account.address.clone()).collect(),
        former_addresses: Vec::new(),
        legacy_names: Vec::new(),
        kind: EntryKind::User(User {
            display_name: account.map(|account| account.display_name.as_str()).collect(),
            login_names: Vec::new(),
            state: UserState::Missing,
            is_on_exchange: false,
            password_set: UnixMillis::default(),
        }),
    });
    if let EntryKind::User(user) = &mut values.kind {
        (user.state, user.is_on_exchange) = (UserState::Missing, false);
    }
    values
}

/// What an entry in conflict keeps; `None` if it is new.
pub(super) fn unchanged(stored: Option<&StoredEntry>, wanted: &EntryValues) -> Option<EntryValues> {
    match (stored?, &wanted.kind) {
        (stored @ StoredEntry { account: Some(_), .. }, EntryKind::User(_)) => {
            Some(EntryValues { kind: wanted.kind.clone(), ..missing(stored) })
        }
        (stored, _) => stored.values.clone(),
    }
}

/// The earlier main addresses of an account that no entry claims, newest first.
fn former(stored: &StoredEntry, claims: &HashMap<String, usize>) -> Vec<Address> {
    let main = stored.account.iter().map(|account| &account.address);
    let earlier = main.chain(stored.values.iter().flat_map(|values| &values.former_addresses));
    let mut seen = BTreeSet::new();
    let is_kept = |address: &&Address| !claims.contains_key(&address.canonical()) && seen.insert(address.canonical());
    earlier.filter(is_kept).take(FORMER_ADDRESSES_MAX).cloned().collect()
}

/// An entry in reports: `account ann@example.org`.
pub(super) fn describe(values: &EntryValues) -> String {
    let kind = match values.kind {
        EntryKind::User(_) => "account",
        EntryKind::List => "list",
        EntryKind::Contact(_) => "contact",
        EntryKind::Elsewhere => "Exchange recipient",
        EntryKind::Moving => "moving recipient",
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
