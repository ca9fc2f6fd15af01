//! The steps of a move in the directory, the source and the target, and their replies.

use serde::{Deserialize, Serialize};

use super::{Outgoing, Page, Position, Progress, Ticket, Transfer};
use crate::{
    AccountId, Epoch, GroupId,
    level::Level,
    properties::{CostKind, Messages, Properties},
};

/// A step of a move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MoveCommand {
    /// To the directory group.
    Directory(DirectoryStep),
    /// To the shard that the account leaves.
    Source(Transfer, SourceStep),
    /// To the shard that the account enters.
    Target(Transfer, TargetStep),
    /// To the source: begins an attempt, and notes the account's changes from now on.
    Begin(Ticket),
    /// To a recovered shard, which may have lost steps: all requests for accounts wait until `Trust`.
    Doubt,
    /// To a recovered source: requests for the account wait until the target has said whether it has the account.
    Suspect(Ticket),
    /// To a recovered target: requests for the account wait until it arrives.
    Expect(AccountId),
    /// To a recovered source: releases the account without checks, because it is known to have this epoch elsewhere.
    /// For a released account it begins a new attempt from the retained rows.
    Supersede(Ticket, Epoch),
    /// To a recovered shard: its accounts were compared with the directory.
    Trust,
}

/// A change of the directory's moves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DirectoryStep {
    /// Requests moves. An account that is already on its way to the target keeps its move.
    Request {
        /// At most [`super::ROWS_MAX`].
        accounts: Vec<AccountId>,
        /// Their new shard.
        target: GroupId,
    },
    /// Cancels the move with this number. It is still completed if the source has released the account.
    Cancel(u64),
    /// Records the progress.
    Report(Ticket, Progress),
    /// Names the target as the account's shard, unless the account has this epoch or a later one.
    Update(Ticket, Epoch),
    /// Removes a move of which the source has nothing left.
    Finish(Ticket),
}

/// A step in the source.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SourceStep {
    /// Makes requests for the account wait.
    Freeze,
    /// Aborts the freeze. The target keeps its rows for the next try.
    Thaw,
    /// Replaces the frozen account by a redirect, if the target has everything at this position.
    Release(Position),
    /// Ends an attempt that is not released.
    Abort,
    /// Removes an aborted attempt, or one in doubt, after the target has discarded it.
    Forget,
    /// Records that the target had activated the account at this index, and that the directory names it.
    Confirm(u64),
    /// Deletes the next retained rows. The redirect stays.
    Delete,
}

/// A step in the target.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TargetStep {
    /// Admits the attempt, after deleting the rows of earlier ones. Replies with its position.
    Open,
    /// Writes rows, if the page is the next one. Replies with the position in either case.
    Import(Box<Page>),
    /// Makes the account visible.
    Activate {
        /// [`Outgoing::head`].
        head: Vec<u8>,
        /// [`Outgoing::notes`].
        notes: u64,
        /// Whether clients may have used the account after an Activate that was lost. Its counters then jump, and its
        /// mailboxes get a new UIDVALIDITY.
        is_repeated: bool,
    },
    /// Deletes the next imported rows. This attempt and earlier ones stay refused.
    Discard,
}

impl MoveCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        let bounded = Properties::new(Level::MOVES, Messages::None);
        match self {
            Self::Target(_, TargetStep::Import(page)) => {
                Properties { cost: CostKind::Step, blobs: &page.blobs, ..bounded }
            }
            Self::Target(_, TargetStep::Open | TargetStep::Discard) | Self::Source(_, SourceStep::Delete) => {
                Properties { cost: CostKind::Step, ..bounded }
            }
            Self::Target(_, TargetStep::Activate { .. })
            | Self::Source(..)
            | Self::Directory(_)
            | Self::Begin(_)
            | Self::Doubt
            | Self::Suspect(_)
            | Self::Expect(_)
            | Self::Supersede(..)
            | Self::Trust => bounded,
        }
    }
}

/// Reply to a [`MoveCommand`], or to any command of a request that meets a moving account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MoveReply {
    /// Done, now or earlier.
    Done,
    /// Rows are left to delete: repeat the step.
    More,
    /// To `Request`: the number of each account's move.
    Requested(Vec<Result<u64, MoveRefusal>>),
    /// The move in the source after the step.
    Outgoing(Box<Outgoing>),
    /// The position of the import.
    Position(Position),
    /// The target has activated the account, now or earlier.
    Arrived,
    /// To `Open`: the target has rows from an earlier stay of the account, and deletes them first.
    Occupied,
    /// To `Update`: the account was removed during the move.
    Removed,
    /// Nothing was changed.
    Refused(MoveRefusal),
    /// To all commands of a request for an account that is frozen or not yet activated. The request is not recorded;
    /// the store repeats it, so gateways do not get this reply.
    Wait,
    /// To all commands of a request for an account that has left, if one of them has no refusal for that. The request
    /// is not recorded; gateways get [`crate::StoreError::Unavailable`].
    Moved,
}

impl MoveReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::Refused(_) | Self::Wait | Self::Moved => true,
            Self::Done
            | Self::More
            | Self::Requested(_)
            | Self::Outgoing(_)
            | Self::Position(_)
            | Self::Arrived
            | Self::Occupied
            | Self::Removed => false,
        }
    }
}

/// Reason for refusing a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum MoveRefusal {
    /// The group does not have the account.
    #[error("the account does not exist")]
    NoAccount,
    /// The target is not a shard in use.
    #[error("shard {0} does not exist, or is still being created")]
    NoShard(GroupId),
    /// Source and target are the same.
    #[error("the account is already in that shard")]
    AlreadyThere,
    /// The account has another move.
    #[error("the account is already being moved: wait for move {0}, or cancel it")]
    AlreadyMoving(u64),
    /// A limit.
    #[error("at most {0} moves are allowed")]
    TooMany(u64),
    /// No move has this number.
    #[error("there is no such move")]
    NoMove,
    /// The account has moved.
    #[error("the move is complete; move the account back instead")]
    TooLate,
    /// The step belongs to another attempt or phase.
    #[error("the step is outdated")]
    Outdated,
    /// A COPY in steps or a POP3 session runs.
    #[error("the account is busy")]
    AccountBusy,
    /// The target has counted other messages or bytes than the source.
    #[error("the copy differs from the account")]
    Mismatch,
    /// The rows do not decode, belong to something else, or refer to blobs that the page does not list.
    #[error("the rows are invalid")]
    Invalid,
}
