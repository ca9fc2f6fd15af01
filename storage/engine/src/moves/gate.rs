//! What commands and queries get when their account is moving or has moved.
//!
//! | account | delivery | other command | query |
//! |---|---|---|---|
//! | frozen | waits | waits | answered |
//! | released; the directory may still name this shard | queued for the target | waits | waits |
//! | moved | queued for the target | refused with the new epoch | the same |
//! | not yet activated, or in doubt after a recovery | waits | waits | waits |
//!
//! A request that waits or is refused here changes nothing and is not recorded, whatever its other commands are.

use std::collections::BTreeMap;

use securanet_model::{
    AccountId, Answer, Command, Epoch, Execute, GroupId, Query, Reply, ReversePath, UnixMillis,
    account::{AccountAnswer, AccountRef, AccountRefusal, AccountReply},
    contacts::{BookAnswer, BookReply, Owner},
    deleted::{DeletedCommand, DeletedQuery, DeletedReply},
    delivery::{Deliver, DeliverReply, DeliverTo, Delivered, FanOut, FanOutTarget, QueueCommand},
    moves::{MoveAnswer, MoveReply, Phase},
    outbound::OutboundCommand,
};

use super::{
    notes,
    rows::{self, Record, Summary},
};
use crate::{
    EngineError, queue, requests,
    tx::{ReadView, Tx},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Delivery,
    Change,
    Query,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Serve,
    Wait,
    Moved(Epoch),
}

/// Why a request would have to wait if it were committed now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hindrance {
    /// An account is frozen, has not arrived, or is in doubt.
    Unsettled,
    /// The shard has released the account and never applies the request. It gives these replies once the directory has
    /// the account with this epoch.
    Released(AccountRef, Vec<Reply>),
}

/// What makes a request wait, as far as that can be told without applying it.
pub(crate) fn hindrance(view: &ReadView<'_>, request: &Execute) -> Result<Option<Hindrance>, EngineError> {
    let Some(summary) = rows::summary(view)? else { return Ok(None) };
    // An earlier attempt may have been applied, and its replies forgotten after the deadline.
    let is_decided = requests::is_remembered(view, request)? || requests::clock(view)? > Some(request.deadline);
    if is_decided || of_request(view, &summary, request)? != Verdict::Wait {
        return Ok(None);
    }
    for (id, epoch) in request.commands.iter().filter_map(changed_account).filter(|_| !summary.is_in_doubt) {
        let record = rows::get(view, id)?;
        if let (Some(Phase::Released), Some(redirect)) = (record.phase(), record.redirect)
            && epoch <= Some(redirect.epoch)
        {
            let account = AccountRef { id, epoch: redirect.epoch };
            return Ok(Some(Hindrance::Released(account, moved(request, redirect.epoch))));
        }
    }
    Ok(Some(Hindrance::Unsettled))
}

/// The shard's moves while an entry is applied.
pub(crate) struct Gate(Option<Summary>);

impl Gate {
    pub(crate) fn open(view: &ReadView<'_>) -> Result<Self, EngineError> {
        rows::summary(view).map(Self)
    }

    /// Applies a request with `run`, unless it has to wait or its account has left. Also returns whether the replies
    /// are to be recorded.
    pub(crate) fn pass(
        &mut self,
        tx: &mut Tx<'_>,
        request: &Execute,
        run: impl FnOnce(&mut Tx<'_>) -> Result<Vec<Reply>, EngineError>,
    ) -> Result<(Vec<Reply>, bool), EngineError> {
        let wait = || (vec![Reply::Move(MoveReply::Wait); request.commands.len()], false);
        let replies = match &self.0 {
            Some(summary) if request.group == tx.view().space().group => {
                match of_request(&tx.view(), summary, request)? {
                    Verdict::Serve => {}
                    Verdict::Wait => return Ok(wait()),
                    Verdict::Moved(epoch) => return Ok((moved(request, epoch), false)),
                }
                let savepoint = tx.savepoint();
                let replies = run(tx)?;
                if has_unqueued(&tx.view(), request, &replies)? {
                    tx.rollback(savepoint);
                    return Ok(wait());
                }
                tx.release(savepoint);
                replies
            }
            Some(_) | None => run(tx)?,
        };
        if request.commands.iter().any(|command| matches!(command, Command::Move(_))) {
            *self = Self::open(&tx.view())?;
        }
        Ok((replies, true))
    }

    /// Notes what the entry has changed in accounts that are being copied.
    pub(crate) fn close(self, tx: &mut Tx<'_>) -> Result<(), EngineError> {
        if self.0.is_some_and(|summary| !summary.running.is_empty()) { notes::record(tx) } else { Ok(()) }
    }
}

fn of_request(view: &ReadView<'_>, summary: &Summary, request: &Execute) -> Result<Verdict, EngineError> {
    let mut result = Verdict::Serve;
    for command in &request.commands {
        let changed = changed_account(command).map(|(account, epoch)| (account, epoch, Access::Change));
        let recipients = if let Command::Deliver(deliver) = command { &deliver.to[..] } else { &[] };
        let recipients = recipients.iter().map(|to| (to.account.id, Some(to.account.epoch), Access::Delivery));
        for (account, epoch, access) in changed.into_iter().chain(recipients) {
            match verdict(&rows::get(view, account)?, epoch, access) {
                _ if summary.is_in_doubt => return Ok(Verdict::Wait),
                Verdict::Wait => return Ok(Verdict::Wait),
                Verdict::Serve => {}
                moved @ Verdict::Moved(_) => result = moved,
            }
        }
    }
    Ok(result)
}

/// The account whose rows a command other than a delivery changes, and its epoch if the command names one.
const fn changed_account(command: &Command) -> Option<(AccountId, Option<Epoch>)> {
    match command {
        // After a refusal the session reconnects, or the caller looks the account up again. So a submission is repeated
        // together with its copy in Sent, and `Provision` does not create the account a second time.
        Command::Account(account, _)
        | Command::Contacts(Owner::Account(account), ..)
        | Command::Deleted(DeletedCommand::Recover { account, .. }) => Some((account.id, Some(account.epoch))),
        // The purger finds the account in its new shard, and a hold is set again there.
        Command::Deleted(DeletedCommand::Purge { account, .. } | DeletedCommand::PurgeAccount(account))
        | Command::Outbound(OutboundCommand::HoldSender(account, _)) => Some((*account, None)),
        // Local recipients of submissions, reports, bounces, released quarantined messages and released held recipients
        // enter a queue. They meet the redirect as deliveries.
        Command::Deliver(_) | Command::Queue(_) | Command::Outbound(_) | Command::Screening(_) => None,
        Command::Directory(_)
        | Command::Contacts(Owner::Company, ..)
        | Command::Deleted(_)
        | Command::Recover(_)
        | Command::RecoverByClock(..)
        | Command::RaiseLevel(_)
        | Command::Move(_) => None,
    }
}

fn verdict(record: &Record, epoch: Option<Epoch>, access: Access) -> Verdict {
    match (record.phase(), record.redirect) {
        (Some(Phase::InDoubt), _) => Verdict::Wait,
        (Some(Phase::Frozen), _) if access != Access::Query => Verdict::Wait,
        // It is on its way back. Following the redirect would send a delivery round in circles.
        (_, Some(redirect)) if epoch > Some(redirect.epoch) => Verdict::Wait,
        (_, Some(_)) if access == Access::Delivery => Verdict::Serve,
        (Some(Phase::Released), _) => Verdict::Wait,
        (_, Some(redirect)) => Verdict::Moved(redirect.epoch),
        (_, None) if record.is_expected || record.imported().is_some() => Verdict::Wait,
        (_, None) => Verdict::Serve,
    }
}

fn moved(request: &Execute, epoch: Epoch) -> Vec<Reply> {
    let refuse = |command: &Command| {
        let refusal = AccountRefusal::WrongEpoch(epoch);
        match command {
            Command::Account(..) => Some(Reply::Account(AccountReply::Refused(refusal))),
            Command::Contacts(..) => Some(Reply::Contacts(BookReply::Refused(refusal.into()))),
            Command::Deleted(_) => Some(Reply::Deleted(DeletedReply::AccountRefused(refusal))),
            _ => None,
        }
    };
    let refusals: Option<Vec<Reply>> = request.commands.iter().map(refuse).collect();
    refusals.unwrap_or_else(|| vec![Reply::Move(MoveReply::Moved); request.commands.len()])
}

/// Whether a delivery met a redirect whose queue is full.
fn has_unqueued(view: &ReadView<'_>, request: &Execute, replies: &[Reply]) -> Result<bool, EngineError> {
    for pair in request.commands.iter().zip(replies) {
        let (Command::Deliver(deliver), Reply::Deliver(DeliverReply::Outcomes(outcomes))) = pair else { continue };
        for (to, outcome) in deliver.to.iter().zip(outcomes) {
            if *outcome == Delivered::Refused(AccountRefusal::NoAccount)
                && rows::get(view, to.account.id)?.redirect.is_some()
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether a move brought the account here. Deliveries then match it whatever their epoch.
pub(crate) fn has_arrived(view: &ReadView<'_>, account: AccountId) -> Result<bool, EngineError> {
    Ok(rows::get(view, account)?.incoming.is_some())
}

/// Queues a message for the new shards of the recipients that have moved. The outcomes stay if a window is full.
pub(crate) fn redirect(
    tx: &mut Tx<'_>,
    clock: UnixMillis,
    deliver: &Deliver,
    outcomes: &mut [Delivered],
) -> Result<(), EngineError> {
    let mut targets: BTreeMap<GroupId, Vec<DeliverTo>> = BTreeMap::new();
    let mut redirected = Vec::new();
    for (to, outcome) in deliver.to.iter().zip(outcomes) {
        if *outcome == Delivered::Refused(AccountRefusal::NoAccount)
            && let Some(redirect) = rows::get(&tx.view(), to.account.id)?.redirect
        {
            let mut to = to.clone();
            to.account.epoch = redirect.epoch;
            targets.entry(redirect.group).or_default().push(to);
            redirected.push(outcome);
        }
    }
    if targets.is_empty() {
        return Ok(());
    }
    let targets = targets.into_iter().map(|(group, to)| FanOutTarget { group, to }).collect();
    // A delivery does not name its sender; the recipients' own header fields have it.
    let fan_out = FanOut { message: deliver.message.clone(), sender: ReversePath::Null, targets };
    if !Reply::Queue(queue::apply(tx, clock, &QueueCommand::FanOut(fan_out))?).is_refusal() {
        redirected.into_iter().for_each(|outcome| *outcome = Delivered::Redirected);
    }
    Ok(())
}

/// The answer to a query about an account that the shard does not serve now.
pub(crate) fn intercept(view: &ReadView<'_>, query: &Query) -> Result<Option<Answer>, EngineError> {
    let (account, epoch) = match query {
        Query::Account(account, _) | Query::Contacts(Owner::Account(account), _) => (account.id, Some(account.epoch)),
        Query::Deleted(DeletedQuery::Messages { account, .. }) => (*account, None),
        _ => return Ok(None),
    };
    let Some(summary) = rows::summary(view)? else { return Ok(None) };
    let verdict =
        if summary.is_in_doubt { Verdict::Wait } else { verdict(&rows::get(view, account)?, epoch, Access::Query) };
    Ok(match (verdict, query) {
        (Verdict::Serve, _) => None,
        (Verdict::Wait, _) => Some(Answer::Move(MoveAnswer::Wait)),
        (Verdict::Moved(epoch), Query::Account(..)) => {
            Some(Answer::Account(AccountAnswer::Refused(AccountRefusal::WrongEpoch(epoch))))
        }
        (Verdict::Moved(epoch), Query::Contacts(..)) => {
            Some(Answer::Contacts(BookAnswer::Refused(AccountRefusal::WrongEpoch(epoch).into())))
        }
        (Verdict::Moved(_), _) => Some(Answer::Move(MoveAnswer::Moved)),
    })
}
