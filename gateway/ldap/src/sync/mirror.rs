//! The entries of a source in memory, about a kilobyte each.
//!
//! Changed entries are read again one by one. Anything that could be a deletion, or that concerns entries which the source
//! does not report as changed, causes a full read instead.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use securanet_gateway::{
    model::source::{EntryId, SourceKind},
    source::{SourceFault, Step},
    store::client::StoreClient,
};

use super::{changes::Position, read::Reading, scope::Scope, store_fault};
use crate::{
    connection::{Budget, LdapError},
    entry::{Dn, Entry},
    grammar::filter::Filter,
    servers::{Reader, Servers},
};

/// With more changed entries, a full read costs the server less.
const CHANGES_MAX: usize = 2000;

/// A copy of a source.
#[derive(Debug)]
pub(super) struct Mirror {
    /// The entries that the search base and the filter choose.
    pub(super) entries: BTreeMap<EntryId, Entry>,
    /// Other entries of the domain: those that the chosen ones name, and the users of linked accounts.
    pub(super) outside: BTreeMap<EntryId, Entry>,
    /// The users of linked accounts that the domain did not have at the last full read.
    pub(super) deleted: BTreeSet<EntryId>,
    /// `None`: all users get accounts.
    pub(super) scope: Option<Scope>,
    pub(super) position: Position,
    /// The DN of the domain.
    pub(super) domain: String,
}

/// The result of looking for changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Update {
    Unchanged,
    Changed,
    NeedsFullRead,
}

impl Mirror {
    /// The entry with this id, chosen or not.
    pub(super) fn get(&self, id: &EntryId) -> Option<&Entry> {
        self.entries.get(id).or_else(|| self.outside.get(id))
    }

    /// All entries, chosen or not.
    pub(super) fn all(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.entries.values().chain(self.outside.values())
    }

    /// Reads the chosen entries, and the others that a run needs.
    pub(super) async fn read_for_run(
        servers: &Servers,
        reader: &mut Reader,
        store: &StoreClient,
    ) -> Result<Self, SourceFault> {
        let stored = store.source_entries(&servers.source.name).await.map_err(store_fault)?;
        let linked = stored.into_iter().filter(|entry| entry.account.is_some()).map(|entry| entry.id).collect();
        let mut mirror = Self::read(servers, reader).await?;
        let mut reading =
            Reading { connection: &mut reader.connection, schema: &servers.schema, budget: Budget::LARGE };
        let read = mirror.read_outside(&mut reading, linked).await;
        read.map_err(|error| servers.fault(&reader.server, Step::Search, &error))?;
        Ok(mirror)
    }

    async fn read_outside(
        &mut self,
        reading: &mut Reading<'_>,
        mut linked: BTreeSet<EntryId>,
    ) -> Result<(), LdapError> {
        let mut seen: HashSet<Dn> = self.entries.values().map(|entry| entry.dn.clone()).collect();
        let named = self.entries.values().flat_map(|entry| entry.references.all());
        let mut open: Vec<Dn> = named.filter(|dn| is_new(&mut seen, dn)).cloned().collect();
        while !open.is_empty() {
            let found = reading.by_dns(&self.domain, &open).await?;
            let members = found.iter().flat_map(|entry| &entry.references.members);
            open = members.filter(|dn| is_new(&mut seen, dn)).cloned().collect();
            self.add_outside(found);
        }
        linked.retain(|id| self.get(id).is_none());
        let found = reading.by_ids(&self.domain, &Filter::any(), &linked).await?;
        self.add_outside(found);
        linked.retain(|id| self.get(id).is_none());
        self.deleted = linked;
        Ok(())
    }

    fn add_outside(&mut self, mut found: Vec<Entry>) {
        found.retain(|entry| !self.entries.contains_key(&entry.id));
        self.outside.extend(found.into_iter().map(|entry| (entry.id.clone(), entry)));
    }

    /// Reads the chosen entries.
    pub(super) async fn read(servers: &Servers, reader: &mut Reader) -> Result<Self, SourceFault> {
        let read = Self::try_read(servers, reader).await;
        read.map_err(|error| servers.fault(&reader.server, Step::Search, &error))
    }

    async fn try_read(servers: &Servers, reader: &mut Reader) -> Result<Self, LdapError> {
        // First, so that changes during the read are found afterwards.
        let position = Position::now(servers, reader).await?;
        let mapping = &servers.source.mapping;
        let domain = root(servers, reader).to_owned();
        let mut reading =
            Reading { connection: &mut reader.connection, schema: &servers.schema, budget: Budget::LARGE };
        let entries = reading.entries(&mapping.base, servers.schema.filter.clone()).await?;
        let scope = match &mapping.member_of {
            Some(group) => Some(reading.scope(&domain, group).await?),
            None => None,
        };
        Ok(Self {
            entries: entries.into_iter().map(|entry| (entry.id.clone(), entry)).collect(),
            outside: BTreeMap::new(),
            deleted: BTreeSet::new(),
            scope,
            position,
            domain,
        })
    }

    /// Applies the changes since the last call.
    pub(super) async fn update(&mut self, servers: &Servers, reader: &mut Reader) -> Result<Update, SourceFault> {
        let update = self.try_update(servers, reader).await;
        update.map_err(|error| servers.fault(&reader.server, Step::Search, &error))
    }

    async fn try_update(&mut self, servers: &Servers, reader: &mut Reader) -> Result<Update, LdapError> {
        let Some((ids, position)) = self.position.changes(servers, reader).await? else {
            return Ok(Update::NeedsFullRead);
        };
        if ids.len() > CHANGES_MAX
            || self.scope.as_ref().is_some_and(|scope| ids.iter().any(|id| scope.groups.contains(id)))
        {
            return Ok(Update::NeedsFullRead);
        }
        let schema = &servers.schema;
        let mut reading = Reading { connection: &mut reader.connection, schema, budget: Budget::LARGE };
        let is_watched = |id: &&EntryId| self.outside.contains_key(id) || self.deleted.contains(id);
        let watched: Vec<&EntryId> = ids.iter().filter(is_watched).collect();
        let outside = reading.by_ids(&self.domain, &Filter::any(), watched.iter().copied()).await?;
        if outside.len() != watched.iter().filter(|id| self.outside.contains_key(id)).count()
            || outside.iter().any(|entry| self.outside.get(&entry.id) != Some(entry))
        {
            return Ok(Update::NeedsFullRead);
        }
        let found = reading.by_ids(&servers.source.mapping.base, &schema.filter, &ids).await?;
        let update = self.merge(&ids, found);
        if update != Update::NeedsFullRead {
            self.position = position;
        }
        Ok(update)
    }

    /// Replaces the entries with these ids by those that were found.
    pub(super) fn merge(&mut self, ids: &BTreeSet<EntryId>, mut found: Vec<Entry>) -> Update {
        let present: HashSet<&EntryId> = found.iter().map(|entry| &entry.id).collect();
        if ids.iter().any(|id| self.entries.contains_key(id) && !present.contains(id)) {
            return Update::NeedsFullRead;
        }
        found.retain(|entry| self.entries.get(&entry.id) != Some(entry));
        if found.is_empty() {
            return Update::Unchanged;
        }
        if self.has_unknown_reference(&found)
            || found.iter().any(|entry| self.outside.contains_key(&entry.id))
            || self.scope.is_some() && found.iter().any(|entry| self.is_renamed(entry))
        {
            return Update::NeedsFullRead;
        }
        let renamed = found.iter().filter(|entry| self.is_renamed(entry));
        let renamed: HashMap<Dn, Dn> =
            renamed.map(|entry| (self.entries[&entry.id].dn.clone(), entry.dn.clone())).collect();
        let all = self.entries.values_mut().chain(self.outside.values_mut());
        for dn in all.flat_map(|entry| entry.references.all_mut()).filter(|_| !renamed.is_empty()) {
            if let Some(new) = renamed.get(dn) {
                dn.clone_from(new);
            }
        }
        self.entries.extend(found.into_iter().map(|entry| (entry.id.clone(), entry)));
        Update::Changed
    }

    fn is_renamed(&self, entry: &Entry) -> bool {
        self.entries.get(&entry.id).is_some_and(|before| before.dn != entry.dn)
    }

    /// Whether an entry newly names a DN that no entry has. When an OU is renamed, the entries in it get new DNs and are not
    /// reported.
    fn has_unknown_reference(&self, changed: &[Entry]) -> bool {
        let known: HashSet<&Dn> = self.all().chain(changed).map(|entry| &entry.dn).collect();
        changed.iter().any(|entry| {
            let before: HashSet<&Dn> =
                self.entries.get(&entry.id).into_iter().flat_map(|before| before.references.all()).collect();
            entry.references.all().any(|dn| !known.contains(dn) && !before.contains(dn))
        })
    }
}

fn is_new(seen: &mut HashSet<Dn>, dn: &Dn) -> bool {
    !seen.contains(dn) && seen.insert(dn.clone())
}

/// The top of the tree that has the search base.
pub(super) fn root<'a>(servers: &'a Servers, reader: &'a Reader) -> &'a str {
    let base = &servers.source.mapping.base;
    let is_below = servers.source.kind == SourceKind::ActiveDirectory
        || base.to_lowercase().ends_with(&reader.domain.dn.to_lowercase());
    if is_below && !reader.domain.dn.is_empty() { &reader.domain.dn } else { base }
}
