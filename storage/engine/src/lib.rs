//! The replicated state machine: applies log entries to a group's state and answers queries about it.
//!
//! `apply(state, stamp, commands) -> changes and replies`, `answer(state, query) -> answer`.
//!
//! It is deterministic: no clock, no randomness, no sockets, no iteration over hash maps. The same log gives the same
//! bytes on each replica.
//!
//! This file dispatches commands and queries: `requests` stores replies for retries, `directory` is group 0, `account`
//! has the mailboxes of a shard, `queue` and `fanin` are the two ends of the fan-out, `queue::outbound` is the queue
//! for remote recipients, `contacts` has the address books, `screening` the quarantine, `moves` the moves of
//! accounts. A command runs inside a savepoint, which is rolled back when the command is refused. So a refused
//! command changes nothing.

mod account;
mod admission;
mod contacts;
mod counter_jump;
mod deleted;
mod directory;
mod fanin;
#[cfg(test)]
mod frozen;
pub mod fuzz;
#[cfg(test)]
mod harness;
pub mod keys;
mod level;
mod moves;
mod queue;
mod reachability;
mod recent;
mod recover;
mod requests;
pub mod restore;
mod screening;
mod tx;

use securanet_kv::{KvError, Read, WriteBatch};
use securanet_model::{
    AccountId, Answer, Command, GroupId, Query, Reply, UnixMillis,
    account::{AccountRefusal, AccountReply},
    contacts::Owner,
    delivery::{DeliverReply, Delivered},
    level::Level,
    record::RecordError,
    request::{Execute, Proposal, Recover, Topic},
};

pub use crate::{
    account::inventory,
    admission::{Admission, admit, delivery_rows},
    fanin::has_delivery,
    keys::Space,
    moves::gate::Hindrance,
};
use crate::{
    counter_jump::Jump,
    moves::gate::Gate,
    tx::{ReadView, Tx},
};

/// A failure after which the replica must stop: if it skipped the entry, replicas would differ.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The storage failed.
    #[error(transparent)]
    Kv(#[from] KvError),
    /// A record of the state does not decode.
    #[error("state: {0}")]
    Record(#[from] RecordError),
    /// The state contradicts itself.
    #[error("state is inconsistent: {0}")]
    Inconsistent(String),
}

/// The result of applying a proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The changes. The caller adds its own row with the applied index to the same batch.
    pub batch: WriteBatch,
    /// Replies by request, then by command.
    pub replies: Vec<Vec<Reply>>,
    /// Topics that changed, for watches; sorted, distinct.
    pub touched: Vec<Topic>,
    /// Requests that had been applied before: they get their first replies again.
    pub recalled: usize,
}

/// Applies one log entry to the state that `view` shows.
///
/// # Errors
/// [`EngineError`]; nothing is changed then.
pub fn apply(view: &dyn Read, space: Space, proposal: &Proposal) -> Result<Applied, EngineError> {
    let mut tx = Tx::new(view, space);
    let mut memory = requests::Memory::open(&tx, proposal.stamp)?;
    let mut replies = Vec::with_capacity(proposal.requests.len());
    let mut gate = Gate::open(&tx.view())?;
    for request in &proposal.requests {
        replies.push(apply_request(&mut tx, &mut memory, &mut gate, request)?);
    }
    gate.close(&mut tx)?;
    let recalled = memory.recalled();
    memory.close(&mut tx, proposal.requests.len())?;
    let (batch, touched) = tx.finish();
    Ok(Applied { batch, replies, touched, recalled })
}

fn apply_request(
    tx: &mut Tx<'_>,
    memory: &mut requests::Memory,
    gate: &mut Gate,
    request: &Execute,
) -> Result<Vec<Reply>, EngineError> {
    if let Some(replies) = memory.recall(tx, request)? {
        return Ok(replies);
    }
    let clock = memory.clock();
    let (replies, is_applied) = gate.pass(tx, request, |tx| apply_commands(tx, clock, request))?;
    if is_applied {
        memory.remember(tx, request, &replies);
    }
    Ok(replies)
}

fn apply_commands(tx: &mut Tx<'_>, clock: UnixMillis, request: &Execute) -> Result<Vec<Reply>, EngineError> {
    let mut replies = Vec::with_capacity(request.commands.len());
    for command in &request.commands {
        replies.push(if request.group != tx.view().space().group {
            Reply::WrongGroup
        } else if requires_previous_success(command) && !replies.iter().all(is_done) {
            Reply::Account(AccountReply::Refused(AccountRefusal::NotSent))
        } else {
            apply_command(tx, clock, command)?
        });
    }
    Ok(replies)
}

fn apply_command(tx: &mut Tx<'_>, clock: UnixMillis, command: &Command) -> Result<Reply, EngineError> {
    let savepoint = tx.savepoint();
    let reply = run_command(tx, clock, command)?;
    if reply.is_refusal() {
        tx.rollback(savepoint);
    } else {
        tx.release(savepoint);
    }
    Ok(reply)
}

fn run_command(tx: &mut Tx<'_>, clock: UnixMillis, command: &Command) -> Result<Reply, EngineError> {
    let in_directory = tx.view().space().group == GroupId::DIRECTORY;
    Ok(match command {
        Command::Directory(command) if in_directory => Reply::Directory(directory::apply(tx, clock, command)?),
        Command::Account(account, command) if !in_directory => {
            Reply::Account(account::apply(tx, clock, *account, command)?)
        }
        Command::Deliver(deliver) if !in_directory => Reply::Deliver(fanin::deliver(tx, clock, deliver)?),
        Command::Queue(command) if !in_directory => Reply::Queue(queue::apply(tx, clock, command)?),
        Command::Outbound(command) if !in_directory => Reply::Outbound(queue::outbound::apply(tx, clock, command)?),
        Command::Recover(command) if in_directory == matches!(command, Recover::Directory { .. }) => {
            recover::apply(tx, clock, Jump::FIXED, command)?
        }
        Command::RecoverByClock(copied, command) if in_directory == matches!(command, Recover::Directory { .. }) => {
            recover::apply(tx, clock, Jump::by_clock(*copied, clock), command)?
        }
        Command::RaiseLevel(to) => Reply::Level(level::raise(tx, *to)?),
        Command::Contacts(owner, book, command) if in_directory == (*owner == Owner::Company) => {
            Reply::Contacts(contacts::apply(tx, *owner, book, command)?)
        }
        Command::Screening(command) if !in_directory => Reply::Screening(screening::apply(tx, clock, command)?),
        Command::Deleted(command) => deleted::apply(tx, clock, command)?,
        Command::Move(command) => moves::apply(tx, clock, command)?,
        Command::Directory(_)
        | Command::Screening(_)
        | Command::Contacts(..)
        | Command::Account(..)
        | Command::Deliver(_)
        | Command::Queue(_)
        | Command::Outbound(_)
        | Command::Recover(_)
        | Command::RecoverByClock(..) => Reply::WrongGroup,
    })
}

const fn requires_previous_success(command: &Command) -> bool {
    matches!(command, Command::Account(_, command) if account::requires_previous_success(command))
}

/// Whether the command succeeded for all of its recipients.
fn is_done(reply: &Reply) -> bool {
    match reply {
        Reply::Deliver(DeliverReply::Outcomes(outcomes)) => {
            !outcomes.iter().any(|outcome| matches!(outcome, Delivered::Refused(_)))
        }
        other => !other.is_refusal(),
    }
}

/// The clock of the group whose state `view` shows: the latest stamp of its entries; `None` before the first.
///
/// # Errors
/// [`EngineError`].
pub fn clock(view: &dyn Read, space: Space) -> Result<Option<UnixMillis>, EngineError> {
    requests::clock(&ReadView::new(view, space))
}

/// The level of the group whose state `view` shows.
///
/// # Errors
/// [`EngineError`].
pub fn level(view: &dyn Read, space: Space) -> Result<Level, EngineError> {
    level::level(&ReadView::new(view, space))
}

/// The accounts of a shard from `first` on, ascending, at most `rows_max`. Removed ones that it retains are included.
///
/// # Errors
/// [`EngineError`].
pub fn accounts(
    view: &dyn Read,
    space: Space,
    first: AccountId,
    rows_max: usize,
) -> Result<Vec<AccountId>, EngineError> {
    account::ids(&ReadView::new(view, space), first, rows_max)
}

/// The next steps, of at most `messages_max` messages each, of copies (`AccountCommand::BeginCopy`) whose last step was
/// before `since`.
///
/// # Errors
/// [`EngineError`].
pub fn stalled_copies(
    view: &dyn Read,
    space: Space,
    since: UnixMillis,
    messages_max: u32,
) -> Result<Vec<Command>, EngineError> {
    let commands = account::stalled_copies(&ReadView::new(view, space), since, messages_max)?;
    Ok(commands.into_iter().map(|(account, command)| Command::Account(account, command)).collect())
}

/// Why a request would wait for a moving account in the state that `view` shows; none if it is worth trying.
///
/// # Errors
/// [`EngineError`].
pub fn hindrance(view: &dyn Read, space: Space, request: &Execute) -> Result<Option<Hindrance>, EngineError> {
    moves::gate::hindrance(&ReadView::new(view, space), request)
}

/// Answers a query from the state that `view` shows.
///
/// # Errors
/// [`EngineError`].
pub fn answer(view: &dyn Read, space: Space, query: &Query) -> Result<Answer, EngineError> {
    let view = &ReadView::new(view, space);
    if let Some(answer) = moves::gate::intercept(view, query)? {
        return Ok(answer);
    }
    let in_directory = space.group == GroupId::DIRECTORY;
    Ok(match query {
        Query::Directory(query) if in_directory => Answer::Directory(directory::answer(view, query)?),
        Query::Account(account, query) if !in_directory => Answer::Account(account::answer(view, *account, query)?),
        Query::Queue(query) if !in_directory => Answer::Queue(queue::answer(view, query)?),
        Query::Outbound(query) if !in_directory => Answer::Outbound(queue::outbound::answer(view, query)?),
        Query::DomainUsage => Answer::DomainUsage(account::domain_usage(view)?),
        Query::BlobsReachable(blobs) => Answer::BlobsReachable(account::blobs_reachable(view, blobs)?),
        Query::Blobs { after, rows_max } => Answer::Blobs(account::blobs(view, *after, *rows_max)?),
        Query::Totals => Answer::Totals(account::totals(view)?),
        Query::Contacts(owner, query) if in_directory == (*owner == Owner::Company) => {
            Answer::Contacts(contacts::answer(view, *owner, query)?)
        }
        Query::Screening(query) if !in_directory => Answer::Screening(screening::answer(view, query)?),
        Query::Deleted(query) => deleted::answer(view, query)?,
        Query::Move(query) => moves::answer(view, query)?,
        Query::Screening(_)
        | Query::Directory(_)
        | Query::Account(..)
        | Query::Queue(_)
        | Query::Outbound(_)
        | Query::Contacts(..) => Answer::WrongGroup,
    })
}
