//! Queries about a shard's outbound queue.

use crate::{
    Answer, Query, StoreError, UnixMillis,
    content::NewMessage,
    outbound::{
        DueCursor, DueDestination, Filter, ItemView, OutboundAnswer as A, OutboundDepth, OutboundQuery as Q, Timer,
    },
};

const fn wrap(query: Q) -> Query {
    Query::Outbound(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Outbound(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Query;

    /// [`OutboundQuery::Due`](Q::Due).
    fn outbound_due(
        now: UnixMillis, after: Option<DueCursor>, destinations_max: u32, rows_max: u32,
    ) -> (Vec<DueDestination>, Option<DueCursor>) {
        Q::Due { now, after, destinations_max, rows_max }; A::Due(page, next) => (page, next)
    }
    /// [`OutboundQuery::Timers`](Q::Timers).
    fn outbound_timers(now: UnixMillis, rows_max: u32) -> Vec<Timer> {
        Q::Timers { now, rows_max }; A::Timers(value) => value
    }
    /// [`OutboundQuery::Item`](Q::Item).
    fn outbound_item(item: u64) -> Option<Box<ItemView>> {
        Q::Item(item); A::Item(value) => value
    }
    /// [`OutboundQuery::Items`](Q::Items).
    fn outbound_items(filter: Filter, before: Option<u64>, rows_max: u32) -> (Vec<ItemView>, Option<u64>) {
        Q::Items { filter, before, rows_max }; A::Items(page, next) => (page, next)
    }
    /// [`OutboundQuery::ByMessageId`](Q::ByMessageId).
    fn outbound_by_message_id(message_id: String) -> Vec<ItemView> {
        Q::ByMessageId(message_id); A::Items(items, _) => items
    }
    /// [`OutboundQuery::Content`](Q::Content).
    fn outbound_content(item: u64) -> Option<Box<NewMessage>> {
        Q::Content(item); A::Content(value) => value
    }
    /// [`OutboundQuery::Depth`](Q::Depth).
    fn outbound_depth() -> OutboundDepth {
        Q::Depth; A::Depth(value) => value
    }
    /// [`OutboundQuery::Envelope`](Q::Envelope).
    fn outbound_envelope(item: u64) -> Option<Box<ItemView>> {
        Q::Envelope(item); A::Item(value) => value
    }
    /// [`OutboundQuery::Fields`](Q::Fields).
    fn outbound_fields(item: u64) -> String {
        Q::Fields(item); A::Fields(value) => value
    }
}
