//! Reads entries completely: with paging, and with range retrieval for attributes with many values (MS-ADTS 3.1.1.3.1.3.3).

use securanet_gateway::model::source::{EntryId, SourceKind};

use super::scope::{GROUP_CLASSES, Group, Scope};
use crate::{
    connection::{Budget, Connection, LdapError},
    entry::{Dn, Entry},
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

/// Ids or DNs in one search filter.
const NAMES_PER_SEARCH: usize = 100;
/// `referral`, `noSuchObject`, `invalidDNSyntax`, `insufficientAccessRights`: the server cannot show this entry.
const NOT_VISIBLE: [i64; 4] = [10, Outcome::NO_SUCH_OBJECT, 34, 50];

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
        let raw = self.raw_entries(Search::below(base, filter, &self.schema.all()), Entry::read).await?;
        // Without its id an entry would count as deleted.
        raw.into_iter()
            .collect::<Option<_>>()
            .ok_or(Malformed("an entry has no id; check the attribute of the field id").into())
    }

    /// Those entries below a base that have these ids and match a filter.
    pub(super) async fn by_ids<'i>(
        &mut self,
        base: &str,
        filter: &Filter,
        ids: impl IntoIterator<Item = &'i EntryId>,
    ) -> Result<Vec<Entry>, LdapError> {
        let filters = ids.into_iter().map(|id| self.schema.by_id(id)).collect::<Vec<_>>();
        let mut found = Vec::new();
        for some in filters.chunks(NAMES_PER_SEARCH) {
            found.extend(self.entries(base, Filter::And(vec![filter.clone(), Filter::Or(some.to_vec())])).await?);
        }
        Ok(found)
    }

    /// Those entries with these DNs that the server has and shows with their id.
    pub(super) async fn by_dns(&mut self, domain: &str, dns: &[Dn]) -> Result<Vec<Entry>, LdapError> {
        let attributes = self.schema.all();
        let searches: Vec<Search> = if self.schema.kind == SourceKind::ActiveDirectory {
            let any = |some: &[Dn]| some.iter().map(|dn| Filter::equal("distinguishedName", dn.for_server())).collect();
            dns.chunks(NAMES_PER_SEARCH).map(|some| Search::below(domain, Filter::Or(any(some)), &attributes)).collect()
        } else {
            dns.iter().map(|dn| Search::entry(dn.for_server(), &attributes)).collect()
        };
        let mut found = Vec::new();
        for search in searches {
            match self.raw_entries(search, Entry::read).await {
                Ok(entries) => found.extend(entries.into_iter().flatten()),
                Err(LdapError::Refused(outcome)) if NOT_VISIBLE.contains(&outcome.code) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// The direct and indirect members of a group. All groups of the domain are read, in one search.
    pub(super) async fn scope(&mut self, domain: &str, group: &str) -> Result<Scope, LdapError> {
        let root = Dn::new(&read_entry(self.connection, group, &["objectClass"]).await?.dn);
        let classes = GROUP_CLASSES.map(|class| Filter::equal("objectClass", class));
        let search = Search::below(domain, Filter::Or(classes.into()), &Group::attributes(self.schema));
        Ok(Scope::of(root, self.raw_entries(search, Group::read).await?))
    }

    async fn raw_entries<T>(
        &mut self,
        mut search: Search,
        convert: impl Fn(&RawEntry, &Schema) -> T,
    ) -> Result<Vec<T>, LdapError> {
        if self.schema.kind == SourceKind::ActiveDirectory {
            let members = search.attributes.iter_mut().filter(|name| *name == self.schema.of(Field::Members));
            members.for_each(|name| *name = ranged(name, 0));
        }
        let mut all = Vec::new();
        let mut incomplete = Vec::new();
        let mut cookie = Vec::new();
        loop {
            let page;
            (page, cookie) = self.connection.next_page(&search, None, cookie, &mut self.budget).await?;
            for mut raw in page {
                match take_ranges(&mut raw) {
                    rest if rest.is_empty() => all.push(convert(&raw, self.schema)),
                    rest => incomplete.push((raw, rest)),
                }
            }
            if cookie.is_empty() {
                break;
            }
        }
        // Only now: some servers allow no other search between two pages.
        for (raw, rest) in incomplete {
            all.push(convert(&self.complete(raw, rest).await?, self.schema));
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
