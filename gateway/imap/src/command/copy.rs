//! COPY and MOVE with their UID forms (RFC 9051 6.4.7 and 6.4.8, RFC 4315, RFC 6851).

use securanet_gateway::{
    model::{
        MailboxId,
        account::{AccountCommand, AccountRefusal, AccountReply, UidMap},
        level::Level,
        limits::MESSAGES_PER_REQUEST_MAX,
    },
    store::steps::{MESSAGES_PER_STEP, Steps},
};

use super::progress::Progress;
use crate::{
    grammar::{SequenceSet, command::MailboxArg},
    mailbox::{Account, Selection},
    response::{Code, CommandError, Tagged},
    session::{Session, state::Selected},
};

/// `moves`: the command is MOVE.
pub(crate) async fn run(
    session: &mut Session,
    selected: &mut Selected,
    set: &SequenceSet,
    uid: bool,
    mailbox: &MailboxArg,
    moves: bool,
) -> Result<Tagged, CommandError> {
    if moves && selected.view.read_only {
        return Err(Tagged::no("Mailbox is read-only").code(Code::READ_ONLY).into());
    }
    let name = mailbox.name(session.out.enabled.utf8)?;
    if !uid {
        // A sequence number may refer to an expunged message, which must be known before the copy.
        selected.synchronise(session, false).await?;
    }
    let selection = selected.view.select(set, uid, &selected.saved)?;
    let account = &selected.authenticated.account;
    let Some(target) = account.mailbox(&name).await? else { return Err(try_create().into()) };
    if selection.is_empty() {
        return Ok(Tagged::ok("No messages found"));
    }
    // RFC 2180 4.4.1: if a sequence number refers to an expunged message, nothing is copied.
    if !uid && selected.view.has_expunged(&selection) {
        return Err(Tagged::no("Some of the requested messages no longer exist").code(Code::EXPUNGE_ISSUED).into());
    }
    if moves {
        return move_all(session, selected, &selection, target.id).await;
    }
    let mailbox = selected.view.mailbox;
    let uids = selection.uid_set(selected.view.uids());
    let map = if selection.count() as u64 > MESSAGES_PER_REQUEST_MAX && account.has_level(Level::COPY_STEPS) {
        copy_in_steps(session, account, AccountCommand::BeginCopy { mailbox, uids, to: target.id }).await?
    } else {
        uids_of(account.change(AccountCommand::Copy { mailbox, uids, to: target.id }).await)?
    };
    Ok(Tagged { code: code(&map), ..Tagged::ok("Copy completed") })
}

/// Copies many messages, all or none. Once the copy has begun, the store completes it even if this gateway fails.
async fn copy_in_steps(
    session: &mut Session,
    account: &Account,
    begin: AccountCommand,
) -> Result<UidMap, CommandError> {
    let copy = match or_try_create(account.change(begin).await)? {
        AccountReply::CopyBegun(copy) => copy,
        _ => return Err(crate::mailbox::unexpected_reply()),
    };
    let mut copied = UidMap::default();
    let mut progress = Progress::new();
    loop {
        let next = AccountCommand::ContinueCopy { copy, messages_max: MESSAGES_PER_STEP as u32 };
        let AccountReply::Copied { uids, ended } = account.change(next).await? else {
            return Err(crate::mailbox::unexpected_reply());
        };
        if !uids.to.is_empty() {
            copied.uid_validity = uids.uid_validity;
            copied.from.extend(uids.from);
            copied.to.extend(uids.to);
        }
        if ended {
            return Ok(copied);
        }
        progress.keep_alive(session).await?;
    }
}

/// Moves messages in steps. Each message is either moved or left unchanged (RFC 6851 3.3), so the client is informed of
/// those that were moved even if a later step is refused.
async fn move_all(
    session: &mut Session,
    selected: &mut Selected,
    selection: &Selection,
    to: MailboxId,
) -> Result<Tagged, CommandError> {
    let mailbox = selected.view.mailbox;
    let mut steps = Steps::new(selection.pages(selected.view.uids(), MESSAGES_PER_STEP));
    let mut moved = UidMap::default();
    let mut progress = Progress::new();
    let ended = loop {
        let command = |uids| AccountCommand::Move { mailbox, uids, to };
        let map = match selected.authenticated.account.step(&mut steps, command).await {
            Ok(None) => break Ok(Tagged::ok("Move completed")),
            reply => uids_of(reply.map(|reply| reply.unwrap_or(AccountReply::Done))),
        };
        match map {
            Ok(map) => join(session, selected, &mut moved, map),
            Err(stop) => break Err(stop),
        }
        progress.keep_alive(session).await?;
    };
    report_moved(session, selected, &moved);
    ended
}

/// Adds the result of a step. A RENAME since the previous step may have changed UIDVALIDITY.
fn join(session: &mut Session, selected: &mut Selected, moved: &mut UidMap, step: UidMap) {
    if step.to.is_empty() {
        return;
    }
    if !moved.to.is_empty() && moved.uid_validity != step.uid_validity {
        report_moved(session, selected, &std::mem::take(moved));
    }
    moved.uid_validity = step.uid_validity;
    moved.from.extend(step.from);
    moved.to.extend(step.to);
}

/// RFC 6851 4.3: COPYUID precedes the EXPUNGE responses, so it is sent untagged.
fn report_moved(session: &mut Session, selected: &mut Selected, moved: &UidMap) {
    if let Some(code) = code(moved) {
        session.out.ok(&code, "Moved UIDs");
    }
    selected.view.expunge(&moved.from);
}

fn code(map: &UidMap) -> Option<Code> {
    let validity = map.uid_validity.filter(|_| !map.to.is_empty());
    validity.map(|validity| Code::copy_uid(validity, &map.from, &map.to))
}

fn uids_of(reply: Result<AccountReply, CommandError>) -> Result<UidMap, CommandError> {
    match or_try_create(reply)? {
        AccountReply::Uids(map) => Ok(map),
        _ => Err(crate::mailbox::unexpected_reply()),
    }
}

fn or_try_create(reply: Result<AccountReply, CommandError>) -> Result<AccountReply, CommandError> {
    match reply {
        Err(CommandError::Refused(tagged)) if tagged == Tagged::from(AccountRefusal::NoMailbox) => {
            Err(try_create().into())
        }
        reply => reply,
    }
}

/// The mailbox does not exist, but could be created.
pub(crate) fn try_create() -> Tagged {
    Tagged::no("Mailbox doesn't exist").code(Code::TRY_CREATE)
}
