//! The messages that have been copied from an IMAP server, so that a repeated import does not fetch them again.
//!
//! A text file to which lines are added. `F` begins a folder: UIDVALIDITY there and here, and the folder's name. `M` is a message:
//! UID there and here, and its flags. If a UIDVALIDITY changes, the folder's messages are compared by content again. Without
//! the file, all are: it saves time and is not needed for correctness.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fs,
    io::Write,
    path::Path,
};

use anyhow::Context;

/// A copied message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Copied {
    /// Its UID here.
    pub(super) uid: u32,
    /// The flags that it had there, separated by blanks.
    pub(super) flags: String,
}

/// UIDVALIDITY of a folder at the other server, and of its mailbox at this one.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct UidValidities {
    there: u32,
    here: u32,
}

#[derive(Default)]
struct Folder {
    /// The messages are valid for these only.
    uid_validities: UidValidities,
    messages: BTreeMap<u32, Copied>,
}

/// The open file and its content.
pub(super) struct Journal {
    file: fs::File,
    folders: HashMap<String, Folder>,
    /// The folder of the messages that are written next.
    current: String,
}

impl Journal {
    /// Opens or creates the file.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let text = fs::read(path).unwrap_or_default();
        let file = fs::OpenOptions::new().create(true).append(true).open(path);
        let mut journal = Self {
            file: file.with_context(|| path.display().to_string())?,
            folders: HashMap::new(),
            current: String::new(),
        };
        // A crash may have left a part of a line at the end.
        let complete = text.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1);
        if complete < text.len() {
            journal.file.set_len(complete as u64)?;
        }
        for line in String::from_utf8_lossy(&text[..complete]).lines() {
            journal.read(line);
        }
        journal.current.clear();
        Ok(journal)
    }

    fn read(&mut self, line: &str) -> Option<()> {
        let mut words = line.splitn(4, ' ');
        let kind = words.next()?;
        let first = words.next()?.parse().ok()?;
        let second = words.next()?.parse().ok()?;
        let rest = words.next().unwrap_or_default().to_owned();
        if kind == "F" {
            self.enter(rest, UidValidities { there: first, here: second });
        } else {
            let folder = self.folders.get_mut(&self.current)?;
            folder.messages.insert(first, Copied { uid: second, flags: rest });
        }
        Some(())
    }

    fn enter(&mut self, name: String, uid_validities: UidValidities) {
        let folder = self.folders.entry(name.clone()).or_default();
        if folder.uid_validities != uid_validities {
            *folder = Folder { uid_validities, messages: BTreeMap::new() };
        }
        self.current = name;
    }

    /// Begins or continues a folder: its name as the server writes it, and UIDVALIDITY there and here.
    pub(super) fn begin(&mut self, raw: &[u8], there: u32, here: u32) -> std::io::Result<()> {
        let name: String = raw.iter().map(|byte| format!("{byte:02x}")).collect();
        self.file.write_all(format!("F {there} {here} {name}\n").as_bytes())?;
        self.enter(name, UidValidities { there, here });
        Ok(())
    }

    /// Adds a message of the current folder.
    pub(super) fn record(&mut self, uid: u32, copied: Copied) -> std::io::Result<()> {
        self.file.write_all(format!("M {uid} {} {}\n", copied.uid, copied.flags).as_bytes())?;
        self.folders.entry(self.current.clone()).or_default().messages.insert(uid, copied);
        Ok(())
    }

    /// A copied message of the current folder, by its UID there.
    pub(super) fn get(&self, uid: u32) -> Option<&Copied> {
        self.folders.get(&self.current)?.messages.get(&uid)
    }

    /// UIDs here of all copied messages in the mailbox with this UIDVALIDITY.
    pub(super) fn copied_to(&self, here: u32) -> HashSet<u32> {
        let folders = self.folders.values().filter(|folder| folder.uid_validities.here == here);
        folders.flat_map(|folder| folder.messages.values().map(|copied| copied.uid)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(uid: u32, flags: &str) -> Copied {
        Copied { uid, flags: flags.to_owned() }
    }

    #[test]
    fn copied_messages_are_known_after_an_interruption() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("journal");
        let mut journal = Journal::open(&path).expect("journal");
        journal.begin(b"INBOX", 7, 70).expect("folder");
        journal.record(1, copied(11, "\\Seen $a")).expect("message");
        journal.begin(b"a b", 8, 70).expect("folder");
        journal.record(1, copied(12, "")).expect("message");
        journal.file.write_all(b"M 2 1").expect("a part of a line");
        let mut journal = Journal::open(&path).expect("journal");
        journal.begin(b"INBOX", 7, 70).expect("folder");
        assert_eq!((journal.get(1), journal.get(2)), (Some(&copied(11, "\\Seen $a")), None));
        journal.record(2, copied(13, "")).expect("message");
        assert_eq!(Journal::open(&path).expect("journal").copied_to(70), HashSet::from([11, 12, 13]));
    }

    #[test]
    fn changed_uid_validity_makes_messages_unknown() {
        let directory = tempfile::tempdir().expect("directory");
        let mut journal = Journal::open(&directory.path().join("journal")).expect("journal");
        for (there, here) in [(7, 70), (9, 70), (9, 71)] {
            journal.begin(b"INBOX", there, here).expect("folder");
            assert_eq!(journal.get(1), None, "{there} {here}");
            journal.record(1, copied(11, "")).expect("message");
        }
    }
}
