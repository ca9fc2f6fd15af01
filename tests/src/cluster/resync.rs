//! A client's copy of a mailbox that is synchronised with QRESYNC (RFC 7162) over many sessions at many gateways. It
//! checks that MODSEQ and UIDNEXT never go back, that no UID appears below UIDNEXT, and that nothing changes without a
//! new MODSEQ.

use std::collections::{BTreeMap, BTreeSet};

use super::refusals::permanent_refusal;
use crate::{
    dialogue::{Dialogue, demand},
    imap::{Row, code, numbers},
};

/// The reason why a session ended early.
#[derive(Debug)]
pub enum SessionError {
    /// The connection was lost or the server refused temporarily. Both may happen during a fault.
    Unavailable(anyhow::Error),
    /// A promise was broken.
    BrokenPromise(String),
}

impl From<anyhow::Error> for SessionError {
    fn from(error: anyhow::Error) -> Self {
        match permanent_refusal(&error) {
            Some(refusal) => Self::BrokenPromise(refusal.to_string()),
            None => Self::Unavailable(error),
        }
    }
}

/// The result of a session's step.
pub type SessionResult<T> = Result<T, SessionError>;

/// Returns an error for a broken promise.
pub(super) fn broken<T>(what: String) -> SessionResult<T> {
    Err(SessionError::BrokenPromise(what))
}

/// A message as a mailbox shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shown {
    /// Its UID.
    pub uid: u32,
    /// Its flags without \Recent.
    pub flags: BTreeSet<String>,
}

/// A client's copy of a mailbox.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cache {
    mailbox: &'static str,
    validity: u64,
    /// HIGHESTMODSEQ of the last completed SELECT.
    pub modseq: u64,
    /// UIDNEXT of the last completed SELECT.
    pub uid_next: u64,
    messages: BTreeMap<u32, (u64, BTreeSet<String>)>,
    ids: BTreeMap<u32, String>,
    /// The server has announced messages that were not fetched yet.
    pub has_unfetched: bool,
}

impl Cache {
    /// An empty copy.
    #[must_use]
    pub fn new(mailbox: &'static str) -> Self {
        let (messages, ids) = (BTreeMap::new(), BTreeMap::new());
        Self { mailbox, validity: 0, modseq: 0, uid_next: 1, messages, ids, has_unfetched: false }
    }

    /// Selects the mailbox (`SELECT` or `EXAMINE`) in a session that enabled QRESYNC, and fetches the changes; the
    /// first time everything.
    ///
    /// # Errors
    /// [`SessionError`].
    pub fn open(&mut self, imap: &mut Dialogue, verb: &str) -> SessionResult<()> {
        let first = self.validity == 0;
        let argument =
            if first { "CONDSTORE".to_owned() } else { format!("QRESYNC ({} {})", self.validity, self.modseq) };
        let lines = imap.imap_ok(&format!("{verb} {} ({argument})", self.mailbox))?;
        let [validity, modseq, uid_next] =
            ["UIDVALIDITY", "HIGHESTMODSEQ", "UIDNEXT"].map(|name| number(&lines, name).unwrap_or_default());
        if validity == 0 || modseq == 0 || uid_next == 0 {
            return broken(format!("{verb} {} lacks a code: {lines:?}", self.mailbox));
        }
        if first {
            self.messages.clear();
            self.ids.clear();
            self.has_unfetched = false;
            self.fetch(imap, "1:* (UID FLAGS MODSEQ)")?;
        } else {
            if validity != self.validity {
                return broken(format!("P3: UIDVALIDITY of {} was {} and is {validity}", self.mailbox, self.validity));
            }
            if modseq < self.modseq || uid_next < self.uid_next {
                let (before, next) = (self.modseq, self.uid_next);
                return broken(format!(
                    "P3: {} went back: HIGHESTMODSEQ {before} to {modseq}, UIDNEXT {next} to {uid_next}",
                    self.mailbox
                ));
            }
            self.apply(&lines)?;
            // The response was complete, so nothing is left to fetch.
            self.has_unfetched = false;
        }
        self.learn_ids(imap)?;
        (self.validity, self.modseq, self.uid_next) = (validity, modseq, uid_next);
        Ok(())
    }

    /// Applies the server's untagged responses.
    ///
    /// # Errors
    /// [`SessionError::BrokenPromise`].
    pub fn apply(&mut self, lines: &[String]) -> SessionResult<()> {
        for line in lines {
            if let Some(row) = Row::parse(line) {
                self.apply_row(&row)?;
            } else if let Some(vanished) = line.strip_prefix("* VANISHED ") {
                for uid in numbers(vanished.trim_start_matches("(EARLIER) ")) {
                    self.messages.remove(&uid);
                    self.ids.remove(&uid);
                }
            } else if line.ends_with(" EXISTS") {
                self.has_unfetched = true;
            } else if line.ends_with(" EXPUNGE") {
                return broken(format!("EXPUNGE although QRESYNC is enabled: {line}"));
            }
        }
        Ok(())
    }

    /// Fetches the messages that the server has announced in an open session. More may be announced meanwhile.
    ///
    /// # Errors
    /// [`SessionError`]; the messages stay announced.
    pub fn follow(&mut self, imap: &mut Dialogue) -> SessionResult<()> {
        self.has_unfetched = false;
        let arguments = format!("{}:* (UID FLAGS MODSEQ)", self.uid_next);
        self.fetch(imap, &arguments).inspect_err(|_| self.has_unfetched = true)?;
        let last = self.messages.last_key_value().map_or(0, |(uid, _)| u64::from(*uid));
        if !self.has_unfetched {
            self.uid_next = self.uid_next.max(last + 1);
        }
        self.learn_ids(imap).inspect_err(|_| self.has_unfetched = true)
    }

    /// Whether the copy has no messages.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Sends UID FETCH and applies the untagged responses, also if the command fails: the server reports each change
    /// only once (RFC 9051 2.2.2).
    fn fetch(&mut self, imap: &mut Dialogue, arguments: &str) -> SessionResult<Vec<String>> {
        let command = format!("UID FETCH {arguments}");
        let (untagged, tagged) = imap.imap_say(&command)?;
        self.apply(&untagged)?;
        demand(&command, &tagged, "OK")?;
        Ok(untagged)
    }

    fn apply_row(&mut self, row: &Row) -> SessionResult<()> {
        let Some(uid) = row.uid else { return broken(format!("no UID although QRESYNC is enabled: {}", row.text)) };
        let Some(flags) = row.flags.clone() else { return Ok(()) };
        let Some(modseq) = row.modseq else { return broken(format!("flags without MODSEQ: {}", row.text)) };
        match self.messages.get(&uid) {
            Some((before, _)) if modseq < *before => {
                return broken(format!("P3: MODSEQ of UID {uid} was {before}: {}", row.text));
            }
            Some((before, had)) if modseq == *before && *had != flags => {
                return broken(format!("P3: flags changed from {had:?} without a new MODSEQ: {}", row.text));
            }
            None if u64::from(uid) < self.uid_next => {
                return broken(format!("P3: UID {uid} of {} appears below UIDNEXT {}", self.mailbox, self.uid_next));
            }
            _ => {}
        }
        self.messages.insert(uid, (modseq, flags));
        Ok(())
    }

    fn learn_ids(&mut self, imap: &mut Dialogue) -> SessionResult<()> {
        let unknown: Vec<u32> = self.messages.keys().filter(|uid| !self.ids.contains_key(uid)).copied().collect();
        let (Some(first), Some(last)) = (unknown.first(), unknown.last()) else { return Ok(()) };
        let rows = self.fetch(imap, &format!("{first}:{last} (ENVELOPE)"))?;
        for row in rows.iter().filter_map(|line| Row::parse(line)) {
            let id = row.text.split('<').nth(1).and_then(|rest| rest.split('>').next());
            match (row.uid, id) {
                (Some(uid), Some(id)) if self.messages.contains_key(&uid) => self.ids.insert(uid, id.to_owned()),
                _ => None,
            };
        }
        // A message that was expunged between the two commands has no Message-ID.
        let nameless = unknown.iter().find(|uid| self.messages.contains_key(uid) && !self.ids.contains_key(uid));
        nameless.map_or(Ok(()), |uid| broken(format!("UID {uid} of {} is listed and cannot be fetched", self.mailbox)))
    }

    /// UIDs and Message-IDs.
    pub fn ids(&self) -> impl Iterator<Item = (u32, &str)> {
        self.ids.iter().map(|(uid, id)| (*uid, id.as_str()))
    }

    /// The messages by Message-ID.
    ///
    /// # Errors
    /// [`SessionError::BrokenPromise`] when it has a message twice.
    pub fn view(&self) -> SessionResult<BTreeMap<String, Shown>> {
        let mut view = BTreeMap::new();
        for (uid, (_, flags)) in &self.messages {
            let Some(id) = self.ids.get(uid) else { continue };
            let shown = Shown { uid: *uid, flags: flags.clone() };
            if let Some(other) = view.insert(id.clone(), shown) {
                return broken(format!("P2: {id} is in {} twice, as UID {} and {uid}", self.mailbox, other.uid));
            }
        }
        Ok(view)
    }

    /// Compares with another copy of the same mailbox, except HIGHESTMODSEQ.
    ///
    /// # Errors
    /// [`SessionError::BrokenPromise`].
    pub fn must_equal(&self, other: &Self, what: &str) -> SessionResult<()> {
        let uids: BTreeSet<&u32> = self.messages.keys().chain(other.messages.keys()).collect();
        for uid in uids {
            let (here, there) = (self.messages.get(uid), other.messages.get(uid));
            if here != there || self.ids.get(uid) != other.ids.get(uid) {
                return broken(format!("{what}: UID {uid} of {}: {here:?} and {there:?}", self.mailbox));
            }
        }
        if self.validity != other.validity {
            return broken(format!("{what}: UIDVALIDITY {} and {}", self.validity, other.validity));
        }
        Ok(())
    }
}

/// The number in a response code of these lines.
fn number(lines: &[String], name: &str) -> Option<u64> {
    lines.iter().find_map(|line| code(line, name))?.first()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.lines().map(str::to_owned).collect()
    }

    fn known() -> Cache {
        let mut cache = Cache::new("INBOX");
        cache.apply(&lines("* 1 FETCH (UID 3 FLAGS (\\Seen) MODSEQ (7))")).unwrap();
        cache.ids.insert(3, "a@x".to_owned());
        (cache.validity, cache.uid_next, cache.modseq) = (1, 4, 7);
        cache
    }

    #[track_caller]
    fn check(text: &str, expect: &str) {
        match known().apply(&lines(text)) {
            Err(SessionError::BrokenPromise(why)) => assert!(why.contains(expect), "{why}"),
            other => panic!("{text} was taken: {other:?}"),
        }
    }

    #[test]
    fn violation_of_condstore_is_detected() {
        check("* 1 FETCH (UID 3 FLAGS () MODSEQ (6))", "MODSEQ of UID 3 was 7");
        check("* 1 FETCH (UID 3 FLAGS () MODSEQ (7))", "without a new MODSEQ");
        check("* 1 FETCH (UID 2 FLAGS () MODSEQ (9))", "UID 2 of INBOX appears below UIDNEXT 4");
        check("* 1 EXPUNGE", "EXPUNGE although");
        check("* 1 FETCH (FLAGS () MODSEQ (9))", "no UID");
        let mut cache = known();
        cache.apply(&lines("* VANISHED (EARLIER) 1:3")).unwrap();
        assert!(cache.view().unwrap().is_empty());
        assert!(cache.must_equal(&known(), "both").is_err());
    }

    #[test]
    fn duplicate_message_is_detected() {
        let mut cache = known();
        cache.apply(&lines("* 2 FETCH (UID 4 FLAGS () MODSEQ (8))")).unwrap();
        cache.ids.insert(4, "a@x".to_owned());
        assert!(matches!(cache.view(), Err(SessionError::BrokenPromise(why)) if why.starts_with("P2")));
    }
}
