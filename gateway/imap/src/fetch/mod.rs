//! FETCH and UID FETCH (RFC 9051 6.4.5 and 7.5.2, RFC 7162 3.1.4, RFC 3516, RFC 8474, RFC 8514, RFC 8970).
//!
//! Messages are read from the store in pages, and the next page is requested when the client has read the last one. All
//! items except sections come from the row and its summary. A section is a range of the message: it is located with the
//! summary and copied from the store to the connection in pieces of at most 1 MiB, so memory use does not depend on the
//! size of the message. Items that read the same header or the same encoded part are grouped, so that it is read only
//! once.
//!
//! A message that another session expunged has no row. The other messages are returned, and the command ends with
//! `NO [EXPUNGEISSUED]` (RFC 2180 4.1.2), unless it used UIDs, which may refer to expunged messages.

use securanet_gateway::model::{
    Flags, ModSeq, SystemFlags, Uid,
    account::{AccountCommand, AccountReply, FlagChange, MessageState, UidSet},
};

use crate::{
    grammar::{
        SequenceSet,
        fetch::{Fetch, FetchItem, Section, SectionText},
    },
    mailbox::{
        ChangesSince, Selection, intersection,
        row::{Need, Row, Rows},
        unexpected_reply,
    },
    response::{Code, CommandError, Tagged},
    session::{Session, state::Selected},
};

mod content;
pub(crate) mod decode;
mod header_fields;
mod item;
mod section;

/// The work of one FETCH, determined before it begins.
struct Plan {
    items: Vec<FetchItem>,
    need: Need,
    /// Some item reads the message itself.
    opens: bool,
    /// `\Seen` is set on the messages.
    sets_seen: bool,
}

/// Progress of one FETCH.
#[derive(Default)]
struct Progress {
    answered: usize,
    unknown_encoding: bool,
    expunged: bool,
    /// Messages of this page on which `\Seen` was set.
    newly_seen: UidSet,
}

pub(crate) async fn run(
    session: &mut Session,
    selected: &mut Selected,
    set: &SequenceSet,
    uid: bool,
    fetch: Fetch,
) -> Result<Tagged, CommandError> {
    if fetch.vanished && !(uid && session.out.enabled.qresync) {
        return Err(Tagged::bad("VANISHED requires UID FETCH and QRESYNC enabled").into());
    }
    session.out.enabled.condstore |= fetch.changed_since.is_some() || fetch.items.contains(&FetchItem::ModSeq);
    let mut selection = selected.view.select(set, uid, &selected.saved)?;
    if let Some(since) = fetch.changed_since {
        selection = changed_since(session, selected, set, selection, ModSeq::new(since), fetch.vanished).await?;
    }
    let plan = Plan::new(fetch, uid, selected.view.read_only);
    let mut progress = Progress::default();
    let mut pages = Rows::new(&selected.view, &selection, plan.need);
    while let Some(mut rows) = pages.next(&selected.authenticated.account).await? {
        progress.newly_seen = if plan.sets_seen { mark_seen(selected, &mut rows).await? } else { UidSet::default() };
        for row in rows {
            item::respond(session, selected, &plan, &row, &mut progress).await?;
            session.write_if_large().await?;
            if plan.opens {
                session.check_connected().await?;
            }
        }
        // A store in this process may respond without waiting: let other tasks run.
        tokio::task::yield_now().await;
    }
    if progress.unknown_encoding {
        return Err(Tagged::no("Unknown Content-Transfer-Encoding").code(Code::UNKNOWN_CTE).into());
    }
    if !uid && (progress.expunged || progress.answered < selection.count()) {
        selected.view.mark_stale();
        return Err(Tagged::no("Some of the requested messages no longer exist").code(Code::EXPUNGE_ISSUED).into());
    }
    Ok(Tagged::ok("Fetch completed"))
}

impl Plan {
    fn new(fetch: Fetch, uid: bool, read_only: bool) -> Self {
        let mut items = fetch.items;
        if uid && !items.contains(&FetchItem::Uid) {
            items.insert(0, FetchItem::Uid);
        }
        // RFC 7162 3.1.4.1: CHANGEDSINCE implies MODSEQ.
        if fetch.changed_since.is_some() && !items.contains(&FetchItem::ModSeq) {
            items.push(FetchItem::ModSeq);
        }
        let need = items.iter().map(need).max().unwrap_or(Need::State);
        let opens = items.iter().any(opens_content);
        let sets_seen = !read_only && items.iter().any(FetchItem::sets_seen);
        Self { items: grouped(items), need, opens, sets_seen }
    }

    /// Whether the flags of all messages are requested.
    fn reports_flags(&self) -> bool {
        self.items.contains(&FetchItem::Flags)
    }
}

/// Moves items that read the same data behind the first of them; the others keep their order.
fn grouped(items: Vec<FetchItem>) -> Vec<FetchItem> {
    let mut grouped: Vec<FetchItem> = Vec::with_capacity(items.len());
    for item in items {
        let source = shared_source(&item);
        let last = source.and_then(|_| grouped.iter().rposition(|other| shared_source(other) == source));
        grouped.insert(last.map_or(grouped.len(), |at| at + 1), item);
    }
    grouped
}

/// The header (`true`) or part (`false`) that must be read completely for an item.
fn shared_source(item: &FetchItem) -> Option<(bool, &[u32])> {
    match item {
        FetchItem::Section { section: Section { path, text: SectionText::HeaderFields { .. } }, .. } => {
            Some((true, path))
        }
        FetchItem::Binary { path, .. } | FetchItem::BinarySize { path } => Some((false, path)),
        _ => None,
    }
}

/// Restricts a selection to changed messages and reports expunged ones (RFC 7162 3.1.4.1 and 3.2.6).
async fn changed_since(
    session: &mut Session,
    selected: &Selected,
    set: &SequenceSet,
    selection: Selection,
    since: ModSeq,
    vanished: bool,
) -> Result<Selection, CommandError> {
    let view = &selected.view;
    let account = &selected.authenticated.account;
    let asked = match set {
        SequenceSet::Saved => selected.saved.clone(),
        SequenceSet::Ranges(_) => crate::mailbox::uid_set(&set.resolve(view.uid_next().get().saturating_sub(1))),
    };
    let mut changes = ChangesSince::new(view.mailbox, since);
    let mut changed = Vec::new();
    while let Some(piece) = changes.next(account).await? {
        if vanished {
            session.out.vanished_earlier(&intersection(&piece.vanished, &asked));
            session.write_if_large().await?;
        }
        changed.extend(piece.messages.iter().map(|state| state.uid));
    }
    let changed = UidSet::from_uids(changed);
    Ok(view.with_uids(&intersection(&changed, &selection.uid_set(view.uids()))))
}

/// Sets `\Seen` in one commit on the rows that do not have it; returns their UIDs. If the store fails, the messages are
/// returned all the same: a full disk must not prevent reading.
async fn mark_seen(selected: &mut Selected, rows: &mut [Row]) -> Result<UidSet, CommandError> {
    let unseen = |row: &&mut Row| !row.state.flags.system.contains(SystemFlags::SEEN);
    let uids: Vec<Uid> = rows.iter_mut().filter(unseen).map(|row| row.state.uid).collect();
    if uids.is_empty() {
        return Ok(UidSet::default());
    }
    let command = AccountCommand::StoreFlags {
        mailbox: selected.view.mailbox,
        uids: UidSet::from_uids(uids),
        change: FlagChange::Add,
        flags: Flags::new(SystemFlags::SEEN, []),
        unchanged_since: None,
    };
    let states = match selected.authenticated.account.change(command).await {
        Ok(AccountReply::Stored { messages, .. }) => messages,
        Ok(_) => return Err(unexpected_reply()),
        Err(CommandError::Refused(tagged)) => {
            tracing::info!(why = %tagged.text, "messages fetched without setting \\Seen");
            return Ok(UidSet::default());
        }
        Err(fatal) => return Err(fatal),
    };
    selected.view.mark_stale();
    for state in &states {
        selected.view.mark_reported(state);
    }
    Ok(take_states(rows, states))
}

fn take_states(rows: &mut [Row], states: Vec<MessageState>) -> UidSet {
    let mut changed = Vec::with_capacity(states.len());
    for state in states {
        if let Ok(at) = rows.binary_search_by_key(&state.uid, |row| row.state.uid) {
            changed.push(state.uid);
            rows[at].state = state;
        }
    }
    UidSet::from_uids(changed)
}

/// Data that an item needs of a row.
const fn need(item: &FetchItem) -> Need {
    use FetchItem as F;
    match item {
        F::Flags | F::Uid | F::ModSeq | F::EmailId => Need::State,
        F::InternalDate | F::Size | F::ThreadId | F::SaveDate | F::Rfc822 => Need::Message,
        F::Envelope => Need::Envelope,
        F::Body | F::BodyStructure | F::Preview | F::Rfc822Header | F::Rfc822Text => Need::Summary,
        F::Section { .. } | F::Binary { .. } | F::BinarySize { .. } => Need::Summary,
    }
}

/// Whether an item is read from the message itself.
const fn opens_content(item: &FetchItem) -> bool {
    use FetchItem as F;
    matches!(
        item,
        F::Rfc822 | F::Rfc822Header | F::Rfc822Text | F::Section { .. } | F::Binary { .. } | F::BinarySize { .. }
    )
}
