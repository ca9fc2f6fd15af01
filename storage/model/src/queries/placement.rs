//! Queries about placements and shards.

use crate::{
    AccountId, Answer, StoreError,
    directory::{DirectoryAnswer, DirectoryQuery},
    placement::{Layout, PlacementAnswer as A, PlacementName, PlacementQuery as Q, SourceRule},
    source::{EntryId, SourceName},
};

const fn wrap(query: Q) -> DirectoryQuery {
    DirectoryQuery::Placement(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Directory(DirectoryAnswer::Placement(answer)) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    DirectoryQuery;

    /// [`PlacementQuery::Layout`](Q::Layout).
    fn layout(known: Option<u64>) -> Option<Layout> { Q::Layout(known); A::Layout(value) => value }
    /// [`PlacementQuery::SourceRules`](Q::SourceRules).
    fn source_rules() -> Vec<SourceRule> { Q::SourceRules; A::SourceRules(value) => value }
    /// [`PlacementQuery::Wanted`](Q::Wanted).
    fn wanted_placements(accounts: Vec<AccountId>) -> Vec<Option<PlacementName>> {
        Q::Wanted(accounts); A::Wanted(value) => value
    }
    /// [`PlacementQuery::Locations`](Q::Locations).
    fn entry_locations(source: SourceName, after: Option<EntryId>) -> Vec<(EntryId, String)> {
        Q::Locations(source, after); A::Locations(value) => value
    }
}
