//! Entry points for fuzzing: the engine must not panic, whatever bytes the log or the disk returns.

use securanet_kv::{Direction, Durability, KeyValue, Read, memory::MemoryStore};
use securanet_model::{
    AccountId, Address, GroupId, Query, UnixMillis,
    deleted::{DeletedQuery, Selection, Terms},
    delivery::QueueQuery,
    directory::{DirectoryQuery, Page},
    moves::MoveQuery,
    outbound::{Filter, OutboundQuery},
    placement::PlacementQuery,
    record,
    request::Proposal,
};

use crate::{Space, answer, apply};

/// Decodes a proposal, checks that encoding it again gives the same value, and applies it to an empty directory group
/// and an empty shard.
///
/// # Panics
/// When a decoded proposal differs after encoding and decoding it again.
pub fn fuzz_proposal(data: &[u8]) {
    let Ok(proposal) = record::decode::<Proposal>(data) else { return };
    let again = record::decode::<Proposal>(&record::encode(&proposal));
    assert_eq!(again.as_ref(), Ok(&proposal), "a proposal must survive a round trip");
    for group in [0, 1] {
        let store = MemoryStore::new();
        let space = Space { group: GroupId::new(group), generation: 0 };
        if let Ok(applied) = apply(&store, space, &proposal) {
            assert_eq!(applied.replies.len(), proposal.requests.len(), "each request is answered");
        }
    }
}

/// Runs each query and applies `proposal` on a state with damaged rows. `rows` are (key, value).
pub fn fuzz_state(space: Space, rows: Vec<(Vec<u8>, Vec<u8>)>, proposal: &Proposal) {
    let store = MemoryStore::new();
    let mut batch = securanet_kv::WriteBatch::new();
    rows.into_iter().for_each(|(key, value)| batch.put(key, value));
    if store.write(batch, Durability::Volatile).is_err() {
        return;
    }
    let page = Page { after: None, rows_max: 10 };
    let directory = [
        DirectoryQuery::Cluster,
        DirectoryQuery::ResolvePostmaster,
        DirectoryQuery::Domains(page.clone()),
        DirectoryQuery::Accounts(None, page.clone()),
        DirectoryQuery::Aliases(page.clone()),
        DirectoryQuery::Lists(page),
        DirectoryQuery::Policies,
        DirectoryQuery::Placement(PlacementQuery::Layout(None)),
        DirectoryQuery::Placement(PlacementQuery::SourceRules),
        DirectoryQuery::Placement(PlacementQuery::Wanted(vec![AccountId::new(1)])),
    ];
    let mut queries: Vec<Query> = directory.into_iter().map(Query::Directory).collect();
    for address in addresses(&store, space) {
        queries.push(Query::Directory(DirectoryQuery::Resolve(address.clone())));
        queries.push(Query::Directory(DirectoryQuery::Credentials(address.to_string())));
    }
    queries.extend([
        Query::Queue(QueueQuery::Pending { rows_max: 10 }),
        Query::Queue(QueueQuery::Depth),
        Query::Queue(QueueQuery::Held { after: None, rows_max: 10 }),
    ]);
    queries.extend(outbound_queries().map(Query::Outbound));
    queries.extend(deleted_queries().map(Query::Deleted));
    queries.extend(move_queries().map(Query::Move));
    for query in queries {
        drop(answer(&store, space, &query));
    }
    drop(apply(&store, space, proposal));
}

/// The queries about deleted mail that decode rows, for the first account of a group.
fn deleted_queries() -> [DeletedQuery; 6] {
    let account = AccountId::new(1);
    let terms = Terms { keep_millis: 1, bytes_max: Some(0), quota_bytes: None };
    [
        DeletedQuery::Accounts(None),
        DeletedQuery::Retired(account),
        DeletedQuery::Messages { account, selection: Selection::default(), after: None, with_headings: true },
        DeletedQuery::Due { account, terms, now: UnixMillis::new(0) },
        DeletedQuery::Terms(vec![account]),
        DeletedQuery::RemovedAccounts(None),
    ]
}

/// The queries about moves that decode rows, for the first account of a group.
fn move_queries() -> [MoveQuery; 7] {
    let accounts = vec![AccountId::new(1)];
    [
        MoveQuery::List(0),
        MoveQuery::Requests(GroupId::new(1), 0),
        MoveQuery::Locations(accounts.clone()),
        MoveQuery::Unfinished(None),
        MoveQuery::Residents(None),
        MoveQuery::Residences(accounts),
        MoveQuery::Leftovers(None),
    ]
}

/// Every query of the outbound queue, for the first items of a group.
fn outbound_queries() -> impl Iterator<Item = OutboundQuery> {
    let now = UnixMillis::new(u64::MAX);
    let of_items = (1..4)
        .flat_map(|item| [OutboundQuery::Item(item), OutboundQuery::Content(item), OutboundQuery::Envelope(item)]);
    let filter = Filter { ended: true, ..Filter::default() };
    let of_all = [
        OutboundQuery::Due { now, after: None, destinations_max: 10, rows_max: 10 },
        OutboundQuery::Timers { now, rows_max: 10 },
        OutboundQuery::Items { filter, before: None, rows_max: 10 },
        OutboundQuery::Items { filter: Filter::default(), before: None, rows_max: 10 },
        OutboundQuery::ByMessageId("<1@a.example>".to_owned()),
        OutboundQuery::Depth,
    ];
    of_items.chain(of_all)
}

/// The addresses that the state has rows for.
fn addresses(store: &MemoryStore, space: Space) -> Vec<Address> {
    let range = space.key(crate::keys::Table::Address).range();
    let rows = store.scan(&range, Direction::Forward, 100).unwrap_or_default();
    let parse = |key: &[u8]| {
        let mut fields = crate::keys::Fields::of(key).ok()?;
        let domain = fields.text().ok()?;
        Address::parse(&format!("{}@{domain}", std::str::from_utf8(fields.rest()).ok()?)).ok()
    };
    rows.iter().filter_map(|(key, _)| parse(key)).collect()
}

#[cfg(test)]
mod tests;
