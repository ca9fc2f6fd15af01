//! Resolves the DNs that entries name to addresses. Pure.
//!
//! A DN leads to an address, to a group, to an entry that receives no mail, or it is unresolved. No caller may treat an
//! unresolved one as absent.

use std::collections::{BTreeMap, HashMap, HashSet};

use securanet_gateway::model::{
    Address,
    source::{EntryId, EntryKind, EntryValues},
};

use super::{
    claims::{Existing, Rank},
    plan::Inputs,
};
use crate::entry::{Class, Dn, Entry};

/// What a DN leads to.
pub(super) enum Target<'a> {
    Address(&'a Entry, Address),
    Group(&'a Entry),
    /// An entry that receives no mail on either side.
    NoRecipient,
    /// The reason, as a clause for reports.
    Unresolved(String),
}

/// Some entries, and all that are in the groups among them.
#[derive(Default)]
pub(super) struct Leaves<'a> {
    pub(super) found: Vec<(&'a Entry, Address)>,
    /// The first reason for which one is lacking.
    pub(super) unresolved: Option<String>,
}

/// The entries of a source, and what they are here.
pub(super) struct Known<'a> {
    pub(super) inputs: &'a Inputs<'a>,
    values: &'a BTreeMap<EntryId, EntryValues>,
    existing: &'a Existing,
    by_dn: HashMap<&'a Dn, &'a Entry>,
    /// The entry that gets each address, by canonical address.
    owners: HashMap<String, &'a EntryValues>,
}

impl<'a> Known<'a> {
    pub(super) fn new(
        inputs: &'a Inputs<'a>,
        values: &'a BTreeMap<EntryId, EntryValues>,
        existing: &'a Existing,
    ) -> Self {
        let by_dn = inputs.mirror.all().map(|entry| (&entry.dn, entry)).collect();
        let owners = values.values().flat_map(|of| of.all_addresses().map(move |address| (address.canonical(), of)));
        Self { inputs, values, existing, by_dn, owners: owners.collect() }
    }

    pub(super) fn entry(&self, dn: &Dn) -> Option<&'a Entry> {
        self.by_dn.get(dn).copied()
    }

    pub(super) fn values(&self, entry: &Entry) -> Option<&'a EntryValues> {
        self.values.get(&entry.id)
    }

    /// The address of a group that is expanded here.
    pub(super) fn list_address(&self, group: &Entry) -> Option<&'a Address> {
        self.values(group).filter(|values| values.kind == EntryKind::List)?.target()
    }

    /// The form in which mail can be sent to an address; `None` if it is local and does not exist.
    pub(super) fn reachable(&self, address: &Address) -> Option<Address> {
        let Some(local) = self.inputs.domains.local_form(address) else { return Some(address.clone()) };
        let name = local.canonical();
        (self.existing.contains_key(&name) || self.owners.contains_key(&name)).then_some(local)
    }

    pub(super) fn target(&self, dn: &Dn) -> Target<'a> {
        let Some(entry) = self.entry(dn) else { return Target::Unresolved(not_found(dn)) };
        if entry.class == Class::Group {
            return Target::Group(entry);
        }
        // Mail for a user who is being moved waits at Exchange. Other deferred entries have no mailbox to wait for.
        let own = self.values(entry).filter(|values| values.kind != EntryKind::Moving || entry.addresses.is_empty());
        match own.and_then(EntryValues::target).and_then(|address| self.reachable(address)) {
            Some(address) => Target::Address(entry, address),
            None => self.target_without_values(entry),
        }
    }

    fn target_without_values(&self, entry: &'a Entry) -> Target<'a> {
        let dn = entry.dn.as_str();
        let domains = self.inputs.domains;
        if entry.recipient.is_unreadable {
            return Target::Unresolved(format!("the service account may not read all of {dn}"));
        }
        let is_on_exchange = domains.is_on_exchange(entry);
        let target = entry.target.as_ref().filter(|_| is_on_exchange || entry.class == Class::Contact);
        let Some(address) = target.or(entry.addresses.first()) else {
            // Another class may stand for a user of another forest.
            let is_doubtful =
                entry.class == Class::Other && !entry.recipient.is_service || !entry.invalid_addresses.is_empty();
            return if is_doubtful {
                Target::Unresolved(format!("{dn} has no valid address"))
            } else {
                Target::NoRecipient
            };
        };
        let Some(local) = domains.local_form(address) else { return Target::Address(entry, address.clone()) };
        let owner = self.owners.get(&local.canonical()).filter(|owner| owner.kind != EntryKind::Moving);
        // `mail` only says where the user reads mail; an equal claim of another entry may be another person's.
        let is_pointer = entry.class == Class::Contact || self.is_outranked(entry, &local);
        if self.existing.contains_key(&local.canonical()) || owner.is_some() && is_pointer {
            Target::Address(entry, local)
        } else if entry.is_disabled && !entry.is_shared && !is_on_exchange {
            Target::NoRecipient
        } else if is_on_exchange && !self.inputs.has_route {
            Target::Unresolved(format!("{local} is on Exchange"))
        } else {
            Target::Unresolved(format!("{local} of {dn} is in conflict or has no mailbox here"))
        }
    }

    fn is_outranked(&self, entry: &Entry, local: &Address) -> bool {
        self.inputs.rank(entry, local) < Rank::Proxy
    }

    /// The recipients among these DNs and in the groups among them, at any depth.
    pub(super) fn leaves(&self, dns: &'a [Dn]) -> Leaves<'a> {
        let mut leaves = Leaves::default();
        let mut seen = HashSet::new();
        let mut open = Vec::from_iter(dns);
        while let Some(dn) = open.pop() {
            if !seen.insert(dn) {
                continue;
            }
            match self.target(dn) {
                Target::Address(entry, address) => leaves.found.push((entry, address)),
                Target::Group(group) if has_hidden_members(group) => {
                    leaves.unresolved.get_or_insert_with(|| format!("the members of {} are hidden", dn.as_str()));
                }
                Target::Group(group) => open.extend(&group.references.members),
                Target::NoRecipient => {}
                Target::Unresolved(reason) => drop(leaves.unresolved.get_or_insert(reason)),
            }
        }
        leaves
    }

    /// The addresses with which these entries and their members send. With `keeps_lists`, a list stands for its members.
    pub(super) fn senders(&self, dns: &'a [Dn], keeps_lists: bool) -> Leaves<'a> {
        let mut senders = Leaves::default();
        let mut seen = HashSet::new();
        let mut open = Vec::from_iter(dns);
        while let Some(dn) = open.pop() {
            if !seen.insert(dn) {
                continue;
            }
            let Some(entry) = self.entry(dn) else {
                senders.unresolved.get_or_insert_with(|| not_found(dn));
                continue;
            };
            if entry.class == Class::Other || entry.recipient.is_unreadable || has_hidden_members(entry) {
                senders.unresolved.get_or_insert_with(|| format!("only Exchange can resolve {}", dn.as_str()));
            } else if let Some(list) = self.list_address(entry).filter(|_| keeps_lists) {
                senders.found.push((entry, list.clone()));
            } else if entry.class == Class::Group {
                open.extend(&entry.references.members);
            } else {
                senders.found.extend(self.sending_addresses(entry).map(|address| (entry, address)));
            }
        }
        senders
    }

    /// Its main address here, unless another entry has that, and its addresses in other domains.
    fn sending_addresses(&self, entry: &'a Entry) -> impl Iterator<Item = Address> {
        let domains = self.inputs.domains;
        let own = self.values(entry).filter(|values| values.kind != EntryKind::Moving).and_then(EntryValues::target);
        let first = entry.addresses.first().and_then(|address| domains.local_form(address));
        let main = own.cloned().or(first.filter(|address| !self.owners.contains_key(&address.canonical())));
        let all = entry.addresses.iter().chain(&entry.target);
        main.into_iter().chain(all.filter(|address| domains.local_form(address).is_none()).cloned())
    }
}

impl Leaves<'_> {
    pub(super) fn addresses(self) -> Vec<Address> {
        sorted(self.found.into_iter().map(|(_, address)| address))
    }
}

/// Whether a group's members exist and could not be read.
pub(super) fn has_hidden_members(group: &Entry) -> bool {
    group.recipient.hides_members && group.references.members.is_empty()
}

/// Distinct addresses, sorted, so that their order in the source does not matter.
pub(super) fn sorted(addresses: impl IntoIterator<Item = Address>) -> Vec<Address> {
    let by_name: BTreeMap<_, _> = addresses.into_iter().map(|address| (address.canonical(), address)).collect();
    by_name.into_values().collect()
}

fn not_found(dn: &Dn) -> String {
    format!("{} is in another domain, deleted, or hidden from the service account", dn.as_str())
}
