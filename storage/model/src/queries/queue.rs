//! Queries about a shard's queue of local deliveries.

use crate::{
    Answer, Query, StoreError, UnixMillis,
    delivery::{HeldKey, HeldRecipient, PendingDelivery, QueueAnswer as A, QueueQuery as Q},
};

/// The length of a queue of local deliveries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueDepth {
    /// Unsettled deliveries.
    pub pending: u64,
    /// Recipients on hold.
    pub held: u64,
    /// When the oldest unsettled delivery was queued.
    pub oldest: Option<UnixMillis>,
}

const fn wrap(query: Q) -> Query {
    Query::Queue(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Queue(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Query;

    /// [`QueueQuery::Pending`](Q::Pending).
    fn pending_deliveries(rows_max: u32) -> Vec<PendingDelivery> {
        Q::Pending { rows_max }; A::Pending(value) => value
    }
    /// [`QueueQuery::Depth`](Q::Depth).
    fn queue_depth() -> QueueDepth {
        Q::Depth; A::Depth { pending, held, oldest } => QueueDepth { pending, held, oldest }
    }
    /// [`QueueQuery::Held`](Q::Held).
    fn held_recipients(after: Option<HeldKey>, rows_max: u32) -> Vec<HeldRecipient> {
        Q::Held { after, rows_max }; A::Held(value) => value
    }
}
