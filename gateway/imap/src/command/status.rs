//! STATUS (RFC 9051 6.3.11): all items except RECENT are read from the counters of the mailbox.

use securanet_gateway::model::{Uid, account::MailboxInfo, account::UidSet};

use crate::{
    grammar::{command::MailboxArg, status::StatusItem},
    mailbox::Account,
    response::{Code, CommandError, Tagged},
    session::Session,
};

pub(crate) async fn run(
    session: &mut Session,
    account: &Account,
    mailbox: &MailboxArg,
    items: &[StatusItem],
) -> Result<Tagged, CommandError> {
    let name = mailbox.name(session.out.enabled.utf8)?;
    let Some(info) = account.mailbox(&name).await? else {
        return Err(Tagged::no("Mailbox doesn't exist").code(Code::NON_EXISTENT).into());
    };
    respond(session, account, &info, items).await?;
    Ok(Tagged::ok("Status completed"))
}

/// Writes the STATUS response of one mailbox.
pub(crate) async fn respond(
    session: &mut Session,
    account: &Account,
    info: &MailboxInfo,
    items: &[StatusItem],
) -> Result<(), CommandError> {
    // RFC 7162 3.1.2.1: a request for HIGHESTMODSEQ enables CONDSTORE.
    session.out.enabled.condstore |= items.contains(&StatusItem::HighestModSeq);
    let recent = if items.contains(&StatusItem::Recent) { recent(session, account, info).await? } else { 0 };
    let append_limit = session.service.settings.message_size_bytes_max;
    session.out.status_row(account.id(), info, items, recent, append_limit);
    session.write_if_large().await?;
    Ok(())
}

/// Number of messages above the last UID that was reported to a session; all messages if none was reported.
async fn recent(session: &mut Session, account: &Account, info: &MailboxInfo) -> Result<u32, CommandError> {
    let reported = session.service.recents.reported(account.id(), info.id);
    if reported == Uid::new(0) {
        return Ok(u32::try_from(info.messages).unwrap_or(u32::MAX));
    }
    let mut from = reported.next();
    let mut count = 0;
    while from < info.uid_next {
        let page = account.states(info.id, UidSet::from_ranges([(from, Uid::new(u32::MAX))])).await?;
        count += page.len();
        match page.last() {
            Some(last) => from = last.uid.next(),
            None => break,
        }
    }
    Ok(u32::try_from(count).unwrap_or(u32::MAX))
}
