//! SELECT and EXAMINE (RFC 9051 6.3.2 and 6.3.3, RFC 7162 3.2.5, RFC 8474 4.1).

use securanet_gateway::{
    model::{
        MailboxName, ModSeq,
        account::{MailboxInfo, MessageState, UidSet},
    },
    store::message_list::{MessageList, MessageLists},
};

use crate::{
    error::ImapError,
    grammar::command::{Qresync, Select},
    mailbox::{
        Account, ChangesSince, KnownModSeq, View, intersection,
        row::{Need, Rows},
        uid_set,
    },
    response::{Code, CommandError, ListRow, Tagged, mailbox_object_id},
    session::{
        Session,
        state::{Authenticated, CommandOutcome, Selected, State},
    },
};

/// A mailbox that was selected before is already closed.
pub(crate) async fn run(
    session: &mut Session,
    state: Authenticated,
    select: Select,
) -> Result<CommandOutcome, ImapError> {
    match open(session, &state.account, &select).await {
        Ok((view, tagged)) => {
            let known_modseq = KnownModSeq::selected(session, view.modseq());
            let selected = Selected { authenticated: state, view, saved: UidSet::default(), known_modseq };
            Ok(State::Selected(Box::new(selected)).answer(tagged))
        }
        Err(CommandError::Refused(tagged)) => Ok(State::Authenticated(state).answer(tagged)),
        Err(CommandError::Fatal(error)) => Err(error),
    }
}

async fn open(session: &mut Session, account: &Account, select: &Select) -> Result<(View, Tagged), CommandError> {
    if select.qresync.is_some() && !session.out.enabled.qresync {
        return Err(Tagged::bad("QRESYNC not enabled").into());
    }
    session.out.enabled.condstore |= select.condstore;
    let name = select.mailbox.name(session.out.enabled.utf8)?;
    // The mailbox must include everything that was acknowledged before.
    account.store.refresh();
    let (list, info) = list_messages(&session.service.lists, account, &name).await?;
    let mut view = View::new(&info, list.uids().clone(), select.read_only);
    let first_unseen = list.first_unseen().and_then(|uid| view.sequence(uid));
    drop(list);
    view.claim_recent(&session.service.recents, account);
    // Changes since the row was read are reported next.
    view.mark_stale();
    describe(session, account, &info, &view, first_unseen);
    if let Some(known) = &select.qresync {
        resynchronise(session, account, &mut view, known).await?;
    }
    let tagged = if select.read_only {
        Tagged::ok("Examine completed").code(Code::READ_ONLY)
    } else {
        Tagged::ok("Select completed").code(Code::READ_WRITE)
    };
    Ok((view, tagged))
}

async fn list_messages(
    lists: &MessageLists,
    account: &Account,
    name: &MailboxName,
) -> Result<(MessageList, MailboxInfo), CommandError> {
    if let Some(opened) = lists.reopen(&account.store, account.login.place, name).await? {
        return Ok(opened);
    }
    let Some(info) = account.mailbox(name).await? else {
        return Err(Tagged::no("Mailbox doesn't exist").code(Code::NON_EXISTENT).into());
    };
    Ok(lists.open(&account.store, account.login.place, info).await?)
}

fn describe(session: &mut Session, account: &Account, info: &MailboxInfo, view: &View, first_unseen: Option<u32>) {
    let rev2 = session.out.enabled.rev2;
    let out = &mut session.out;
    out.mailbox_flags(view.keywords(), view.read_only);
    out.exists(view.exists());
    out.recent(view.recent());
    if let Some(first) = first_unseen.filter(|_| !rev2) {
        out.ok(&Code::number("UNSEEN", first.into()), "First unseen");
    }
    out.ok(&Code::number("UIDVALIDITY", view.uid_validity.get().into()), "UIDs valid");
    out.ok(&Code::number("UIDNEXT", view.uid_next().get().into()), "Predicted next UID");
    out.ok(&Code::highest_mod_seq(view.modseq()), "Highest");
    out.ok(&Code::mailbox_id(&mailbox_object_id(account.id(), info.id)), "Mailbox ID");
    if rev2 {
        // RFC 9051 6.3.2: LIST response with the name as the server writes it.
        out.list_row(&ListRow {
            name: info.name.clone(),
            exists: true,
            has_children: None,
            subscribed: info.subscribed,
            special_use: info.special_use,
            child_info: None,
        });
    }
}

/// Sends the changes that a reconnecting client has missed (RFC 7162 3.2.5.1).
async fn resynchronise(
    session: &mut Session,
    account: &Account,
    view: &mut View,
    known: &Qresync,
) -> Result<(), CommandError> {
    if known.uid_validity != view.uid_validity.get() {
        return Ok(());
    }
    let known_modseq = known.mod_seq;
    // RFC 7162 3.2.5: a client that does not specify known UIDs knows all of them.
    let known = match &known.known_uids {
        None => UidSet::all(),
        Some(set) => uid_set(&set.resolve(view.uid_next().get().saturating_sub(1))),
    };
    let mut changes = ChangesSince::new(view.mailbox, ModSeq::new(known_modseq));
    let mut changed = Vec::new();
    // RFC 7162 3.2.6: all VANISHED responses come before the first FETCH response.
    while let Some(piece) = changes.next(account).await? {
        session.out.vanished_earlier(&intersection(&piece.vanished, &known));
        session.write_if_large().await?;
        let messages = piece.messages.into_iter().filter(|state| known.contains(state.uid));
        if changes.is_over() && changed.is_empty() {
            return report_flags(session, view, messages).await;
        }
        changed.extend(messages.map(|state| state.uid));
    }
    let changed = view.with_uids(&UidSet::from_uids(changed));
    let mut rows = Rows::new(view, &changed, Need::State);
    while let Some(page) = rows.next(account).await? {
        report_flags(session, view, page.into_iter().map(|row| row.state)).await?;
    }
    Ok(())
}

async fn report_flags(
    session: &mut Session,
    view: &mut View,
    messages: impl Iterator<Item = MessageState>,
) -> Result<(), CommandError> {
    for state in messages {
        if let Some(sequence) = view.sequence(state.uid) {
            view.announce_keywords(&mut session.out, &state.flags);
            session.out.flags_changed(sequence, &state, view.is_recent(state.uid), true);
            session.write_if_large().await?;
        }
    }
    Ok(())
}
