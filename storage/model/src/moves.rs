//! Moves of accounts between shards, from [`Level::MOVES`](crate::level::Level::MOVES) on.
//!
//! A row in the directory group requests a move, and the leader of the source shard drives it. Rows are copied byte
//! for byte while the account is in use; it is frozen only for the last changes. [`SourceStep::Release`] is the only
//! decision: before it the account is in the source, after it in the target. Each step may be repeated.

mod command;
mod query;

use serde::{Deserialize, Serialize};

pub use self::{
    command::{DirectoryStep, MoveCommand, MoveRefusal, MoveReply, SourceStep, TargetStep},
    query::{Leftover, Location, MoveAnswer, MoveQuery, Residence},
};
use crate::{AccountId, Epoch, GroupId, StoreError, UnixMillis, content::BlobRef, deleted::Amount};

/// Moves in the directory, including those whose source still retains the rows.
pub const MOVES_MAX: u64 = 100_000;
/// Accounts of a command, and rows of an answer.
pub const ROWS_MAX: usize = 1000;
/// Accounts that a shard copies at the same time.
pub const RUNNING_MAX: usize = 2;
/// Size of the rows of a [`Page`], unless it has only one.
pub const PAGE_BYTES_MAX: u32 = 1 << 20;
/// An account is frozen for at most this long.
pub const FROZEN_MILLIS_MAX: u64 = 10_000;
/// The source retains the rows for this long: a recovery of the target may need them again.
pub const RETENTION_MILLIS: u64 = 86_400_000;

/// Frozen: nodes of different releases compare it.
const MOVED: &str = "the account has moved to another shard; try again";

impl StoreError {
    /// The shard no longer has the account. A retry is useless until the account is looked up again.
    #[must_use]
    pub fn account_moved() -> Self {
        Self::Unavailable(MOVED.to_owned())
    }

    /// Whether this is the error of [`Self::account_moved`].
    #[must_use]
    pub fn is_account_moved(&self) -> bool {
        matches!(self, Self::Unavailable(why) if why == MOVED)
    }
}

/// Identifies a move.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Ticket {
    /// Its number in the directory; 0 for a move that only a recovery knows.
    pub id: u64,
    /// The account.
    pub account: AccountId,
    /// The shard that it leaves.
    pub source: GroupId,
    /// The shard that it enters.
    pub target: GroupId,
}

/// A move as the directory has it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Move {
    /// Account and shards.
    pub ticket: Ticket,
    /// When it was requested.
    pub requested: UnixMillis,
    /// Its state.
    pub state: MoveState,
    /// What the source's leader has reported last.
    pub progress: Progress,
    /// When state or progress last changed.
    pub changed: UnixMillis,
}

/// The state of a move in the directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MoveState {
    /// The directory still names the source.
    Requested,
    /// The source aborts it, unless it has released the account.
    Cancelled,
    /// The account is in the target with this epoch. The source still retains its rows.
    Moved(Epoch),
}

/// The progress of a move. The default is that of a move that waits for its turn.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Bytes of rows that the target has.
    pub copied_bytes: u64,
    /// Messages that the target has; their content follows.
    pub copied_messages: u64,
    /// Messages of the account, with deleted ones.
    pub messages: u64,
    /// Why it does not continue.
    pub waiting: Option<Waiting>,
}

/// Why a move does not continue. It continues by itself once the cause is gone.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum Waiting {
    /// A group does not respond.
    #[error("group {0} is unavailable")]
    Unavailable(GroupId),
    /// The target gets no accounts.
    #[error("the target shard is not open for accounts")]
    TargetNotOpen,
    /// A store of the target lacks space, or its space is not known.
    #[error("a store of the target shard has not reported its free space yet, or is too full")]
    TargetFull,
    /// The target has rows of the account.
    #[error("the target shard still has earlier rows of the account")]
    TargetOccupied,
    /// The source runs [`RUNNING_MAX`] moves.
    #[error("the source shard is busy with other moves")]
    SourceBusy,
    /// A COPY in steps or a POP3 session runs.
    #[error("a COPY or a POP3 session of the account is running")]
    AccountBusy,
    /// The last changes were not imported within [`FROZEN_MILLIS_MAX`].
    #[error("the last changes took too long to copy")]
    TooSlow,
    /// The copy begins again.
    #[error("the copy was aborted and begins again")]
    Aborted,
    /// The source retains the rows for a replica of the target.
    #[error("a replica of the target shard does not have the account yet")]
    Replicas,
    /// The source retains the rows for the backup.
    #[error("the backup of the target shard does not have the account yet")]
    Backup,
    /// A fault of a store; its log has the cause.
    #[error("group {0} gave an unexpected reply; see the log of the source's leader")]
    Unexpected(GroupId),
}

/// One attempt to copy an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Transfer {
    /// The move.
    pub ticket: Ticket,
    /// The account's epoch in the target.
    pub epoch: Epoch,
    /// Rises with each attempt of the source. It follows the clock, so that it also rises after a recovery.
    pub attempt: u64,
}

impl Transfer {
    /// Orders the attempts of one account, whichever shard made them.
    #[must_use]
    pub const fn order(&self) -> (Epoch, u64) {
        (self.epoch, self.attempt)
    }
}

/// A move as its source has it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outgoing {
    /// The attempt.
    pub transfer: Transfer,
    /// Its phase.
    pub phase: Phase,
    /// When the attempt began; from [`Phase::Retained`] on, when that phase began.
    pub since: UnixMillis,
    /// Changes of the account that were noted since the attempt began.
    pub notes: u64,
    /// The account's messages when the attempt began, with deleted ones.
    pub size: Amount,
    /// From Release on: the rows that make the account visible, in the engine's encoding.
    pub head: Option<Vec<u8>>,
}

/// The phase of a move in its source.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// The account is in use, and its changes are noted.
    Copying,
    /// Requests for the account wait.
    Frozen,
    /// The account stays, and the target has to discard its copy.
    Aborted,
    /// The source was recovered and may have lost Release. Requests wait until the target has responded.
    InDoubt,
    /// The account belongs to the target, which has to activate it.
    Released,
    /// The target had activated the account at this index of its log, and the directory names it.
    Retained(u64),
    /// The retained rows are deleted; emails below this id no longer refer to blobs.
    Deleting(u64),
}

/// How far the target has imported an account.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    /// Pages imported.
    pub sequence: u64,
    /// The place in the account's rows.
    pub cursor: Cursor,
    /// The number of noted changes in the source when the last page was read. It never decreases.
    pub version: u64,
    /// The imported messages, as counted by the target.
    pub emails: Amount,
    /// Bytes of all pages.
    pub bytes: u64,
}

/// A place in the rows of an account. Keys are without group and generation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Cursor {
    /// The rows up to this key are copied.
    Rows(Vec<u8>),
    /// All rows and this many noted changes are copied.
    Notes(u64),
}

impl Default for Cursor {
    fn default() -> Self {
        Self::Rows(Vec::new())
    }
}

/// Rows of an account on their way to the target. Keys are without group and generation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Page {
    /// The [`Position::sequence`] that it continues.
    pub sequence: u64,
    /// The number of noted changes when it was read.
    pub version: u64,
    /// Where the next page begins.
    pub next: Cursor,
    /// Ranges that are deleted first, each from a key to before another.
    pub cleared: Vec<(Vec<u8>, Vec<u8>)>,
    /// Keys with their values; none for a deleted row.
    pub rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The blobs that the rows refer to. The engine does not know their sizes and leaves them 0.
    pub blobs: Vec<BlobRef>,
}

impl Page {
    /// Bytes of its keys and values.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let cleared = self.cleared.iter().map(|(start, end)| start.len() + end.len());
        let rows = self.rows.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        cleared.chain(rows).sum()
    }

    /// Whether nothing was left to copy after it when it was read.
    #[must_use]
    pub fn is_last(&self) -> bool {
        self.next == Cursor::Notes(self.version)
    }
}
