//! EXPUNGE and UID EXPUNGE (RFC 9051 6.4.3 and 6.4.9).
//!
//! Only messages that the client knows are expunged. Messages that arrived with `\Deleted` in the meantime stay until
//! the client has been informed of them.

use securanet_gateway::{
    model::account::{AccountCommand, AccountReply},
    store::steps::{MESSAGES_PER_STEP, Steps},
};

use super::progress::Progress;
use crate::{
    grammar::SequenceSet,
    mailbox::Selection,
    response::{Code, CommandError, Tagged},
    session::{Session, state::Selected},
};

/// Messages that one step checks when few of them are deleted.
const MESSAGES_SEARCHED: usize = 10_000;

/// The EXPUNGE responses are sent when the session is synchronised after the command.
pub(crate) async fn run(
    session: &mut Session,
    selected: &mut Selected,
    set: Option<SequenceSet>,
) -> Result<Tagged, CommandError> {
    if selected.view.read_only {
        return Err(Tagged::no("Mailbox is read-only").code(Code::READ_ONLY).into());
    }
    let view = &mut selected.view;
    let selection = match set {
        Some(set) => view.find(&set, true, &selected.saved),
        None => view.everything(),
    };
    expunge(session, selected, &selection).await?;
    Ok(Tagged::ok("Expunge completed"))
}

/// Expunges the messages of the selection that have `\Deleted`, in steps.
pub(crate) async fn expunge(
    session: &mut Session,
    selected: &mut Selected,
    selection: &Selection,
) -> Result<(), CommandError> {
    let mailbox = selected.view.mailbox;
    // Each step is a commit. If few messages are deleted, a step covers many messages; otherwise it is limited.
    let mut messages_max = MESSAGES_SEARCHED;
    if selection.count() > MESSAGES_PER_STEP {
        match selected.authenticated.account.open_mailbox(mailbox).await?.deleted {
            0 => return Ok(()),
            deleted if deleted > MESSAGES_PER_STEP as u64 => messages_max = MESSAGES_PER_STEP,
            _ => {}
        }
    }
    let mut steps = Steps::new(selection.pages(selected.view.uids(), messages_max));
    let mut progress = Progress::new();
    let command = |uids| AccountCommand::Expunge { mailbox, uids, deleted_only: true };
    while let Some(reply) = selected.authenticated.account.step(&mut steps, command).await? {
        let AccountReply::Expunged(uids) = reply else { return Err(crate::mailbox::unexpected_reply()) };
        selected.view.expunge(&uids);
        progress.keep_alive(session).await?;
    }
    Ok(())
}
