//! Queries about the quarantine, the records of checks and the training jobs.

use crate::{
    Answer, Query, StoreError, UnixMillis,
    screening::{Quarantined, Record, ScreeningAnswer as A, ScreeningQuery as Q, Unannounced},
};

/// The work that is due in a quarantine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuarantineDue {
    /// Whether messages are too old.
    pub has_expired: bool,
    /// Accounts that need a notice.
    pub notices: Vec<Unannounced>,
    /// The size of the quarantine.
    pub size_bytes: u64,
}

/// The state of the local deliveries of a released message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReleaseProgress {
    /// Unsettled deliveries.
    pub pending: u32,
    /// Recipients on hold.
    pub held: u32,
}

const fn wrap(query: Q) -> Query {
    Query::Screening(query)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Screening(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Query;

    /// [`ScreeningQuery::Records`](Q::Records).
    fn screening_records(id: String) -> Vec<Record> {
        Q::Records(id); A::Records(value) => value
    }
    /// [`ScreeningQuery::List`](Q::List).
    fn quarantine_page(after: u64) -> (Vec<Quarantined>, u64) {
        Q::List(after); A::Quarantined(page, next) => (page, next)
    }
    /// [`ScreeningQuery::Show`](Q::Show).
    fn quarantined(id: u64) -> Option<Quarantined> {
        Q::Show(id); A::Quarantined(mut found, _) => found.pop()
    }
    /// [`ScreeningQuery::Due`](Q::Due).
    fn quarantine_due(now: UnixMillis) -> QuarantineDue {
        Q::Due(now); A::Due { has_expired, notices, size_bytes } => QuarantineDue { has_expired, notices, size_bytes }
    }
    /// [`ScreeningQuery::TrainingDue`](Q::TrainingDue).
    fn training_due(now: UnixMillis) -> bool {
        Q::TrainingDue(now); A::TrainingDue(value) => value
    }
    /// [`ScreeningQuery::Progress`](Q::Progress).
    fn release_progress(items: Vec<u64>) -> ReleaseProgress {
        Q::Progress(items); A::Progress { pending, held } => ReleaseProgress { pending, held }
    }
}
