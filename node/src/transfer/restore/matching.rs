//! Decides which messages of a backup an account lacks.
//!
//! Each visible copy stands for one saved message, first in its own mailbox and then in any other. So a message that the
//! user has moved is present, and one that was in two mailboxes and is now in one gets its second copy back. A message
//! that was deleted in the snapshot is present if any copy equals it: it is often the original of a message that a client
//! has uploaded again, or that was restored before.

use std::{
    collections::{HashMap, HashSet},
    hash::Hash,
};

use crate::transfer::content::Digest;

/// A message of the backup in one mailbox.
#[derive(Clone, Debug)]
pub(crate) struct Saved {
    pub(crate) email: u64,
    /// Its mailbox in the account that is filled.
    pub(crate) mailbox: String,
    pub(crate) size_bytes: u64,
    pub(crate) received_unix_millis: u64,
    /// In IMAP syntax.
    pub(crate) flags: Vec<String>,
    /// Whether the snapshot has it as deleted mail.
    pub(crate) is_deleted: bool,
    /// Whether it is to be restored. The others only account for the copy in their own mailbox.
    pub(crate) is_wanted: bool,
}

/// A message that clients of the account see.
pub(super) struct Visible {
    pub(super) mailbox: String,
    pub(super) uid: u32,
    /// None if the account is another one than that of the backup, or if the node is of the previous release.
    pub(super) email: Option<u64>,
    pub(super) size_bytes: u64,
    pub(super) received_unix_millis: u64,
}

/// The messages of both sides, and the pairs so far. Messages are named by their positions.
#[derive(Default)]
pub(super) struct Matching {
    pub(super) saved: Vec<Saved>,
    pub(super) visible: Vec<Visible>,
    /// For each saved message, its copy.
    copies: Vec<Option<usize>>,
    /// For each visible message, whether it stands for a saved one.
    is_taken: Vec<bool>,
}

/// The messages whose contents decide further pairs.
pub(crate) struct Undecided {
    pub(crate) saved: Vec<usize>,
    pub(crate) visible: Vec<usize>,
}

impl Matching {
    /// Pairs the messages that have the same id.
    pub(super) fn by_id(saved: Vec<Saved>, visible: Vec<Visible>) -> Self {
        let of_saved: HashMap<_, _> =
            saved.iter().map(|one| (one.email, one.size_bytes, one.received_unix_millis)).enumerate().collect();
        let key = |(at, one): (usize, &Visible)| Some((at, (one.email?, one.size_bytes, one.received_unix_millis)));
        let of_visible: HashMap<_, _> = visible.iter().enumerate().filter_map(key).collect();
        let copies = vec![None; saved.len()];
        let is_taken = vec![false; visible.len()];
        let mut matching = Self { saved, visible, copies, is_taken };
        matching.pair(&of_saved, &of_visible);
        matching
    }

    /// Only messages of equal size need to be read.
    pub(super) fn undecided(&self) -> Undecided {
        let missing: HashSet<(u64, bool)> =
            self.missing().into_iter().map(|at| (self.saved[at].size_bytes, self.saved[at].is_deleted)).collect();
        let may_match = |at: &usize| {
            let size_bytes = self.visible[*at].size_bytes;
            missing.contains(&(size_bytes, true)) || (!self.is_taken[*at] && missing.contains(&(size_bytes, false)))
        };
        let visible: Vec<usize> = (0..self.visible.len()).filter(may_match).collect();
        let sizes: HashSet<u64> = visible.iter().map(|at| self.visible[*at].size_bytes).collect();
        let is_open = |at: &usize| {
            let saved = &self.saved[*at];
            self.copies[*at].is_none() && (saved.is_wanted || !saved.is_deleted) && sizes.contains(&saved.size_bytes)
        };
        Undecided { saved: (0..self.saved.len()).filter(is_open).collect(), visible }
    }

    /// Pairs the messages that have the same content.
    pub(super) fn by_content(&mut self, of_saved: &HashMap<usize, Digest>, of_visible: &HashMap<usize, Digest>) {
        self.pair(of_saved, of_visible);
    }

    fn pair<K: Copy + Eq + Hash>(&mut self, of_saved: &HashMap<usize, K>, of_visible: &HashMap<usize, K>) {
        let Self { saved, visible, copies, is_taken } = self;
        let mut in_mailbox: HashMap<(K, &str), Vec<usize>> = HashMap::new();
        let mut anywhere: HashMap<K, Vec<usize>> = HashMap::new();
        for (at, one) in visible.iter().enumerate() {
            if let Some(&key) = of_visible.get(&at) {
                in_mailbox.entry((key, one.mailbox.as_str())).or_default().push(at);
                anywhere.entry(key).or_default().push(at);
            }
        }
        let unpaired = (0..saved.len()).filter(|at| copies[*at].is_none());
        let mut open: Vec<(usize, K)> = unpaired.filter_map(|at| Some((at, *of_saved.get(&at)?))).collect();
        open.sort_by_key(|(at, _)| !saved[*at].is_wanted);
        for &(at, key) in open.iter().filter(|(at, _)| saved[*at].is_deleted) {
            let candidates = in_mailbox.get(&(key, saved[at].mailbox.as_str())).or(anywhere.get(&key));
            copies[at] = candidates.and_then(|candidates| candidates.first().copied());
        }
        open.retain(|(at, _)| !saved[*at].is_deleted);
        for &(at, key) in &open {
            copies[at] = take(in_mailbox.get_mut(&(key, saved[at].mailbox.as_str())), is_taken);
        }
        open.retain(|(at, _)| saved[*at].is_wanted && copies[*at].is_none());
        for (at, key) in open {
            copies[at] = take(anywhere.get_mut(&key), is_taken);
        }
    }

    /// The wanted messages without a copy. Deleted ones are last, because one of the others may equal them.
    pub(super) fn missing(&self) -> Vec<usize> {
        let is_missing = |at: &usize| self.saved[*at].is_wanted && self.copies[*at].is_none();
        let mut missing: Vec<usize> = (0..self.saved.len()).filter(is_missing).collect();
        missing.sort_by_key(|at| self.saved[*at].is_deleted);
        missing
    }

    /// The wanted messages that have a copy, each with it.
    pub(super) fn present(&self) -> impl Iterator<Item = (&Saved, &Visible)> {
        let wanted = self.saved.iter().zip(&self.copies).filter(|(saved, _)| saved.is_wanted);
        wanted.filter_map(|(saved, copy)| Some((saved, &self.visible[(*copy)?])))
    }

    /// By mailbox, the UIDs of the copies that stand for a saved message.
    pub(super) fn taken(&self) -> HashMap<String, HashSet<u32>> {
        let mut taken: HashMap<String, HashSet<u32>> = HashMap::new();
        for (visible, _) in self.visible.iter().zip(&self.is_taken).filter(|(_, is_taken)| **is_taken) {
            taken.entry(visible.mailbox.clone()).or_default().insert(visible.uid);
        }
        taken
    }
}

/// Takes one of the candidates that is free.
fn take(candidates: Option<&mut Vec<usize>>, is_taken: &mut [bool]) -> Option<usize> {
    let candidates = candidates?;
    let free = std::iter::from_fn(|| candidates.pop()).find(|at| !is_taken[*at])?;
    is_taken[free] = true;
    Some(free)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages are written as mailbox, id and content: `A1x`. A saved one may end with `d` (deleted) or `u` (unwanted).
    fn missing(saved: &str, visible: &str) -> String {
        let saved: Vec<&str> = saved.split_whitespace().collect();
        let visible: Vec<&str> = visible.split_whitespace().collect();
        let to_saved = |word: &&str| Saved {
            email: word[1..2].parse().unwrap(),
            mailbox: word[..1].to_owned(),
            size_bytes: 1,
            received_unix_millis: 0,
            flags: Vec::new(),
            is_deleted: word.ends_with('d'),
            is_wanted: !word.ends_with('u'),
        };
        let to_visible = |word: &&str| Visible {
            mailbox: word[..1].to_owned(),
            uid: 1,
            email: word[1..2].parse().ok(),
            size_bytes: 1,
            received_unix_millis: 0,
        };
        let digests = |positions: &[usize], words: &[&str]| -> HashMap<usize, Digest> {
            positions.iter().map(|at| (*at, Digest::of(&words[*at].as_bytes()[2..3]))).collect()
        };
        let mut matching =
            Matching::by_id(saved.iter().map(to_saved).collect(), visible.iter().map(to_visible).collect());
        let undecided = matching.undecided();
        matching.by_content(&digests(&undecided.saved, &saved), &digests(&undecided.visible, &visible));
        matching.missing().into_iter().map(|at| saved[at]).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_messages_without_a_copy_are_missing() {
        for (case, saved, visible, expected) in [
            ("lost", "A1x A2y", "A1x", "A2y"),
            ("moved", "A1x", "B1x", ""),
            ("restored and moved", "A1x", "B9x", ""),
            ("another content of equal size", "A1x", "A9y", "A1x"),
            ("one of two mailboxes lost", "A1x B1x", "B1x", "A1x"),
            ("the same in another account", "A1x B1x", "B-x", "A1x"),
            ("one of two copies moved", "A1x B1x", "B1x C1x", ""),
            ("interrupted between equal messages", "A1x A2x", "A9x", "A2x"),
            ("the other mailbox is not selected", "A1x B1xu", "B1x", "A1x"),
            ("either copy may have moved", "A1xu B1x", "C1x", ""),
            ("recovered", "A1xd", "B1x", ""),
            ("deleted after a new upload", "A1xd B2x", "B2x", ""),
            ("deleted ones are last", "A1xd A2y", "", "A2y A1xd"),
        ] {
            assert_eq!(missing(saved, visible), expected, "{case}");
        }
    }
}
