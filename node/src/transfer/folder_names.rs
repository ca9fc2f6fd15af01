//! Folder names of mailboxes in an exported Maildir, from which an import restores the mailboxes' names.
//!
//! The layout is Maildir++ as in Dovecot: a `.` before the first level of a name and between two levels, each level in modified
//! UTF-7 (RFC 3501 5.1.3), a `.` in a level as `&AC4-`. The file system may not support such a name: it may be too long, or
//! differ from another one only by letter case. Then the folder's name is a hash, and [`FILE`] contains the mailbox's name.
//! Every export has that file. Without it, the Maildir is of another program, or was exported by an earlier release, which did
//! not encode names. Other programs allow names that are not allowed here: [`Allowed`] replaces them.

use std::{
    collections::{BTreeMap, HashSet},
    fs, io,
    path::{Path, PathBuf},
};

use securanet_gateway::model::MailboxName;
use securanet_imap::grammar::utf7;
use serde::{Deserialize, Serialize};

use crate::replace::{Readers, replace};

/// The file with the mailboxes' names for folders that are named by a hash.
pub(crate) const FILE: &str = "securanet-folders.json";
/// A `.` in a level of a name.
const DOT: &str = "&AC4-";
/// Prefix of folders that are named by a hash. No other folder has it, because a name has no empty level.
const HASHED: &str = "..";
/// The folders of a Maildir.
pub(super) const PARTS: [&str; 3] = ["cur", "new", "tmp"];

/// The longest file name on common file systems.
const NAME_BYTES_MAX: usize = 255;

/// The content of [`FILE`].
#[derive(Default, Serialize, Deserialize)]
struct Listed {
    /// Mailboxes by folder.
    folders: BTreeMap<String, String>,
}

impl Listed {
    /// Reads the file; none if it does not exist.
    fn read(maildir: &Path) -> io::Result<Option<Self>> {
        match fs::read(maildir.join(FILE)) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn text(&self) -> io::Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }
}

fn encode(mailbox: &str) -> String {
    let level = |level: &str| level.split('.').map(utf7::encode).collect::<Vec<_>>().join(DOT);
    mailbox.split('/').map(|name| format!(".{}", level(name))).collect()
}

fn decode(folder: &str) -> Option<String> {
    let level =
        |level: &str| utf7::decode(level.as_bytes()).ok().filter(|name| !name.is_empty() && !name.contains('/'));
    let levels: Option<Vec<String>> = folder.strip_prefix('.')?.split('.').map(level).collect();
    Some(levels?.join("/"))
}

fn hashed(mailbox: &str) -> String {
    format!("{HASHED}{}", &blake3::hash(mailbox.as_bytes()).to_hex()[..32])
}

/// Whether only [`FILE`] has the name of this folder's mailbox.
pub(super) fn is_hashed(folder: &str) -> bool {
    folder
        .strip_prefix(HASHED)
        .is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// The folder name in earlier releases, in which `a.b` and `a/b` had the same folder.
fn earlier(mailbox: &str) -> String {
    format!(".{}", mailbox.replace('/', "."))
}

/// The mailbox names of an imported Maildir.
#[derive(Default)]
pub(crate) struct Names(Option<Listed>);

impl Names {
    /// Reads the names of this Maildir.
    ///
    /// # Errors
    /// If [`FILE`] exists and cannot be read.
    pub(crate) fn of(maildir: &Path) -> io::Result<Self> {
        Listed::read(maildir).map(Self)
    }

    /// Reads the content of [`FILE`].
    pub(super) fn parse(text: &[u8]) -> io::Result<Self> {
        Ok(Self(Some(serde_json::from_slice(text)?)))
    }

    /// Whether the Maildir is an export with [`FILE`], in which empty folders are mailboxes too.
    pub(crate) const fn is_export(&self) -> bool {
        self.0.is_some()
    }

    /// The mailbox of a folder, by the levels of its name as the file system has them. It may not be allowed here.
    pub(crate) fn mailbox(&self, levels: &[String]) -> Option<String> {
        let folder = format!(".{}", levels.join("."));
        let own = self.0.as_ref().and_then(|listed| listed.folders.get(&folder).cloned().or_else(|| decode(&folder)));
        // Of another program, of an earlier release, or a folder that existed before the export.
        let levels: Vec<_> = levels.iter().filter(|level| !level.is_empty()).map(|level| decode_level(level)).collect();
        own.or_else(|| (!levels.is_empty()).then(|| levels.join("/")))
    }
}

/// Decodes modified UTF-7 if it is valid; other programs write names as they are.
fn decode_level(level: &str) -> String {
    let decoded = utf7::decode(level.as_bytes()).ok().filter(|name| !name.is_empty());
    decoded.unwrap_or_else(|| level.to_owned()).replace('/', "_")
}

/// The levels of the name that earlier releases gave to an imported folder: they did not decode it. None if there is no
/// difference.
pub(crate) fn earlier_levels(levels: &[String]) -> Option<Vec<String>> {
    levels.iter().any(|level| decode_level(level) != *level).then(|| levels.to_vec())
}

/// Replaces names that are not allowed here, each by a name of its own.
#[derive(Default)]
pub(crate) struct Allowed {
    /// Replaced names by their replacements.
    replaced: BTreeMap<String, String>,
}

impl Allowed {
    /// The name to use for a mailbox: the given one if it is allowed.
    pub(crate) fn name(&mut self, name: &str) -> String {
        if let Ok(name) = MailboxName::parse(name) {
            return name.to_string();
        }
        let wrong = |c: char| MailboxName::parse(c.encode_utf8(&mut [0; 4])).is_err() && c != '/';
        let levels = name.split('/').filter(|level| !level.is_empty());
        let mut allowed = levels.collect::<Vec<_>>().join("/").replace(wrong, "_");
        let taken = |allowed: &str| self.replaced.get(allowed).is_some_and(|other| other != name);
        if allowed.is_empty() || allowed.len() > MailboxName::BYTES_MAX || taken(&allowed) {
            // Room for the hash, within a character limit that holds for any letters.
            let begin: String = allowed.chars().take(MailboxName::BYTES_MAX / 4 - 16).collect();
            allowed = format!("{}~{}", begin.trim_end_matches('/'), &blake3::hash(name.as_bytes()).to_hex()[..8]);
        }
        self.replaced.insert(allowed.clone(), name.to_owned());
        allowed
    }

    /// A line for each replaced name.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        self.replaced
            .iter()
            .map(|(allowed, name)| format!("mailbox name {name:?} is not allowed here: imported as {allowed:?}"))
    }
}

/// The folders of an archive, which may be unpacked on any file system.
#[derive(Default)]
pub(super) struct Portable {
    listed: Listed,
    /// In small letters.
    used: HashSet<String>,
}

impl Portable {
    /// Chooses the folder of a mailbox; none for INBOX, which is the Maildir itself.
    pub(super) fn folder(&mut self, mailbox: &str) -> Option<String> {
        if mailbox == "INBOX" {
            return None;
        }
        let own = encode(mailbox);
        if own.len() <= NAME_BYTES_MAX && self.used.insert(own.to_lowercase()) {
            return Some(own);
        }
        self.listed.folders.insert(hashed(mailbox), mailbox.to_owned());
        Some(hashed(mailbox))
    }

    /// The content of [`FILE`].
    pub(super) fn text(&self) -> io::Result<String> {
        self.listed.text()
    }
}

/// The folders of the Maildir that an export writes.
pub(crate) struct Folders {
    maildir: PathBuf,
    listed: Listed,
    /// All names in the Maildir, with exact letter case.
    existing: HashSet<String>,
    /// The folders of mailboxes in this export.
    used: HashSet<String>,
}

impl Folders {
    /// Creates the Maildir, or continues with an existing one.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn open(maildir: &Path) -> io::Result<Self> {
        fs::create_dir_all(maildir)?;
        let names = fs::read_dir(maildir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let existing = names.collect::<io::Result<_>>()?;
        let listed = Listed::read(maildir)?.unwrap_or_default();
        Ok(Self { maildir: maildir.to_owned(), listed, existing, used: HashSet::new() })
    }

    /// Creates the folder of a mailbox, and moves messages there that an earlier release exported.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn make(&mut self, mailbox: &str, uid_validity: u64) -> io::Result<PathBuf> {
        if mailbox == "INBOX" {
            make_parts(&self.maildir)?;
            return Ok(self.maildir.clone());
        }
        let name = self.choose(mailbox);
        let folder = self.maildir.join(&name);
        make_parts(&folder)?;
        self.existing.insert(name.clone());
        self.used.insert(name);
        self.move_earlier(mailbox, uid_validity, &folder)?;
        Ok(folder)
    }

    /// Writes [`FILE`]. Must be called before messages are written, so that an interrupted export can be continued.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn save(&self) -> io::Result<()> {
        replace(&self.maildir.join(FILE), &self.listed.text()?, Readers::Everybody)
    }

    fn choose(&mut self, mailbox: &str) -> String {
        let own = encode(mailbox);
        let hashed = hashed(mailbox);
        if self.listed.folders.contains_key(&hashed) || !self.is_supported(&own) {
            self.listed.folders.insert(hashed.clone(), mailbox.to_owned());
            return hashed;
        }
        own
    }

    /// Whether the file system supports this name and distinguishes it from all existing ones.
    fn is_supported(&self, name: &str) -> bool {
        match fs::symlink_metadata(self.maildir.join(name)) {
            Ok(_) => self.existing.contains(name),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Moves messages that an earlier release exported for this mailbox out of a folder that mailboxes may have shared. The
    /// files are recognised by their UIDVALIDITY, which is unique among an account's mailboxes.
    fn move_earlier(&self, mailbox: &str, uid_validity: u64, folder: &Path) -> io::Result<()> {
        let name = earlier(mailbox);
        let shared = self.maildir.join(&name);
        // For a mailbox named `.`, earlier releases used the parent folder of the Maildir.
        if name == ".." || shared == folder || !self.existing.contains(&name) || !shared.join("cur").is_dir() {
            return Ok(());
        }
        let own = format!("{uid_validity}.");
        for entry in fs::read_dir(shared.join("cur"))? {
            let file = entry?.file_name();
            let file = file.to_string_lossy();
            if file.starts_with(&own) && file.contains(".securanet") {
                fs::rename(shared.join("cur").join(&*file), folder.join("cur").join(&*file))?;
            }
        }
        if !self.used.contains(&name) {
            // This fails, as intended, if the folder is not empty.
            PARTS.iter().rev().map(|part| shared.join(part)).chain([shared.clone()]).try_for_each(fs::remove_dir).ok();
        }
        Ok(())
    }
}

fn make_parts(folder: &Path) -> io::Result<()> {
    PARTS.iter().try_for_each(|part| fs::create_dir_all(folder.join(part)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mailboxes in a Maildir except its INBOX, sorted.
    fn mailboxes(maildir: &Path) -> Vec<String> {
        let names = Names::of(maildir).expect("read");
        let folders = fs::read_dir(maildir).expect("folder").map(|entry| entry.expect("entry").file_name());
        let levels = |folder: std::ffi::OsString| {
            let levels = folder.to_string_lossy().strip_prefix('.')?.split('.').map(str::to_owned).collect::<Vec<_>>();
            names.mailbox(&levels)
        };
        let mut found: Vec<_> = folders.filter_map(levels).collect();
        found.sort();
        found
    }

    #[test]
    fn folder_name_is_the_mailbox_name_as_dovecot_encodes_it() {
        for (mailbox, folder) in [
            ("Work/Old", ".Work.Old"),
            (".", ".&AC4-"),
            ("a.b", ".a&AC4-b"),
            ("Entwürfe/R&D", ".Entw&APw-rfe.R&-D"),
            ("&AC4-", ".&-AC4-"),
            ("INBOX/cur", ".INBOX.cur"),
            ("a\u{1}b", ".a&AAE-b"),
        ] {
            assert_eq!(encode(mailbox), folder);
            assert_eq!(decode(folder).as_deref(), Some(mailbox));
        }
        for folder in ["cur", "..a", ".a..b", ".R&D", ".Entwürfe", ".a&AC8-b"] {
            assert_eq!(decode(folder), None, "{folder}");
        }
    }

    #[test]
    fn folder_names_of_other_programs_are_decoded_where_they_are_encoded() {
        let names = Names(None);
        for (folder, mailbox) in [
            ("Entw&APw-rfe.R&-D", "Entwürfe/R&D"),
            ("R&D.Entwürfe", "R&D/Entwürfe"),
            ("a&AC8-b", "a_b"),
            ("a..b", "a/b"),
        ] {
            let levels: Vec<String> = folder.split('.').map(str::to_owned).collect();
            assert_eq!(names.mailbox(&levels).as_deref(), Some(mailbox));
        }
        let levels = |name: &str| vec![name.to_owned()];
        assert_eq!(earlier_levels(&levels("Entw&APw-rfe")), Some(levels("Entw&APw-rfe")));
        assert_eq!(earlier_levels(&levels("R&D")), None);
    }

    #[test]
    fn name_that_is_not_allowed_is_replaced_by_one_of_its_own() {
        let mut allowed = Allowed::default();
        let long = "ä".repeat(400);
        let given = ["Work", "inbox", "50% off*", "50_ off%", "a//b/", "/", "tab\there", &long, "\u{2028}"];
        let names: Vec<String> = given.iter().map(|name| allowed.name(name)).collect();
        assert_eq!(names[..3], ["Work", "INBOX", "50_ off_"]);
        assert!(names[3].starts_with("50_ off_~"), "{}", names[3]);
        assert_eq!(names[4], "a/b");
        assert!(names.iter().all(|name| MailboxName::parse(name).is_ok()), "{names:?}");
        assert_eq!(names.iter().collect::<HashSet<_>>().len(), names.len());
        assert_eq!(allowed.name("50_ off%"), names[3], "the same name again");
        assert_eq!(allowed.notes().count(), given.len() - 2);
    }

    #[test]
    fn names_of_any_form_survive_a_round_trip() {
        let parent = tempfile::tempdir().expect("folder");
        let maildir = parent.path().join("export");
        let long = "x".repeat(300);
        let longest = format!("{}/{}", "y".repeat(255), "y".repeat(256));
        let wide = "ä1".repeat(170);
        let mut names = vec![".", "..", "a.b", "a/b", "a/.b", "a./b", "Work", "work", "caf\u{e9}", "cafe\u{301}"];
        names.extend(["cur", "new", "tmp", "INBOX/cur", " a ", "a ", "&", "&AOQ-", "\\", "~", FILE, "日本語/台北.txt"]);
        names.extend([long.as_str(), &longest, &wide]);
        let mut folders = Folders::open(&maildir).expect("made");
        let made: HashSet<_> = names.iter().map(|name| folders.make(name, 1).expect(name)).collect();
        folders.save().expect("saved");
        assert_eq!(made.len(), names.len(), "each mailbox has its own folder");
        assert!(made.iter().all(|folder| folder.parent() == Some(maildir.as_path())), "{made:?}");
        assert_eq!(fs::read_dir(parent.path()).expect("folder").count(), 1, "nothing is written beside the export");
        names.sort_unstable();
        assert_eq!(mailboxes(&maildir), names);
        let mut again = Folders::open(&maildir).expect("there");
        assert!(
            names.iter().all(|name| made.contains(&again.make(name, 1).expect(name))),
            "a repeated export uses the same folders"
        );
    }

    #[test]
    fn name_that_the_file_system_cannot_distinguish_gets_a_hashed_folder() {
        let maildir = tempfile::tempdir().expect("folder");
        let mut folders = Folders::open(maildir.path()).expect("made");
        folders.make("Work", 1).expect("made");
        // On a case-insensitive file system, this name refers to the folder that was just created.
        std::os::unix::fs::symlink(".Work", maildir.path().join(".work")).expect("link");
        let folder = folders.make("work", 2).expect("made");
        folders.save().expect("saved");
        let folder = folder.file_name().expect("a name").to_string_lossy();
        assert!(folder.starts_with(HASHED), "{folder}");
        assert_eq!(mailboxes(maildir.path()), ["Work", "work", "work"], "the link is a folder too");
    }

    #[test]
    fn messages_that_an_earlier_release_exported_are_found_again() {
        let maildir = tempfile::tempdir().expect("folder");
        let write = |folder: &str, files: &[&str]| {
            make_parts(&maildir.path().join(folder)).expect("made");
            files
                .iter()
                .for_each(|file| fs::write(maildir.path().join(folder).join("cur").join(file), "x").expect("file"));
        };
        write(".a.b", &["5.1.securanet:2,S", "6.1.securanet:2,", "foreign:2,"]);
        write(".Entwürfe", &["7.1.securanet:2,"]);
        assert_eq!(mailboxes(maildir.path()), ["Entwürfe", "a/b"], "as an earlier release named them");
        let mut folders = Folders::open(maildir.path()).expect("there");
        let mut files = |mailbox: &str, uid_validity| {
            let folder = folders.make(mailbox, uid_validity).expect("made").join("cur");
            let names = fs::read_dir(folder).expect("folder").map(|entry| entry.expect("entry").file_name());
            let mut names: Vec<_> = names.map(|name| name.to_string_lossy().into_owned()).collect();
            names.sort();
            names
        };
        assert_eq!(files("a.b", 5), ["5.1.securanet:2,S"]);
        assert_eq!(files("a/b", 6), ["6.1.securanet:2,", "foreign:2,"]);
        assert_eq!(files("Entwürfe", 7), ["7.1.securanet:2,"]);
        folders.save().expect("saved");
        assert_eq!(mailboxes(maildir.path()), ["Entwürfe", "a.b", "a/b"]);
    }
}
