//! What is deleted with an account: aliases, places in lists, catch-alls, forwardings and permissions to send.
//!
//! A recovery restores each of them by the directory's ordinary rules, and notes those that the rules now refuse. It
//! overwrites nothing that was set since, and never restores a reference to an address that has a new owner.

use std::collections::VecDeque;

use securanet_model::{
    AccountId, Address, DomainName,
    directory::{Account, Alias, DirectoryRefusal, DirectoryReply, Forwarding, List},
    sending::{Grant, GrantKind},
};
use serde::{Deserialize, Serialize};

use super::super::{
    Failure, Outcome, accounts,
    addresses::{self, AllowedTargets},
    aliases, domains, forwardings, grants, lists,
    references::{self, Reference, Referrer},
    source,
};
use crate::{
    EngineError,
    tx::{ReadView, Tx},
};

/// Members of all lists that one recovery rewrites. It limits how long the command blocks the group.
const MEMBERS_MAX: usize = 50_000;

/// The variants are part of the data format.
#[derive(Serialize, Deserialize)]
pub(super) enum Relation {
    /// A reference to the account's address, to one of its aliases, or to a subaddress of these.
    To(Address, Holder),
    /// The account's own forwarding.
    Forwarding(Forwarding),
    /// A permission of the account.
    Grant(Grant),
}

/// What refers to the account. The variants are part of the data format.
#[derive(Serialize, Deserialize)]
pub(super) enum Holder {
    Alias(Address),
    Member(Address),
    Owner(Address),
    CatchAll(DomainName),
    /// The forwarding of the account with this address.
    Forwarding(Address),
    /// A permission of the account with this id and address.
    Grant(AccountId, Address, GrantKind),
}

/// The references that are deleted with an address; each alias is before the references to it. Those that a source
/// manages are left to its next run.
pub(super) fn to(view: &ReadView<'_>, address: &Address) -> Result<Vec<Relation>, EngineError> {
    let mut relations = Vec::new();
    let mut open = VecDeque::from([address.clone()]);
    while let Some(address) = open.pop_front() {
        for Reference { target, by } in references::to(view, &address)? {
            if let Referrer::Alias(alias) = &by {
                open.push_back(alias.clone());
            }
            relations.extend(holder(view, by)?.map(|holder| Relation::To(target, holder)));
        }
    }
    Ok(relations)
}

fn holder(view: &ReadView<'_>, by: Referrer) -> Result<Option<Holder>, EngineError> {
    Ok(match by {
        Referrer::Alias(of) | Referrer::Member(of) | Referrer::Owner(of)
            if source::managed_address(view, &of)?.is_some() =>
        {
            None
        }
        // The row has the address as it was written.
        Referrer::Alias(alias) => aliases::get(view, &alias)?.map(|alias| Holder::Alias(alias.address)),
        Referrer::Member(list) => Some(Holder::Member(list)),
        Referrer::Owner(list) => Some(Holder::Owner(list)),
        Referrer::CatchAll(id) => domains::by_id(view, id)?.map(|domain| Holder::CatchAll(domain.name)),
        Referrer::Forwarding(id) => accounts::get(view, id)?.map(|other| Holder::Forwarding(other.address)),
        Referrer::Grant(id, kind) => accounts::get(view, id)?.map(|other| Holder::Grant(id, other.address, kind)),
    })
}

/// The forwarding and the permissions of an account.
pub(super) fn own(view: &ReadView<'_>, id: AccountId) -> Result<Vec<Relation>, EngineError> {
    let grants = grants::of(view, id)?.into_iter().map(Relation::Grant);
    Ok(forwardings::get(view, id)?.map(Relation::Forwarding).into_iter().chain(grants).collect())
}

/// Restores what is still possible for an account that had the address `former`. Returns notes about the rest.
pub(super) fn restore(
    tx: &mut Tx<'_>,
    former: &Address,
    account: &Account,
    relations: &[Relation],
) -> Result<Vec<String>, EngineError> {
    let mut restoring = Restoring { former, account, members: 0 };
    let mut notes = Vec::new();
    for relation in relations {
        let savepoint = tx.savepoint();
        match restoring.one(tx, relation) {
            Ok(_) => tx.release(savepoint),
            Err(Failure::Refused(why)) => {
                tx.rollback(savepoint);
                notes.push(format!("not restored: {}: {why}", describe(relation)));
            }
            Err(Failure::Engine(error)) => return Err(error),
        }
    }
    Ok(notes)
}

struct Restoring<'a> {
    former: &'a Address,
    account: &'a Account,
    /// Members of the lists that were rewritten so far.
    members: usize,
}

impl Restoring<'_> {
    fn one(&mut self, tx: &mut Tx<'_>, relation: &Relation) -> Outcome {
        let (target, holder) = match relation {
            Relation::To(target, holder) => (self.renamed(target), holder),
            Relation::Forwarding(forwarding) => return forwardings::set(tx, self.account.id, Some(forwarding)),
            Relation::Grant(grant) => return self.grant(tx, grant),
        };
        if accounts::by_address(&tx.view(), &target)?.is_none_or(|owner| owner.id != self.account.id) {
            return Err(invalid(format!("{target} is no longer an address of the account")));
        }
        match holder {
            // The account was recovered under this address.
            Holder::Alias(address) if *address == self.account.address => Ok(DirectoryReply::Done),
            Holder::Alias(address) => {
                aliases::create(tx, &Alias { address: address.clone(), target }, AllowedTargets::Local)
            }
            Holder::Member(list) => {
                self.list(&tx.view(), list)?;
                lists::set_member(tx, list, &target, true)
            }
            Holder::Owner(list) => match self.list(&tx.view(), list)? {
                List { owner: Some(owner), .. } => Err(invalid(format!("that is now {owner}"))),
                list => lists::put(tx, &List { owner: Some(target), ..list }, AllowedTargets::Any),
            },
            Holder::CatchAll(name) => match domains::get(&tx.view(), name)?.and_then(|domain| domain.catch_all) {
                Some(other) => Err(invalid(format!("that is now {other}"))),
                None => domains::update(tx, name, Some(&Some(target)), None),
            },
            Holder::Forwarding(_) => Err(invalid("it is a setting of that account".to_owned())),
            Holder::Grant(account, _, kind) => {
                grants::add(tx, &Grant { account: *account, address: target, kind: *kind })
            }
        }
    }

    /// Restores a permission, unless an account has taken its address since the removal.
    fn grant(&self, tx: &mut Tx<'_>, grant: &Grant) -> Outcome {
        let removed = super::head(&tx.view(), self.account.id)?.map(|head| head.removed);
        if accounts::by_address(&tx.view(), &grant.address)?.is_some_and(|owner| Some(owner.created) > removed) {
            return Err(invalid("that address has a new owner".to_owned()));
        }
        grants::add(tx, grant)
    }

    /// An address, with the account's new one in the place of its former one.
    fn renamed(&self, address: &Address) -> Address {
        let new = &self.account.address;
        match addresses::split_subaddress(address) {
            _ if address == self.former => new.clone(),
            Some((base, folder)) if base == *self.former => {
                Address::new(&format!("{}+{folder}", new.local()), new.domain().clone()).unwrap_or_else(|_| new.clone())
            }
            _ => address.clone(),
        }
    }

    /// A list that may be rewritten.
    fn list(&mut self, view: &ReadView<'_>, address: &Address) -> Result<List, Failure> {
        if let Some((_, source)) = source::managed_address(view, address)? {
            return Err(invalid(format!("the list now comes from source {source}")));
        }
        if self.members > MEMBERS_MAX {
            return Err(invalid("the account was on too many large lists to restore all at once".to_owned()));
        }
        let list = lists::get(view, address)?.ok_or_else(|| DirectoryRefusal::NotFound(format!("list {address}")))?;
        self.members += list.members.len();
        Ok(list)
    }
}

fn describe(relation: &Relation) -> String {
    match relation {
        Relation::To(_, Holder::Alias(alias)) => format!("alias {alias}"),
        Relation::To(target, Holder::Member(list)) => format!("member {target} of list {list}"),
        Relation::To(_, Holder::Owner(list)) => format!("owner of list {list}"),
        Relation::To(_, Holder::CatchAll(domain)) => format!("catch-all of {domain}"),
        Relation::To(target, Holder::Forwarding(other)) => format!("forwarding from {other} to {target}"),
        Relation::To(target, Holder::Grant(_, other, _)) => format!("permission of {other} to send as {target}"),
        Relation::Forwarding(_) => "its forwarding".to_owned(),
        Relation::Grant(grant) => format!("its permission to send as {}", grant.address),
    }
}

fn invalid(why: String) -> Failure {
    DirectoryRefusal::Invalid(why).into()
}
