//! Reads entries completely: with paging, and with range retrieval for attributes with many values (MS-ADTS 3.1.1.3.1.3.3).

use std::collections::HashSet;

use securanet_gateway::model::source::{EntryId, SourceKind};

use crate::{
    connection::{Budget, Connection, LdapError},
    entry::{self, Class, Dn, Entry},
    grammar::{
        Malformed,
        filter::Filter,
        request::Search,
        response::{Outcome, RawEntry},
    },
    schema::{Field, Schema},
};

/// Values in a range. Active Directory returns at most 1,500.
const RANGE_VALUES: usize = 1000;

/// The members of the group whose users get accounts.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// Direct and indirect members.
    pub(super) members: HashSet<Dn>,
    /// The group and the groups in it.
    pub(super) groups: HashSet<EntryId>,
}

/// One entry, which must exist and be visible.
pub(crate) async fn read_entry(
    connection: &mut Connection,
    dn: &str,
    attributes: &[&str],
) -> Result<RawEntry, LdapError> {
    let hidden = || LdapError::Refused(Outcome { code: Outcome::NO_SUCH_OBJECT, text: format!("{dn} is not visible") });
    connection.page(&Search::entry(dn, attributes), &[], &mut Budget::LARGE.clone()).await?.0.pop().ok_or_else(hidden)
}

/// The reads of one run.
pub(super) struct Reading<'a> {
    pub(super) connection: &'a mut Connection,
    pub(super) schema: &'a Schema,
    pub(super) budget: Budget,
}

impl Reading<'_> {
    /// All entries below a base that match a filter.
    pub(super) async fn entries(&mut self, base: &str, filter: Filter) -> Result<Vec<Entry>, LdapError> {
        let raw = self.raw_entries(base, filter, self.schema.all(), |raw, schema| Entry::read(&raw, schema)).await?;
        // Without its id an entry would count as deleted.
        raw.into_iter()
            .collect::<Option<_>>()
            .ok_or(Malformed("an entry has no id; check the attribute of the field id").into())
    }

    /// The direct and indirect members of a group. All groups of the domain are read, in one search.
    pub(super) async fn scope(&mut self, domain: &str, group: &str) -> Result<Scope, LdapError> {
        let (id, members) = (self.schema.of(Field::Id), self.schema.of(Field::Members));
        let root = Dn::new(&read_entry(self.connection, group, &["objectClass"]).await?.dn);
        let classes = ["group", "groupOfNames", "groupOfUniqueNames"].map(|class| Filter::equal("objectClass", class));
        let read = |raw: RawEntry, schema: &Schema| {
            let members: Vec<Dn> = raw.texts(schema.of(Field::Members)).map(Dn::new).collect();
            (entry::class(&raw) == Class::Group).then(|| (Dn::new(&raw.dn), (entry::id(&raw, schema), members)))
        };
        let groups =
            self.raw_entries(domain, Filter::Or(classes.into()), vec![id, members, "objectClass"], read).await?;
        let mut groups: std::collections::HashMap<_, _> = groups.into_iter().flatten().collect();
        let (mut scope, mut open) = (Scope::default(), vec![root]);
        while let Some(dn) = open.pop() {
            let Some((id, members)) = groups.remove(&dn) else { continue };
            scope.groups.extend(id);
            scope.members.extend(members.iter().cloned());
            open.extend(members);
        }
        Ok(scope)
    }

    async fn raw_entries<T>(
        &mut self,
        base: &str,
        filter: Filter,
        attributes: Vec<&str>,
        convert: impl Fn(RawEntry, &Schema) -> T,
    ) -> Result<Vec<T>, LdapError> {
        let mut search = Search::below(base, filter, &attributes);
        if self.schema.kind == SourceKind::ActiveDirectory {
            let members = search.attributes.iter_mut().filter(|name| *name == self.schema.of(Field::Members));
            members.for_each(|name| *name = ranged(name, 0));
        }
        let (mut all, mut incomplete, mut cookie) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            let page;
            (page, cookie) = self.connection.next_page((&search, None), cookie, &mut self.budget).await?;
            for mut raw in page {
                match take_ranges(&mut raw) {
                    rest if rest.is_empty() => all.push(convert(raw, self.schema)),
                    rest => incomplete.push((raw, rest)),
                }
            }
            if cookie.is_empty() {
                break;
            }
        }
        // Only now: some servers allow no other search between two pages.
        for (raw, rest) in incomplete {
            all.push(convert(self.complete(raw, rest).await?, self.schema));
        }
        Ok(all)
    }

    async fn complete(&mut self, mut raw: RawEntry, mut rest: Vec<String>) -> Result<RawEntry, LdapError> {
        while let Some(range) = rest.pop() {
            let (mut found, _) =
                self.connection.page(&Search::entry(&raw.dn, &[&range]), &[], &mut self.budget).await?;
            let mut more = found.pop().ok_or(Malformed("an entry has disappeared while its values were read"))?;
            rest.extend(take_ranges(&mut more));
            raw.attributes.extend(more.attributes);
        }
        Ok(raw)
    }
}

fn ranged(attribute: &str, from: usize) -> String {
    format!("{attribute};range={from}-{}", from.saturating_add(RANGE_VALUES - 1))
}

/// Removes the ranges from the names of attributes, and returns the names of the ranges that follow them.
fn take_ranges(raw: &mut RawEntry) -> Vec<String> {
    let mut rest = Vec::new();
    for (name, _) in &mut raw.attributes {
        let Some(at) = name.to_ascii_lowercase().find(";range=") else { continue };
        let last = name.rsplit('-').next().and_then(|last| last.parse::<usize>().ok());
        name.truncate(at);
        rest.extend(last.map(|last| ranged(name, last.saturating_add(1))));
    }
    rest
}
