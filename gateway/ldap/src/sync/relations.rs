//! What each entry must have here that refers to other entries: members, owner, senders, forwarding and delegates. Pure.
//!
//! A reference that cannot be applied is reported, never left out in silence.

use std::collections::BTreeMap;

use securanet_gateway::model::{
    Address,
    directory::Forwarding,
    source::{EntryId, EntryKind, EntryValues, Relations, Restriction, SenderRules},
};

use super::{
    claims::Existing,
    groups::Groups,
    plan::{Inputs, describe},
    references::{Known, Target, sorted},
};
use crate::entry::Entry;

/// The relations and rules that the entries must have.
#[derive(Default)]
pub(super) struct Wanted {
    /// Entries that are missing here keep theirs.
    pub(super) relations: BTreeMap<EntryId, Relations>,
    /// Likewise; `None`: the entry accepts all senders.
    pub(super) rules: BTreeMap<EntryId, Option<SenderRules>>,
    pub(super) conflicts: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// What the entries with these values must have.
pub(super) fn plan(inputs: &Inputs<'_>, values: &BTreeMap<EntryId, EntryValues>, existing: &Existing) -> Wanted {
    let known = Known::new(inputs, values, existing);
    let groups = Groups::new(&known);
    let mut wanted = Wanted::default();
    for (entry, values) in inputs.mirror.entries.values().filter_map(|entry| Some((entry, values.get(&entry.id)?))) {
        let mut of = Of { known: &known, entry, conflicts: Vec::new(), notes: Vec::new() };
        let (relations, is_here) = match &values.kind {
            EntryKind::User(user) => (Some(of.user()), !user.is_on_exchange),
            EntryKind::List => (of.list(&groups), true),
            EntryKind::Contact(_) => (None, !values.addresses.is_empty()),
            EntryKind::Elsewhere | EntryKind::Moving => (None, false),
        };
        wanted.relations.extend(relations.map(|relations| (entry.id.clone(), relations)));
        if inputs.has_sender_rules {
            wanted.rules.insert(entry.id.clone(), if is_here { of.rules() } else { None });
        } else if values.kind != EntryKind::List && has_rules(entry) {
            of.conflicts.push("its restrictions apply only after the upgrade of all nodes".to_owned());
        }
        if let Some(restriction) = entry.recipient.unsupported {
            of.conflicts.push(format!("{restriction}, which only Exchange can enforce; its mail is delivered"));
        }
        if is_here {
            let line = |text| format!("{}: {text}", describe(values));
            wanted.conflicts.extend(of.conflicts.into_iter().map(line));
            wanted.notes.extend(of.notes.into_iter().map(line));
        }
    }
    wanted
}

fn has_rules(entry: &Entry) -> bool {
    entry.is_internal_only || !entry.references.senders.is_empty() || !entry.references.refused.is_empty()
}

/// The relations of one entry, and what is wrong with them.
struct Of<'a> {
    known: &'a Known<'a>,
    entry: &'a Entry,
    conflicts: Vec<String>,
    notes: Vec<String>,
}

impl<'a> Of<'a> {
    fn user(&mut self) -> Relations {
        let forwarding = self.forwarding().unwrap_or_else(|reason| {
            self.conflicts.push(format!("its mail is not forwarded and stays in the mailbox: {reason}"));
            None
        });
        if self.entry.has_invalid_expiry {
            self.conflicts.push("its field expires is not a valid time, so it does not expire".to_owned());
        }
        Relations::User { quota_bytes: self.quota_bytes(), forwarding, delegates: self.delegates() }
    }

    fn quota_bytes(&mut self) -> Option<u64> {
        if !self.entry.has_invalid_quota {
            return self.entry.quota_bytes;
        }
        self.conflicts.push("its field quota is not a number of KiB, so its quota is unchanged".to_owned());
        match &self.known.inputs.stored.get(&self.entry.id)?.relations {
            Some(Relations::User { quota_bytes, .. }) => *quota_bytes,
            Some(Relations::List { .. }) | None => None,
        }
    }

    /// As in Exchange, `altRecipient` outranks `ForwardingSmtpAddress`.
    fn forwarding(&self) -> Result<Option<Forwarding>, String> {
        let known = self.known;
        let entry = self.entry;
        let to = match (entry.references.forward.first(), &entry.recipient.forward_address) {
            (Some(dn), _) => match known.target(dn) {
                Target::Address(_, address) => vec![address],
                Target::Group(group) => self.forwarding_to_group(group)?,
                Target::NoRecipient => return Err(format!("{} receives no mail", dn.as_str())),
                Target::Unresolved(reason) => return Err(reason),
            },
            (None, Some(Ok(address))) => {
                vec![known.reachable(address).ok_or_else(|| format!("{address} does not exist"))?]
            }
            (None, Some(Err(text))) => return Err(format!("{text:?} is not a valid address")),
            (None, None) => return Ok(None),
        };
        let is_own = |address: &Address| {
            known.values(entry).is_some_and(|values| values.all_addresses().any(|own| own == address))
        };
        let (own, to): (Vec<_>, Vec<_>) = to.into_iter().partition(is_own);
        Ok((!to.is_empty()).then_some(Forwarding { to, keep: entry.keeps_copy || !own.is_empty() }))
    }

    /// The directory refuses a forwarding to a list that contains the user, so that one goes to the members.
    fn forwarding_to_group(&self, group: &'a Entry) -> Result<Vec<Address>, String> {
        let members = self.known.leaves(std::slice::from_ref(&group.dn));
        let is_member = members.found.iter().any(|(member, _)| member.id == self.entry.id);
        let values = self.known.values(group).filter(|values| values.kind != EntryKind::List || !is_member);
        match (values.and_then(EntryValues::target), members.unresolved.clone()) {
            (Some(address), _) => Ok(vec![address.clone()]),
            (None, Some(reason)) => Err(reason),
            (None, None) => Ok(members.addresses()),
        }
    }

    /// Exchange applies the permission of a delegate whose mailbox is there.
    fn delegates(&mut self) -> Vec<Address> {
        let delegates = self.known.leaves(&self.entry.references.delegates);
        let mut here = Vec::new();
        self.notes.extend(delegates.unresolved.map(|reason| format!("a delegate is unresolved: {reason}")));
        for (delegate, address) in delegates.found {
            if self.known.values(delegate).is_some_and(|values| matches!(values.kind, EntryKind::User(_))) {
                here.push(address);
            } else if !self.known.inputs.domains.is_on_exchange(delegate) {
                self.notes.push(format!("its delegate {address} has no account of this source"));
            }
        }
        sorted(here)
    }

    fn list(&mut self, groups: &Groups<'a>) -> Option<Relations> {
        // The plan has handed over such lists, unless the directory has refused that or the change of a member.
        let members = groups.members(self.entry);
        let members = members.map_err(|reason| self.conflicts.push(format!("it keeps its members: {reason}"))).ok()?;
        let mut restrictions = Vec::new();
        if !self.known.inputs.has_sender_rules {
            // Nodes of the previous release cannot leave out a nested list, so its senders are refused as a whole.
            for list in [self.entry].iter().chain(groups.below(self.entry)).filter(|list| has_rules(list)) {
                let restriction = Restriction { senders: self.permitted(list) };
                if !restrictions.contains(&restriction) {
                    restrictions.push(restriction);
                }
            }
        }
        Some(Relations::List { owner: self.owner(), members, restrictions })
    }

    fn owner(&mut self) -> Option<Address> {
        let mut lacking = None;
        for dn in &self.entry.references.owner {
            let address = match self.known.target(dn) {
                Target::Address(_, address) => Some(address),
                Target::Group(group) => self.known.values(group).and_then(EntryValues::target).cloned(),
                Target::NoRecipient => continue,
                Target::Unresolved(_) => None,
            };
            match address.filter(|address| self.known.inputs.domains.local.contains(address.domain())) {
                Some(address) => return Some(address),
                None => lacking = Some(dn.as_str()),
            }
        }
        self.notes.extend(lacking.map(|dn| format!("its owner {dn} has no address here, so senders get its bounces")));
        None
    }

    /// If none of the permitted senders can be resolved, no sender is permitted.
    fn permitted(&self, entry: &'a Entry) -> Option<Vec<Address>> {
        let senders = &entry.references.senders;
        (!senders.is_empty()).then(|| self.known.senders(senders, true).addresses())
    }

    fn rules(&mut self) -> Option<SenderRules> {
        let references = &self.entry.references;
        let refused = self.known.senders(&references.refused, true);
        let unresolved = self.known.senders(&references.senders, true).unresolved.or(refused.unresolved.clone());
        self.conflicts
            .extend(unresolved.map(|reason| format!("a permitted or refused sender is unresolved: {reason}")));
        has_rules(self.entry).then(|| SenderRules {
            needs_authentication: self.entry.is_internal_only,
            permitted: self.permitted(self.entry),
            refused: refused.addresses(),
        })
    }
}
