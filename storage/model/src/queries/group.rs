//! Queries about a whole shard.

use crate::{
    BlobId, StoreError,
    request::{Answer as A, DomainUsage, Query as Q, Totals},
};

const fn wrap(query: Q) -> Q {
    query
}

fn part(answer: A) -> Result<A, StoreError> {
    Ok(answer)
}

typed_queries! {
    Q;

    /// [`Query::DomainUsage`](Q::DomainUsage).
    fn domain_usage() -> Vec<DomainUsage> {
        Q::DomainUsage; A::DomainUsage(value) => value
    }
    /// [`Query::BlobsReachable`](Q::BlobsReachable).
    fn blobs_reachable(blobs: Vec<BlobId>) -> Vec<bool> {
        Q::BlobsReachable(blobs); A::BlobsReachable(value) => value
    }
    /// [`Query::Blobs`](Q::Blobs).
    fn blobs(after: Option<BlobId>, rows_max: u32) -> Vec<BlobId> {
        Q::Blobs { after, rows_max }; A::Blobs(value) => value
    }
    /// [`Query::Totals`](Q::Totals).
    fn totals() -> Totals {
        Q::Totals; A::Totals(value) => value
    }
}
