//! Queries about moves, and their answers.

use serde::{Deserialize, Serialize};

use super::{Move, Outgoing, Page, Position, Transfer};
use crate::{AccountId, Epoch, GroupId};

/// A query about moves. Lists have at most [`super::ROWS_MAX`] rows, and an empty one is the last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MoveQuery {
    /// To the directory: the moves after this number, with their progress.
    List(u64),
    /// To the directory: the moves out of a shard after this number that are requested or cancelled.
    Requests(GroupId, u64),
    /// To the directory: the move with this number.
    One(u64),
    /// To the directory: the shards of these accounts.
    Locations(Vec<AccountId>),
    /// To a shard: whether it waits for [`super::MoveCommand::Trust`].
    IsInDoubt,
    /// To a shard: its moves after this account that have a next step.
    Unfinished(Option<AccountId>),
    /// To a shard: its moves after this account in [`super::Phase::Retained`].
    Retained(Option<AccountId>),
    /// To a shard: its accounts after this one.
    Residents(Option<AccountId>),
    /// To a shard: what it knows of these accounts.
    Residences(Vec<AccountId>),
    /// To a shard: the accounts after this one of which it has rows without serving them.
    Leftovers(Option<AccountId>),
    /// To the source: the page that continues a position.
    Page {
        /// The attempt.
        transfer: Transfer,
        /// The target's position.
        position: Position,
        /// The page ends before the row that exceeds this size, at most [`super::PAGE_BYTES_MAX`].
        bytes_max: u32,
        /// The page ends with the row that reaches this number of blobs.
        blobs_max: u32,
    },
}

/// The shard of an account according to the directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Location {
    /// The shard.
    pub group: GroupId,
    /// The account's epoch there.
    pub epoch: Epoch,
}

/// What a shard knows of an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Residence {
    /// Its epoch, if the shard serves it.
    pub live: Option<Epoch>,
    /// The latest epoch that it had in this shard, or got when it left.
    pub latest: Option<Epoch>,
    /// The shard to which it has moved.
    pub moved_to: Option<GroupId>,
    /// The shard from which it came last. Outbound mail that it submitted before finishes there.
    pub came_from: Option<GroupId>,
}

/// Rows of an account in a shard that does not serve it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leftover {
    /// The move that they belong to. They are retained if this shard is its source, and imported otherwise.
    pub transfer: Transfer,
}

/// Answer to a [`MoveQuery`], or to any query about a moving account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MoveAnswer {
    /// To `List`, `Requests` and `One`.
    Moves(Vec<Move>),
    /// To `Locations`, in the same order; removed accounts that can be recovered are included.
    Locations(Vec<Option<Location>>),
    /// To `IsInDoubt`.
    IsInDoubt(bool),
    /// To `Unfinished` and `Retained`.
    Outgoing(Vec<Outgoing>),
    /// To `Residents`.
    Residents(Vec<(AccountId, Epoch)>),
    /// To `Residences`, in the same order.
    Residences(Vec<Residence>),
    /// To `Leftovers`.
    Leftovers(Vec<Leftover>),
    /// To `Page`; none if the attempt has ended.
    Page(Option<Box<Page>>),
    /// To a query about an account between its shards. The store repeats the query, so gateways do not get this.
    Wait,
    /// To a query about an account that has left, if it has no refusal for that. Gateways get
    /// [`crate::StoreError::Unavailable`].
    Moved,
}
