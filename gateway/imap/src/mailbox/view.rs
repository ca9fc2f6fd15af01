//! The selected mailbox as the client knows it (RFC 9051 2.3.1, 5.5 and 7.5.1).
//!
//! The UID at position `n` has sequence number `n + 1`. A message that another session expunged keeps its position and
//! number until the client is informed. Invariants: the list is strictly ascending; it contains all UIDs in `expunged`;
//! all its UIDs are below `uid_next`.

use std::collections::{BTreeSet, HashMap};

use securanet_gateway::{
    model::{
        Flags, Keyword, MailboxId, MailboxName, ModSeq, Uid, UidValidity,
        account::{Changes, MailboxInfo, MessageState, UidSet},
    },
    store::message_list::{MessageLists, UidList, Version},
};

use super::{Account, Recents, Selection, selection::uid_set};
use crate::{
    grammar::SequenceSet,
    response::{ResponseBuffer, Tagged},
};

/// Own changes that are remembered so that they are not reported again. Further ones are reported twice, which is
/// harmless.
const REPORTED_MAX: usize = 20_000;

/// A selected mailbox.
pub(crate) struct View {
    pub(crate) mailbox: MailboxId,
    pub(crate) name: MailboxName,
    pub(crate) uid_validity: UidValidity,
    /// Whether it was opened with EXAMINE.
    pub(crate) read_only: bool,
    uids: UidList,
    uid_next: Uid,
    modseq: ModSeq,
    /// The client was informed of all changes up to this mod-sequence, also of expunged messages.
    complete_modseq: ModSeq,
    keywords: Vec<Keyword>,
    /// UIDs that are recent in this session, as ascending ranges.
    recent: Vec<(Uid, Uid)>,
    /// Expunged messages that were not reported to the client yet.
    expunged: BTreeSet<Uid>,
    /// Mod-sequences that were already reported to the client.
    reported: HashMap<Uid, ModSeq>,
    stale: bool,
}

/// Changes to report to the client, in this order. Sequence numbers are those at that time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Update {
    /// New keywords: FLAGS and PERMANENTFLAGS must be sent again.
    pub(crate) keywords: bool,
    /// New number of messages, if there are new ones.
    pub(crate) exists: Option<u32>,
    /// Changed flags.
    pub(crate) changed: Vec<(u32, MessageState)>,
}

impl View {
    pub(crate) fn new(info: &MailboxInfo, uids: UidList, read_only: bool) -> Self {
        Self {
            mailbox: info.id,
            name: info.name.clone(),
            uid_validity: info.uid_validity,
            read_only,
            uids,
            uid_next: info.uid_next,
            modseq: info.highest_modseq,
            complete_modseq: info.highest_modseq,
            keywords: info.keywords.clone(),
            recent: Vec::new(),
            expunged: BTreeSet::new(),
            reported: HashMap::new(),
            stale: false,
        }
    }

    /// UIDs in the order of their sequence numbers.
    pub(crate) fn uids(&self) -> &UidList {
        &self.uids
    }

    /// Number of messages (EXISTS).
    pub(crate) fn exists(&self) -> u32 {
        number(self.uids.len())
    }

    /// Last mod-sequence that this session has seen.
    pub(crate) const fn modseq(&self) -> ModSeq {
        self.modseq
    }

    /// The mod-sequence from which a client that returns must be informed of changes (RFC 7162 section 6). It is lower
    /// than [`Self::modseq`] while the report of an expunged message is delayed.
    pub(crate) fn complete_modseq(&mut self) -> ModSeq {
        if self.expunged.is_empty() {
            self.complete_modseq = self.modseq;
        }
        self.complete_modseq
    }

    /// Keywords in use.
    pub(crate) fn keywords(&self) -> &[Keyword] {
        &self.keywords
    }

    /// RFC 9051 7.3.5: a client learns of a new keyword by FLAGS, before a FETCH response shows it.
    pub(crate) fn announce_keywords(&mut self, out: &mut ResponseBuffer, flags: &Flags) {
        let known = self.keywords.len();
        for keyword in flags.keywords() {
            if !has(&self.keywords, keyword) {
                self.keywords.push(keyword.clone());
            }
        }
        if self.keywords.len() > known {
            out.mailbox_flags(&self.keywords, self.read_only);
        }
    }

    /// The next UID, as the client knows it.
    pub(crate) const fn uid_next(&self) -> Uid {
        self.uid_next
    }

    /// All messages of the view.
    pub(crate) fn everything(&self) -> Selection {
        Selection::new(self.uids.len().checked_sub(1).map(|last| (0, last)).into_iter().collect())
    }

    /// The sequence number of a UID.
    pub(crate) fn sequence(&self, uid: Uid) -> Option<u32> {
        self.uids.position(uid).map(|position| number(position + 1))
    }

    /// Whether any of these messages was expunged without the client being informed yet.
    pub(crate) fn has_expunged(&self, selection: &Selection) -> bool {
        let position = |uid: &Uid| self.uids.position(*uid);
        self.expunged.iter().filter_map(position).any(|position| selection.contains(position))
    }

    /// The messages that a command refers to.
    ///
    /// # Errors
    /// BAD for a sequence number above the number of messages.
    pub(crate) fn select(&self, set: &SequenceSet, uid: bool, saved: &UidSet) -> Result<Selection, Tagged> {
        if !uid && !self.uids.is_empty() && set.largest_number() > self.exists() {
            return Err(Tagged::bad(format!("Invalid messageset: the mailbox has only {} messages", self.exists())));
        }
        Ok(self.find(set, uid, saved))
    }

    /// The messages of a set; missing numbers are ignored.
    pub(crate) fn find(&self, set: &SequenceSet, uid: bool, saved: &UidSet) -> Selection {
        if *set == SequenceSet::Saved {
            return self.with_uids(saved);
        }
        if uid {
            let last = self.uids.last().map_or(0, |uid| uid.get());
            return self.with_uids(&uid_set(&set.resolve(last)));
        }
        let span = |(first, last): (u32, u32)| {
            let last = last.min(self.exists());
            (first <= last).then(|| (first as usize - 1, last as usize - 1))
        };
        Selection::new(set.resolve(self.exists()).into_iter().filter_map(span).collect())
    }

    /// The messages with these UIDs.
    pub(crate) fn with_uids(&self, set: &UidSet) -> Selection {
        let span = |&range| {
            let positions = self.uids.positions(range);
            (!positions.is_empty()).then(|| (positions.start, positions.end - 1))
        };
        Selection::new(set.ranges().iter().filter_map(span).collect())
    }

    /// Whether a message is recent in this session.
    pub(crate) fn is_recent(&self, uid: Uid) -> bool {
        let after = self.recent.partition_point(|range| range.0 <= uid);
        after > 0 && self.recent[after - 1].1 >= uid
    }

    /// Number of recent messages (RECENT).
    pub(crate) fn recent(&self) -> u32 {
        number(self.recent.iter().map(|&range| self.uids.positions(range).len()).sum())
    }

    /// Marks unreported messages as recent in this session. With EXAMINE, they stay recent for the next session too.
    pub(crate) fn claim_recent(&mut self, recents: &Recents, account: &Account) {
        let Some(last) = self.uids.last() else { return };
        let before = if self.read_only {
            recents.reported(account.id(), self.mailbox)
        } else {
            recents.claim(account.id(), self.mailbox, last)
        };
        let from = before.next().max(self.recent.last().map_or(Uid::FIRST, |range| range.1.next()));
        if from <= last {
            self.recent.push((from, last));
        }
    }

    /// Requires a query to the store, because this session made a change whose notification may not have arrived yet.
    pub(crate) const fn mark_stale(&mut self) {
        self.stale = true;
    }

    /// Whether the store must be queried.
    pub(crate) const fn is_stale(&self) -> bool {
        self.stale
    }

    /// Whether the store must be queried; resets the flag.
    pub(crate) fn take_stale(&mut self) -> bool {
        std::mem::take(&mut self.stale)
    }

    /// Remembers that this state was reported to the client.
    pub(crate) fn mark_reported(&mut self, state: &MessageState) {
        if state.modseq > self.modseq && self.reported.len() < REPORTED_MAX {
            self.reported.insert(state.uid, state.modseq);
        }
    }

    /// Applies changes. Expunged messages keep their sequence numbers until [`Self::take_expunged`].
    pub(crate) fn apply_changes(&mut self, changes: Changes) -> Update {
        let mut update = Update::default();
        self.expunged.extend(self.uids.among(&changes.vanished));
        let (new, known): (Vec<_>, Vec<_>) = changes.messages.into_iter().partition(|state| state.uid >= self.uid_next);
        self.uids.extend(new.iter().map(|state| state.uid));
        update.exists = (!new.is_empty()).then(|| self.exists());
        for state in known {
            if self.reported.get(&state.uid) != Some(&state.modseq)
                && let Some(sequence) = self.sequence(state.uid)
            {
                update.changed.push((sequence, state));
            }
        }
        update.keywords = changes.mailbox.keywords.iter().any(|new| !has(&self.keywords, new));
        self.keywords = changes.mailbox.keywords;
        self.name = changes.mailbox.name;
        self.uid_next = self.uid_next.max(changes.mailbox.uid_next);
        self.modseq = self.modseq.max(changes.mailbox.highest_modseq);
        self.reported.retain(|_, modseq| *modseq > self.modseq);
        update
    }

    /// Marks messages that this or another session expunged.
    pub(crate) fn expunge(&mut self, uids: &[Uid]) {
        self.expunged.extend(uids.iter().filter(|uid| self.uids.position(**uid).is_some()));
    }

    /// Removes expunged messages. Returns their previous sequence numbers, ascending, and their UIDs.
    pub(crate) fn take_expunged(&mut self) -> Vec<(u32, Uid)> {
        let expunged = std::mem::take(&mut self.expunged);
        if expunged.is_empty() {
            return Vec::new();
        }
        let numbered = expunged.iter().filter_map(|&uid| Some((self.sequence(uid)?, uid))).collect();
        self.uids.remove(&UidSet::from_uids(expunged));
        numbered
    }

    /// Replaces its UIDs by the equal ones of the cached list, which frees what it copied to apply changes.
    pub(crate) fn share_uids(&mut self, lists: &MessageLists, account: &Account) {
        let Self { uid_validity, modseq, uid_next, .. } = *self;
        let version = Version { uid_validity, modseq, uid_next, messages: self.exists().into() };
        if self.expunged.is_empty()
            && let Some(list) = lists.at(account.login.place.account, self.mailbox, version)
        {
            self.uids = list.uids().clone();
        }
    }
}

fn has(keywords: &[Keyword], keyword: &Keyword) -> bool {
    keywords.iter().any(|own| own.matches(keyword))
}

/// Converts a number of messages. A mailbox has fewer than 2^32, because UIDs have 32 bits.
fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use securanet_gateway::model::EmailId;

    use super::*;
    use crate::grammar::Cursor;

    fn info(uid_next: u32, modseq: u64) -> MailboxInfo {
        MailboxInfo {
            id: MailboxId::new(1),
            name: MailboxName::inbox(),
            special_use: None,
            subscribed: true,
            uid_validity: UidValidity::new(1),
            uid_next: Uid::new(uid_next),
            highest_modseq: ModSeq::new(modseq),
            messages: 0,
            unseen: 0,
            deleted: 0,
            size_bytes: 0,
            deleted_size_bytes: 0,
            horizon: ModSeq::ZERO,
            keywords: Vec::new(),
        }
    }

    fn view(uids: &[u32]) -> View {
        View::new(&info(10, 5), uids.iter().copied().map(Uid::new).collect(), false)
    }

    fn state(uid: u32, modseq: u64) -> MessageState {
        MessageState {
            uid: Uid::new(uid),
            modseq: ModSeq::new(modseq),
            flags: Flags::default(),
            email: EmailId::new(u64::from(uid)),
        }
    }

    fn changes(messages: &[(u32, u64)], vanished: &[u32]) -> Changes {
        Changes {
            mailbox: info(20, 9),
            messages: messages.iter().map(|&(uid, modseq)| state(uid, modseq)).collect(),
            vanished: UidSet::from_uids(vanished.iter().copied().map(Uid::new)),
        }
    }

    fn positions(view: &View, set: &str, uid: bool) -> Vec<usize> {
        let set = SequenceSet::parse(&mut Cursor::new(set.as_bytes())).unwrap();
        view.find(&set, uid, &UidSet::from_uids([Uid::new(4), Uid::new(7)])).positions().collect()
    }

    #[test]
    fn rfc_9051_9_sets_select_messages_of_the_view() {
        let view = view(&[2, 4, 7]);
        assert_eq!(positions(&view, "1,3", false), [0, 2]);
        assert_eq!(positions(&view, "2:*", false), [1, 2]);
        assert_eq!(positions(&view, "3:5", true), [1]);
        assert_eq!(positions(&view, "100:*", true), [2]);
        assert_eq!(positions(&view, "$", true), [1, 2]);
        let set = SequenceSet::parse(&mut Cursor::new(b"4")).unwrap();
        assert!(view.select(&set, false, &UidSet::default()).is_err());
        assert!(view.select(&set, true, &UidSet::default()).is_ok());
    }

    #[test]
    fn rfc_9051_7_5_1_expunged_message_keeps_its_number_until_it_is_reported() {
        let mut view = view(&[2, 4, 7]);
        let update = view.apply_changes(changes(&[(7, 8), (12, 9)], &[2]));
        assert_eq!(update.exists, Some(4));
        assert_eq!(update.changed.iter().map(|(sequence, _)| *sequence).collect::<Vec<_>>(), [3]);
        assert_eq!(view.sequence(Uid::new(7)), Some(3));
        assert!(view.has_expunged(&view.everything()));
        assert_eq!((view.complete_modseq(), view.modseq()), (ModSeq::new(5), ModSeq::new(9)));
        assert_eq!(view.take_expunged(), [(1, Uid::new(2))]);
        assert_eq!(view.complete_modseq(), ModSeq::new(9));
        assert_eq!(view.sequence(Uid::new(7)), Some(2));
        assert_eq!(view.exists(), 3);
    }

    #[test]
    fn own_changes_are_reported_once() {
        let mut view = view(&[2, 4]);
        view.mark_reported(&state(4, 7));
        let update = view.apply_changes(changes(&[(2, 6), (4, 7)], &[]));
        assert_eq!(update.changed.len(), 1);
        let mut later = changes(&[(4, 8)], &[]);
        later.mailbox.highest_modseq = ModSeq::new(10);
        assert_eq!(view.apply_changes(later).changed.len(), 1);
    }
}
