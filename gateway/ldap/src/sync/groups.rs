//! Expands groups as Exchange would, or not at all. Pure.
//!
//! A nested group that is a list here stays one member, with its own owner and rules. Any other is replaced by its members:
//! one without a local address, one outside of the search base, and one that contains the outer group in turn. If a member
//! or a restriction would be lost, the group and all groups that contain it are left to Exchange, or their mail is deferred.

use std::collections::{HashMap, HashSet};

use securanet_gateway::model::{Address, limits::GROUP_MEMBERS_MAX, source::EntryKind};

use super::{
    claims::Existing,
    plan::{Inputs, Plan, describe},
    references::{Known, Target, has_hidden_members, sorted},
};
use crate::entry::{Class, Dn, Entry};

/// Gives the lists that cannot be expanded here to Exchange, or defers them, and reports each.
pub(super) fn hand_over(inputs: &Inputs<'_>, plan: &mut Plan, existing: &Existing) {
    let known = Known::new(inputs, &plan.values, existing);
    let groups = Groups::new(&known);
    let all = || inputs.mirror.all().filter(|entry| entry.class == Class::Group);
    let obstacles: HashMap<&Dn, String> =
        all().filter_map(|group| Some((&group.dn, groups.obstacle(group)?))).collect();
    let mut blocked = Vec::new();
    for list in inputs.mirror.entries.values().filter(|entry| known.list_address(entry).is_some()) {
        let nested = || {
            let (group, reason) =
                groups.below(list).iter().find_map(|group| Some((group, obstacles.get(&group.dn)?)))?;
            Some(format!("in its nested group {}, {reason}", group.dn.as_str()))
        };
        blocked.extend(obstacles.get(&list.dn).cloned().or_else(nested).map(|reason| (list, reason)));
    }
    let mut notes = Vec::new();
    for (list, reason) in blocked {
        let Some(values) = plan.values.get_mut(&list.id) else { continue };
        let name = describe(values);
        if inputs.has_route && list.recipient.has_proxy_address {
            values.kind = EntryKind::Elsewhere;
            notes.push(format!("{name} is expanded by Exchange: {reason}"));
        } else {
            values.kind = EntryKind::Moving;
            plan.deferred_groups += 1;
            let remedy = if inputs.has_route { "enable the group in Exchange" } else { "give the source a --route" };
            plan.conflicts.push(format!("{name}: its mail is deferred: {reason}; change the group, or {remedy}"));
        }
    }
    plan.notes.splice(..0, notes);
}

/// The groups of a source, and how they are nested.
pub(super) struct Groups<'a> {
    known: &'a Known<'a>,
    /// For each group, the groups in it at any depth. A group in a cycle is among its own.
    below: HashMap<&'a Dn, Vec<&'a Entry>>,
}

impl<'a> Groups<'a> {
    pub(super) fn new(known: &'a Known<'a>) -> Self {
        let is_group = |entry: &&Entry| entry.class == Class::Group;
        let nested_in = |group: &'a Entry| {
            let members = group.references.members.iter().filter_map(|dn| known.entry(dn));
            (&group.dn, members.filter(is_group).collect::<Vec<_>>())
        };
        let nested: HashMap<_, _> = known.inputs.mirror.all().filter(is_group).map(nested_in).collect();
        let below_of = |dn: &&'a Dn| {
            let mut below = Vec::new();
            let mut seen = HashSet::new();
            let mut open = vec![*dn];
            while let Some(dn) = open.pop() {
                for group in nested.get(dn).into_iter().flatten().filter(|group| seen.insert(&group.dn)) {
                    below.push(*group);
                    open.push(&group.dn);
                }
            }
            (*dn, below)
        };
        Self { known, below: nested.keys().map(below_of).collect() }
    }

    pub(super) fn below(&self, group: &Entry) -> &[&'a Entry] {
        self.below.get(&group.dn).map_or(&[], Vec::as_slice)
    }

    /// The members of a list here; the error is the reason why one would be lost.
    pub(super) fn members(&self, list: &'a Entry) -> Result<Vec<Address>, String> {
        let mut members = Vec::new();
        let mut seen = HashSet::from([&list.dn]);
        let mut open = vec![list];
        while let Some(outer) = open.pop() {
            for dn in outer.references.members.iter().filter(|dn| seen.insert(*dn)) {
                match self.known.target(dn) {
                    Target::Address(_, address) => members.push(address),
                    Target::NoRecipient => {}
                    Target::Unresolved(reason) => return Err(format!("a member is unresolved: {reason}")),
                    Target::Group(group) => match self.known.list_address(group) {
                        Some(address) if !self.contains(group, list) => members.push(address.clone()),
                        _ if has_no_further_rules(group, list) => open.push(group),
                        _ => return Err(format!("the restrictions of {} cannot be applied here", dn.as_str())),
                    },
                }
            }
        }
        Ok(sorted(members))
    }

    fn contains(&self, outer: &Entry, inner: &Entry) -> bool {
        self.below(outer).iter().any(|group| group.dn == inner.dn)
    }

    /// Why a group itself cannot be expanded here.
    fn obstacle(&self, group: &'a Entry) -> Option<String> {
        let references = &group.references;
        if let Some(restriction) = group.recipient.unsupported {
            return Some(restriction.to_owned());
        }
        if has_hidden_members(group) {
            return Some("its members are hidden from the service account".to_owned());
        }
        if !references.refused.is_empty() && !self.known.inputs.has_sender_rules {
            return Some("it refuses some senders, which needs the upgrade of all nodes".to_owned());
        }
        // Other groups are checked as a part of the lists that contain them.
        self.known.list_address(group)?;
        let nested = self.below(group).iter().filter(|nested| nested.dn != group.dn);
        let count = references.members.len() + nested.map(|nested| nested.references.members.len()).sum::<usize>();
        if count > GROUP_MEMBERS_MAX {
            return Some(format!("it has more than {GROUP_MEMBERS_MAX} members, those of nested groups included"));
        }
        let unresolved = |dns| self.known.senders(dns, false).unresolved;
        let sender = unresolved(&references.senders).or_else(|| unresolved(&references.refused));
        let sender = sender.map(|reason| format!("a permitted or refused sender is unresolved: {reason}"));
        sender.or_else(|| self.members(group).err())
    }
}

/// Whether each sender that `outer` accepts may also send to `inner`.
fn has_no_further_rules(inner: &Entry, outer: &Entry) -> bool {
    let is_within = |some: &[Dn], all: &[Dn]| some.iter().all(|dn| all.contains(dn));
    let inner_dns = &inner.references;
    let outer_dns = &outer.references;
    let permits_all = inner_dns.senders.is_empty()
        || !outer_dns.senders.is_empty() && is_within(&outer_dns.senders, &inner_dns.senders);
    (outer.is_internal_only || !inner.is_internal_only)
        && permits_all
        && is_within(&inner_dns.refused, &outer_dns.refused)
}
