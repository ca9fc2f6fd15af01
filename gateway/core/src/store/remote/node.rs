//! A remote store: its two connections, whether it is reachable, and its last status.
//!
//! Short requests (commands, queries, watches) have their own connection, so that they do not wait behind message
//! content.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use securanet_model::{StoreError, UnixMillis, level::Levels};
use securanet_wire::{
    COMMANDS_SIZE_BYTES_MAX,
    link::{ExpectedPeer, Link, LinkError, Peer, Pings},
    proto::store_client::StoreClient,
};
use tokio::{sync::watch, time::Instant};
use tonic::{Code, Request, Status, metadata::MetadataValue, transport::Channel};

use super::FORWARDED_KEY;
use crate::metric;

/// How long a status report of a store is valid.
const STATUS_LIFE: Duration = Duration::from_secs(5);
/// How long a slow store is used only after the others.
const SLOW_FOR: Duration = Duration::from_secs(5);
/// Maximum response size. Responses are lists of rows; the largest that a query allows have some megabytes.
const ANSWER_SIZE_BYTES_MAX: usize = COMMANDS_SIZE_BYTES_MAX + (1 << 20);

/// A store.
pub(crate) struct StoreNode {
    address: String,
    requests: Peer,
    content: Peer,
    /// Whether its watch stream is open.
    reachable: watch::Sender<bool>,
    status: Mutex<Option<(Instant, Result<(), StoreError>)>>,
    /// When it last responded slowly or refused a message.
    slow: Mutex<Option<Instant>>,
    /// The feature levels of the groups in its last report; `None` from an older release.
    levels: Mutex<Option<Arc<Levels>>>,
    /// Whether its current watch stream has announced that it accepts packed frames.
    accepts_packed: AtomicBool,
    /// Whether this process is a store that forwards to it. The metrics of gateways do not cover that.
    is_forwarded_to: bool,
}

/// Why an attempt at one store failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TryError {
    /// Another store may succeed, or the same one later.
    Retry(String),
    /// It is not the leader; with the name of the leader, if it knows it.
    NotLeader(Option<String>),
    /// It has no replica of the group.
    NoGroup(StoreError),
    /// The error is final.
    Final(StoreError),
}

impl StoreNode {
    pub(crate) fn new(link: &Link, address: &str, is_forwarded_to: bool) -> Result<Self, LinkError> {
        if !is_forwarded_to {
            metric::store_reachable(address, false);
        }
        Ok(Self {
            address: address.to_owned(),
            requests: link.connect(address, &ExpectedPeer::Anyone, Pings::Always)?,
            content: link.connect(address, &ExpectedPeer::Anyone, Pings::WhileBusy)?,
            reachable: watch::Sender::new(false),
            status: Mutex::new(None),
            slow: Mutex::new(None),
            levels: Mutex::new(None),
            accepts_packed: AtomicBool::new(false),
            is_forwarded_to,
        })
    }

    /// A request for content or watches; that of a store is marked, so that it is not forwarded again.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.is_forwarded_to {
            request.metadata_mut().insert(FORWARDED_KEY, MetadataValue::from_static("1"));
        }
        request
    }

    /// Counts a failed attempt.
    pub(crate) fn count_miss(&self) {
        if !self.is_forwarded_to {
            metric::store_missed(&self.address);
        }
    }

    /// Its address in the node's configuration.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Whether it is the node of this name.
    pub(crate) fn is(&self, name: &str) -> bool {
        self.requests.node().is_some_and(|node| node.as_str() == name)
    }

    /// Whether it is one of these nodes.
    pub(crate) fn is_one_of(&self, names: &BTreeSet<String>) -> bool {
        self.requests.node().is_some_and(|node| names.contains(node.as_str()))
    }

    /// Records that it responded slowly.
    pub(crate) fn mark_slow(&self) {
        *self.slow.lock() = Some(Instant::now());
    }

    /// Records that it refused a message. Unless the message is the reason, other stores are preferred for a while.
    pub(crate) fn record_refusal(&self, why: &StoreError) {
        if is_store_specific(why) {
            self.count_miss();
            self.mark_slow();
        }
    }

    /// Whether it has responded quickly lately.
    pub(crate) fn is_responsive(&self) -> bool {
        self.slow.lock().is_none_or(|at| at.elapsed() > SLOW_FOR)
    }

    /// The client for short requests.
    pub(crate) fn requests(&self) -> StoreClient<Channel> {
        StoreClient::new(self.requests.channel()).max_decoding_message_size(ANSWER_SIZE_BYTES_MAX)
    }

    /// The client for message content.
    pub(crate) fn content(&self) -> StoreClient<Channel> {
        StoreClient::new(self.content.channel())
    }

    pub(crate) fn set_accepts_packed(&self, accepts_packed: bool) {
        self.accepts_packed.store(accepts_packed, Ordering::Relaxed);
    }

    pub(crate) fn accepts_packed(&self) -> bool {
        self.accepts_packed.load(Ordering::Relaxed)
    }

    pub(crate) fn set_reachable(&self, reachable: bool) {
        if !reachable {
            *self.status.lock() = None;
        }
        if self.reachable.send_replace(reachable) != reachable && !self.is_forwarded_to {
            metric::store_reachable(&self.address, reachable);
        }
    }

    pub(crate) fn is_reachable(&self) -> bool {
        *self.reachable.borrow()
    }

    pub(crate) fn watch_reachable(&self) -> watch::Receiver<bool> {
        self.reachable.subscribe()
    }

    pub(crate) fn set_status(&self, status: Result<(), StoreError>) {
        *self.status.lock() = Some((Instant::now(), status));
    }

    pub(crate) fn set_levels(&self, levels: Levels) {
        *self.levels.lock() = Some(Arc::new(levels));
    }

    /// The feature levels of the groups in its last report.
    pub(crate) fn levels(&self) -> Option<Arc<Levels>> {
        self.levels.lock().clone()
    }

    /// Its name, or its address before the first connection.
    pub(crate) fn name(&self) -> String {
        self.requests.node().map_or_else(|| self.address.clone(), |node| node.to_string())
    }

    /// Whether it accepts mail, according to its last report.
    pub(crate) fn accepting(&self) -> Result<(), StoreError> {
        match &*self.status.lock() {
            Some((at, status)) if at.elapsed() < STATUS_LIFE => status.clone(),
            _ => Err(StoreError::Unavailable(format!("store {} is unreachable", self.address))),
        }
    }
}

impl Drop for StoreNode {
    fn drop(&mut self) {
        if !self.is_forwarded_to {
            metric::store_gone(&self.address);
        }
    }
}

impl TryError {
    /// Classifies an error returned by a store.
    pub(crate) fn of_store(error: StoreError) -> Self {
        match error {
            StoreError::NotLeader { leader } => Self::NotLeader(leader),
            error if error.is_account_moved() => Self::Final(error),
            StoreError::Unavailable(why) => Self::Retry(why),
            StoreError::Draining => Self::Retry("the store is shutting down".to_owned()),
            error @ StoreError::NoGroup(_) => Self::NoGroup(error),
            error => Self::Final(error),
        }
    }

    /// Classifies an error of the transport.
    pub(crate) fn of_status(address: &str, status: &Status) -> Self {
        match status.code() {
            Code::ResourceExhausted => Self::Final(StoreError::Busy),
            // The request or the response exceeds the message size limit between nodes.
            Code::OutOfRange => Self::Final(StoreError::TooLarge { limit_bytes: ANSWER_SIZE_BYTES_MAX as u64 }),
            Code::InvalidArgument | Code::Unimplemented | Code::PermissionDenied | Code::Unauthenticated => {
                Self::Final(StoreError::Internal(format!("store {address}: {}", status.message())))
            }
            _ => Self::Retry(format!("store {address}: {}", with_causes(status))),
        }
    }

    /// The error for the caller after the last attempt.
    pub(crate) fn into_error(self) -> StoreError {
        match self {
            Self::Retry(why) => StoreError::Unavailable(why),
            Self::NotLeader(_) => StoreError::Unavailable("the group has no leader".to_owned()),
            Self::NoGroup(error) | Self::Final(error) => error,
        }
    }
}

/// Whether another store may accept a message that one refused with this error.
pub(crate) const fn is_store_specific(why: &StoreError) -> bool {
    matches!(why, StoreError::Unavailable(_) | StoreError::Draining | StoreError::DiskFull { .. } | StoreError::Busy)
}

/// A response that violates the protocol, probably because of incompatible releases.
pub(crate) fn protocol_error(address: &str, error: &impl std::fmt::Display) -> StoreError {
    StoreError::Internal(format!("store {address}: {error}"))
}

/// The error with all its causes; a rejected certificate, for example, is the innermost one.
pub(crate) fn with_causes(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let more = error.to_string();
        if !text.contains(&more) {
            text = if text.is_empty() { more } else { format!("{text}: {more}") };
        }
        source = error.source();
    }
    text
}

/// Time until this deadline.
pub(crate) fn until(deadline: UnixMillis, now: UnixMillis) -> Duration {
    Duration::from_millis(deadline.millis_since(now))
}
