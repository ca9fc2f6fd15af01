//! Which addresses of a source are local, and whose mailbox is on Exchange.

use std::collections::{BTreeMap, BTreeSet};

use securanet_gateway::{
    model::{Address, DomainName, StoreError, directory::Page, queries, source::Exchange},
    store::client::StoreClient,
};

use crate::entry::{Class, Entry};

/// The local domains and their second names.
#[derive(Debug)]
pub(crate) struct Domains {
    pub(super) local: BTreeSet<DomainName>,
    pub(super) second_names: BTreeMap<DomainName, DomainName>,
}

impl Domains {
    pub(crate) async fn read(store: &StoreClient, exchange: &Exchange) -> Result<Self, StoreError> {
        let mut local = BTreeSet::new();
        let mut after = None;
        loop {
            let page = store.read(queries::domains(Page { after, rows_max: 1000 })).await?;
            let Some(last) = page.last() else {
                return Ok(Self { local, second_names: exchange.second_names.clone() });
            };
            after = Some(last.name.to_string());
            local.extend(page.into_iter().map(|domain| domain.name));
        }
    }

    /// The address in its local domain, if it has one.
    pub(super) fn local_form(&self, address: &Address) -> Option<Address> {
        let named = [Some(address.domain()), self.second_names.get(address.domain())];
        let domain = named.into_iter().flatten().find(|domain| self.local.contains(domain))?;
        Address::new(address.local(), domain.clone()).ok()
    }

    /// Whether an entry is the contact that stands for a local account.
    pub(super) fn is_own_contact(&self, entry: &Entry) -> bool {
        entry.has_mark
            && entry.class == Class::Contact
            && entry.addresses.first().is_some_and(|address| self.local_form(address).is_some())
    }

    /// Whether Exchange delivers or expands mail for an entry.
    pub(crate) fn is_on_exchange(&self, entry: &Entry) -> bool {
        match (entry.class, &entry.target) {
            (Class::User, Some(target)) => !self.leads_here(target),
            (Class::User, None) => entry.has_exchange_mailbox,
            (Class::Other, _) => true,
            (Class::Group | Class::Contact, _) => false,
        }
    }

    /// Until a second name is set, each subdomain of a local domain counts as one.
    fn leads_here(&self, target: &Address) -> bool {
        let parent = target.domain().as_str().split_once('.').and_then(|(_, parent)| DomainName::parse(parent).ok());
        let is_subdomain = parent.is_some_and(|parent| self.local.contains(&parent));
        self.local_form(target).is_some() || is_subdomain && self.second_names.is_empty()
    }
}
