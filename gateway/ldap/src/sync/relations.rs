//! Resolves the DNs in entries to addresses: members, owners, permitted senders, forwarding and delegates. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use securanet_gateway::model::{
    Address,
    directory::Forwarding,
    limits::GROUP_MEMBERS_MAX,
    source::{EntryId, EntryKind, EntryValues, Relations, Restriction},
};

use super::{Domains, mirror::Mirror, plan::describe};
use crate::entry::{Dn, Entry};

/// The relations that the entries with these values must have, and the lists that are left as they are.
pub(super) fn plan(
    mirror: &Mirror,
    values: &BTreeMap<EntryId, EntryValues>,
    domains: &Domains,
) -> (BTreeMap<EntryId, Relations>, Vec<String>) {
    let present = mirror.entries.values().filter_map(|entry| Some((entry, values.get(&entry.id)?)));
    let known = Known::new(present.clone());
    let (mut wanted, mut conflicts) = (BTreeMap::new(), Vec::new());
    for (entry, values) in present {
        let relations = match values.kind {
            EntryKind::User(_) => Ok(known.of_user(entry)),
            EntryKind::List => known.of_list(entry, domains),
            EntryKind::Contact(_) | EntryKind::Elsewhere | EntryKind::Moving => continue,
        };
        match relations {
            Ok(relations) => drop(wanted.insert(entry.id.clone(), relations)),
            Err(conflict) => conflicts.push(format!("{}: {conflict}", describe(values))),
        }
    }
    (wanted, conflicts)
}

/// The entries that exist here.
struct Known<'a> {
    by_dn: HashMap<&'a Dn, (&'a Entry, &'a EntryValues)>,
    /// For each list, the lists among its members.
    nested: HashMap<&'a Dn, Vec<&'a Dn>>,
}

impl<'a> Known<'a> {
    fn new(present: impl Iterator<Item = (&'a Entry, &'a EntryValues)>) -> Self {
        let present = present.filter(|(_, values)| values.kind != EntryKind::Moving);
        let by_dn: HashMap<_, _> = present.map(|(entry, values)| (&entry.dn, (entry, values))).collect();
        let is_list = |dn: &&Dn| by_dn.get(*dn).is_some_and(|(_, values)| values.kind == EntryKind::List);
        let lists = by_dn.iter().filter(|(dn, _)| is_list(dn));
        let nested =
            lists.map(|(dn, (entry, _))| (*dn, entry.references.members.iter().filter(is_list).collect())).collect();
        Self { by_dn, nested }
    }

    /// The addresses of those entries that exist here, sorted, so that their order in the source does not matter.
    fn addresses<'d>(&self, dns: impl IntoIterator<Item = &'d Dn>) -> Vec<Address> {
        let targets = dns.into_iter().filter_map(|dn| self.by_dn.get(dn)?.1.target());
        targets
            .map(|address| (address.canonical(), address.clone()))
            .collect::<BTreeMap<_, _>>()
            .into_values()
            .collect()
    }

    fn of_user(&self, entry: &Entry) -> Relations {
        let to = self.addresses(entry.references.forward.iter().filter(|dn| **dn != entry.dn));
        let has_account =
            |dn: &&Dn| self.by_dn.get(*dn).is_some_and(|(_, values)| matches!(values.kind, EntryKind::User(_)));
        Relations::User {
            quota_bytes: entry.quota_bytes,
            forwarding: (!to.is_empty()).then_some(Forwarding { to, keep: entry.keeps_copy }),
            delegates: self.addresses(entry.references.delegates.iter().filter(has_account)),
        }
    }

    fn of_list(&self, entry: &'a Entry, domains: &Domains) -> Result<Relations, String> {
        let below = self.lists_below(&entry.dn);
        if below.contains(&entry.dn) {
            return Err("it contains itself through other groups; remove one of these memberships".to_owned());
        }
        let lists: Vec<&Entry> = [entry].into_iter().chain(below.iter().map(|dn| self.by_dn[*dn].0)).collect();
        let members = lists.iter().flat_map(|list| &list.references.members).filter(|dn| self.by_dn.contains_key(dn));
        if members.count() > GROUP_MEMBERS_MAX {
            return Err(format!(
                "it has more than {GROUP_MEMBERS_MAX} members, those of nested groups included; split it"
            ));
        }
        let mut restrictions = Vec::new();
        for restriction in lists.into_iter().filter_map(|list| self.restriction(list)) {
            if !restrictions.contains(&restriction) {
                restrictions.push(restriction);
            }
        }
        let owner =
            self.addresses(&entry.references.owner).into_iter().find(|owner| domains.local.contains(owner.domain()));
        Ok(Relations::List { owner, members: self.addresses(&entry.references.members), restrictions })
    }

    fn lists_below(&self, list: &'a Dn) -> BTreeSet<&'a Dn> {
        let (mut below, mut open) = (BTreeSet::new(), vec![list]);
        while let Some(dn) = open.pop() {
            open.extend(self.nested.get(dn).into_iter().flatten().filter(|nested| below.insert(**nested)));
        }
        below
    }

    /// If none of the permitted senders exists here, no sender is permitted.
    fn restriction(&self, list: &Entry) -> Option<Restriction> {
        let senders = (!list.references.senders.is_empty()).then(|| self.addresses(&list.references.senders));
        (list.is_internal_only || senders.is_some()).then_some(Restriction { senders })
    }
}
