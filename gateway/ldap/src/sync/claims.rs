//! Decides which entry gets an address that several want. Pure.
//!
//! The highest [`Rank`] wins. Among equals the present owner keeps the address; without one its mail is deferred. What
//! exists here and is not the source's always stays. An entry that loses an address keeps its others, and the state and
//! the password of its user still apply.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use securanet_gateway::model::{
    AccountId, Address,
    source::{EntryId, EntryKind, EntryValues, StoredEntry},
};

use super::plan::{Inputs, Plan, describe};
use crate::entry::{Class, Entry};

/// Earlier main addresses that an account keeps.
const FORMER_ADDRESSES_MAX: usize = 16;
/// The beginning of the id of an entry that only defers the mail of an address in conflict.
const CONFLICT_ID: &str = "conflict:";

/// Addresses that exist here and that no entry of the source has, each with the account that it leads to.
pub(super) type Existing = HashMap<String, Option<AccountId>>;

/// The strength of an entry's claim to an address, the weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Rank {
    /// The entry had it before its user left or lost the mailbox.
    Retained,
    Target,
    Mail,
    Proxy,
}

/// Why an entry does not get an address.
enum Loss {
    Outranked,
    /// An account that is not linked to the entry has it.
    OtherAccount,
    /// A list, an alias or another source has it.
    Exists,
    /// An entry of the same rank has it.
    PresentOwner,
    /// Entries of the same rank want it, and none has it.
    NoOwner,
}

/// Whether an entry stands for an address in conflict, not for an entry of the source.
pub(super) fn is_conflict(id: &EntryId) -> bool {
    id.as_bytes().starts_with(CONFLICT_ID.as_bytes())
}

/// Removes from each entry the addresses that it does not get, and adds earlier main addresses.
pub(super) fn resolve(inputs: &Inputs<'_>, plan: &mut Plan, existing: &Existing) {
    let claims = Claims::new(inputs, plan, existing);
    let mut ownerless = BTreeMap::new();
    for (id, mut values) in std::mem::take(&mut plan.values) {
        let name = describe(&values);
        let stored = inputs.stored.get(&id);
        let is_new_user = matches!(values.kind, EntryKind::User(_)) && stored.is_none_or(|own| own.account.is_none());
        for (position, address) in std::mem::take(&mut values.addresses).into_iter().enumerate() {
            let Some(loss) = claims.loss(&id, &address) else {
                values.addresses.push(address);
                continue;
            };
            let lines = if matches!(loss, Loss::Outranked) { &mut plan.notes } else { &mut plan.conflicts };
            lines.push(format!("{name}: {address} {}", loss.explanation()));
            match loss {
                // A second account would prevent the link.
                Loss::OtherAccount if position == 0 && is_new_user => values.kind = EntryKind::Moving,
                Loss::NoOwner => drop(ownerless.insert(address.canonical(), address)),
                Loss::Outranked | Loss::OtherAccount | Loss::Exists | Loss::PresentOwner => {}
            }
        }
        if let Some(stored) = stored {
            claims.add_former_addresses(stored, &mut values);
        }
        if values.target().is_some() {
            plan.values.insert(id, values);
        }
    }
    plan.values.extend(ownerless.into_values().filter_map(deferral));
}

/// The entry that defers the mail of an address without an owner.
fn deferral(address: Address) -> Option<(EntryId, EntryValues)> {
    let mut hasher = DefaultHasher::new();
    address.canonical().hash(&mut hasher);
    let id = EntryId::new(format!("{CONFLICT_ID}{:016x}", hasher.finish()).as_bytes())?;
    let kind = EntryKind::Moving;
    Some((id, EntryValues { addresses: vec![address], former_addresses: Vec::new(), legacy_names: Vec::new(), kind }))
}

impl Loss {
    const fn explanation(&self) -> &'static str {
        match self {
            Self::Outranked => "is left to another entry, which has the better claim to it",
            Self::OtherAccount => {
                "belongs to an account that is not linked to this entry; link it with `securanet source link`, or remove it"
            }
            Self::Exists => "is a list, an alias or an address of another source here; remove it here or in the source",
            Self::PresentOwner => {
                "belongs to several entries and stays with its present owner; remove it from all but one"
            }
            Self::NoOwner => "belongs to several entries, so its mail is deferred; remove it from all but one",
        }
    }
}

impl Inputs<'_> {
    /// The rank with which an entry names a local address.
    pub(super) fn rank(&self, entry: &Entry, address: &Address) -> Rank {
        let is_it = |named: &&Address| self.domains.local_form(named).is_some_and(|local| local == *address);
        let named = entry.addresses.iter().filter(is_it);
        let ranks = named.map(|named| if entry.recipient.mail_only.contains(named) { Rank::Mail } else { Rank::Proxy });
        let target = entry.target.iter().filter(is_it).map(|_| Rank::Target);
        ranks.chain(target).max().unwrap_or(Rank::Retained)
    }
}

struct Claims<'a> {
    inputs: &'a Inputs<'a>,
    existing: &'a Existing,
    /// By canonical address, like the other fields.
    wanted: HashMap<String, Wanted>,
    holders: HashMap<String, &'a EntryId>,
    /// The `proxyAddresses` of users who get no entry here. The `mail` of another user must not catch their mail.
    reserved: HashSet<String>,
}

/// The best claims to an address.
struct Wanted {
    rank: Rank,
    by: BTreeSet<EntryId>,
}

impl<'a> Claims<'a> {
    fn new(inputs: &'a Inputs<'a>, plan: &Plan, existing: &'a Existing) -> Self {
        let mut wanted = HashMap::<String, Wanted>::new();
        for (id, values) in &plan.values {
            let current = inputs.mirror.get(id).filter(|_| !plan.left.contains(id));
            for address in &values.addresses {
                let rank = current.map_or(Rank::Retained, |entry| inputs.rank(entry, address));
                let best = wanted.entry(address.canonical()).or_insert_with(|| Wanted { rank, by: BTreeSet::new() });
                if rank > best.rank {
                    *best = Wanted { rank, by: BTreeSet::new() };
                }
                if rank == best.rank {
                    best.by.insert(id.clone());
                }
            }
        }
        let absent =
            inputs.mirror.all().filter(|user| user.class == Class::User && !plan.values.contains_key(&user.id));
        let proxies =
            absent.flat_map(|user| user.addresses.iter().filter(|address| !user.recipient.mail_only.contains(address)));
        let reserved = proxies.filter_map(|address| Some(inputs.domains.local_form(address)?.canonical())).collect();
        Self { inputs, existing, wanted, holders: inputs.holders(), reserved }
    }

    fn loss(&self, id: &EntryId, address: &Address) -> Option<Loss> {
        let name = address.canonical();
        let account = self.inputs.stored.get(id).and_then(|stored| stored.account.as_ref());
        match self.existing.get(&name) {
            Some(Some(other)) if account.is_some_and(|own| own.id == *other) => return None,
            Some(Some(_)) => return Some(Loss::OtherAccount),
            Some(None) => return Some(Loss::Exists),
            None => {}
        }
        let Some(best) = self.wanted.get(&name).filter(|best| best.by.contains(id)) else {
            return Some(Loss::Outranked);
        };
        match self.holders.get(&name) {
            Some(holder) if *holder == id => None,
            _ if best.rank < Rank::Proxy && self.reserved.contains(&name) => Some(Loss::Outranked),
            Some(holder) if best.by.contains(*holder) => Some(Loss::PresentOwner),
            _ => (best.by.len() > 1).then_some(Loss::NoOwner),
        }
    }

    /// Adds the earlier main addresses of an account that no entry wants, newest first. An account needs a main address,
    /// so one that has lost all gets the newest of these, or else a made-up one.
    fn add_former_addresses(&self, stored: &StoredEntry, values: &mut EntryValues) {
        let Some(account) = &stored.account else { return };
        let earlier = stored.values.iter().flat_map(|values| &values.former_addresses);
        let mut seen = HashSet::new();
        let mut free = [&account.address]
            .into_iter()
            .chain(earlier)
            .filter(|address| !self.wanted.contains_key(&address.canonical()) && seen.insert(address.canonical()));
        if values.addresses.is_empty() {
            let made_up = || Address::new(&format!("former-{}", account.id), account.address.domain().clone()).ok();
            values.addresses.extend(free.next().cloned().or_else(made_up));
        }
        values.former_addresses = free.take(FORMER_ADDRESSES_MAX).cloned().collect();
    }
}
