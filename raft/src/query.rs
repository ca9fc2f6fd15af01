//! Answers queries from the state of a replica: small ones on the caller's thread, others on a thread that may block.

use std::{
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use securanet_kv::{Direction, KeyRange, KvError, Read, Visit};
use securanet_model::{
    Answer, Query, StoreError,
    account::{AccountQuery, PageQuery},
    contacts::BookQuery,
    deleted::DeletedQuery,
    delivery::QueueQuery,
    directory::DirectoryQuery,
    moves::MoveQuery,
    outbound::OutboundQuery,
    source::SourceQuery,
};

use crate::{RaftError, runtime, state::Replica};

/// A query that may read more rows than this goes to a thread that may block.
const INLINE_ROWS_MAX: u32 = 100;

/// The answer, and an index that the state had applied.
pub(crate) async fn answer(replica: &Arc<Replica>, query: Query) -> Result<(Answer, u64), StoreError> {
    // Read before a view is taken, so the view is at least this recent.
    let index = replica.applied().map_or(0, |id| id.index);
    if let Some(answer) = few_changes(replica, &query) {
        return Ok((answer, index));
    }
    if !reads_much(&query) {
        return Ok((answer_here(replica, &query)?, index));
    }
    let replica = replica.clone();
    let answered = runtime::spawn_blocking(move || answer_here(&replica, &query)).await;
    Ok((answered.map_err(|error| StoreError::Internal(error.to_string()))??, index))
}

/// Answers on the caller's thread.
pub(crate) fn answer_here(replica: &Replica, query: &Query) -> Result<Answer, RaftError> {
    let is_copied = matches!(query, Query::Move(MoveQuery::Page { .. }));
    let (view, space) = if is_copied { replica.view_for_copying() } else { replica.view() };
    securanet_engine::answer(&*view, space, query).map_err(|error| RaftError::Engine { group: replica.group(), error })
}

/// The changes of a mailbox or an address book, if they are few. Their number is not known beforehand, but is mostly one or none, and to
/// change threads would take longer than to read them.
fn few_changes(replica: &Replica, query: &Query) -> Option<Answer> {
    let (Query::Account(_, AccountQuery::Page(PageQuery::Changes { .. })) | Query::Contacts(_, BookQuery::Changes(..))) =
        query
    else {
        return None;
    };
    let (view, space) = replica.view();
    let limited = LimitedScans { view: &*view, rows: AtomicU32::new(0) };
    securanet_engine::answer(&limited, space, query).ok().filter(|_| !limited.is_exceeded())
}

/// A view whose scans end early after [`INLINE_ROWS_MAX`] rows in total.
struct LimitedScans<'a> {
    view: &'a dyn Read,
    rows: AtomicU32,
}

impl LimitedScans<'_> {
    fn is_exceeded(&self) -> bool {
        self.rows.load(Ordering::Relaxed) > INLINE_ROWS_MAX
    }
}

impl Read for LimitedScans<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvError> {
        self.view.get(key)
    }

    fn visit(&self, range: &KeyRange, direction: Direction, each: Visit<'_>) -> Result<(), KvError> {
        self.view.visit(range, direction, &mut |key, value| {
            self.rows.fetch_add(1, Ordering::Relaxed);
            if self.is_exceeded() { ControlFlow::Break(()) } else { each(key, value) }
        })
    }
}

/// Whether answering may read so many rows that it would delay other tasks of the thread.
fn reads_much(query: &Query) -> bool {
    match query {
        Query::Account(_, query) => match query {
            AccountQuery::States { rows_max, .. }
            | AccountQuery::Messages { rows_max, .. }
            | AccountQuery::ChangeLog { rows_max, .. } => *rows_max > INLINE_ROWS_MAX,
            AccountQuery::Page(page) => page.rows_max() > u64::from(INLINE_ROWS_MAX),
            AccountQuery::Changes { .. }
            | AccountQuery::Mailboxes
            | AccountQuery::DanglingSubscriptions
            | AccountQuery::Instances(_) => true,
            _ => false,
        },
        Query::Directory(query) => matches!(
            query,
            DirectoryQuery::Domains(_)
                | DirectoryQuery::Accounts(..)
                | DirectoryQuery::Aliases(_)
                | DirectoryQuery::Lists(_)
                | DirectoryQuery::Policies
                | DirectoryQuery::Protection(_)
                | DirectoryQuery::Source(SourceQuery::Local(_) | SourceQuery::Entries(..))
                | DirectoryQuery::TlsReportsDue { .. }
                | DirectoryQuery::TlsReportDomains { .. }
        ),
        Query::Queue(query) => matches!(query, QueueQuery::Pending { .. } | QueueQuery::Held { .. }),
        Query::BlobsReachable(blobs) => blobs.len() > INLINE_ROWS_MAX as usize,
        Query::Blobs { .. } | Query::DomainUsage | Query::Screening(_) => true,
        Query::Outbound(query) => {
            !matches!(query, OutboundQuery::Content(_) | OutboundQuery::Envelope(_) | OutboundQuery::Depth)
        }
        Query::Contacts(_, query) => matches!(query, BookQuery::Changes(..)),
        Query::Deleted(query) => {
            !matches!(query, DeletedQuery::Retained | DeletedQuery::Retired(_) | DeletedQuery::RemovedAccount(_))
        }
        Query::Move(query) => !matches!(query, MoveQuery::IsInDoubt | MoveQuery::One(_) | MoveQuery::Unfinished(_)),
        Query::Totals => false,
    }
}
