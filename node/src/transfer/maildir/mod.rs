//! Reads the folders and messages of a Maildir as Dovecot, Courier, other programs and `securanet export` write it.
//!
//! Folders are named `.Work.Old` (Maildir++) or `Work/Old` (Dovecot's layout `fs`, mbsync, offlineimap).

mod control;
mod extras;

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

pub(crate) use self::{
    control::{
        COURIER_KEYWORDS, COURIER_SUBSCRIPTIONS, DOVECOT_KEYWORDS, DOVECOT_SUBSCRIPTIONS, Keywords, Subscriptions,
        without_flags,
    },
    extras::{Extra, Extras, FILE as EXTRAS},
};
use super::folder_names::{Names, earlier_levels};

/// Levels of nested folders that are searched.
const DEPTH_MAX: usize = 16;
/// Directories of a Maildir that are no folders.
pub(super) const NO_FOLDERS: [&str; 5] = ["cur", "new", "tmp", COURIER_KEYWORDS, "courierimaphieracl"];

/// A folder of a Maildir.
pub(crate) struct Folder {
    /// Its directory.
    pub(crate) path: PathBuf,
    /// The mailbox's name; other systems allow names that are not allowed here.
    pub(crate) mailbox: String,
    /// The levels of the name that an import of an earlier release gave to the mailbox, if it is another one.
    pub(crate) earlier: Option<Vec<String>>,
    /// Whether the mailbox is subscribed.
    pub(crate) subscribed: bool,
}

/// One message.
pub(crate) struct Source {
    /// Its file name without flags.
    pub(crate) name: String,
    /// Flags and keywords as IMAP writes them.
    pub(crate) flags: Vec<String>,
    /// Time of receipt in milliseconds since 1970, if known.
    pub(crate) received_unix_millis: Option<u64>,
    /// The location of its content.
    pub(crate) path: PathBuf,
}

/// Lists the folders of a Maildir; the messages of its top level belong to `mailbox`.
///
/// # Errors
/// I/O errors, and if the directory is no Maildir.
pub(crate) fn folders(maildir: &Path, mailbox: &str) -> io::Result<Vec<Folder>> {
    let names = Names::of(maildir)?;
    let subscriptions = Subscriptions::of(maildir);
    let mut found = Vec::new();
    let wrong = |problem| Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
    if is_maildir(maildir) {
        found.push(Folder { path: maildir.to_owned(), mailbox: mailbox.to_owned(), earlier: None, subscribed: true });
    } else if is_maildir(&maildir.join("Maildir")) {
        return wrong(format!("{0}: not a Maildir; did you mean {0}/Maildir?", maildir.display()));
    }
    let mut directories = Vec::new();
    find(maildir, &[], &mut directories)?;
    for (path, levels, dotted) in directories {
        if !dotted && names.is_export() {
            continue;
        }
        let subscribed = subscriptions.as_ref().is_none_or(|subscriptions| subscriptions.contains(&levels));
        let Some(mailbox) = names.mailbox(&levels) else { continue };
        let earlier = (dotted && !names.is_export()).then(|| earlier_levels(&levels)).flatten();
        found.push(Folder { path, mailbox, earlier, subscribed });
    }
    if found.is_empty() {
        return wrong(format!("{}: neither an mbox file nor a Maildir (it has no folder cur)", maildir.display()));
    }
    Ok(found)
}

fn is_maildir(directory: &Path) -> bool {
    directory.join("cur").is_dir()
}

/// Finds folders with the levels of their names, and whether the name begins with a dot.
fn find(directory: &Path, above: &[String], found: &mut Vec<(PathBuf, Vec<String>, bool)>) -> io::Result<()> {
    let mut entries: Vec<_> = fs::read_dir(directory)?.collect::<Result<_, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let name = unicode(entry.file_name().as_encoded_bytes());
        if NO_FOLDERS.contains(&name.as_str()) || !path.is_dir() {
            continue;
        }
        let dotted = name.strip_prefix('.').filter(|_| above.is_empty());
        let levels = match dotted {
            Some(name) => name.split('.').map(str::to_owned).collect(),
            None if name.starts_with('.') => continue,
            None => [above, std::slice::from_ref(&name)].concat(),
        };
        if is_maildir(&path) {
            found.push((path.clone(), levels.clone(), dotted.is_some()));
        }
        // Without a folder cur on the top level, other directories than Maildirs are not searched: it may be any directory.
        let is_mail = is_maildir(&path) || is_maildir(directory) || !above.is_empty();
        if dotted.is_none() && is_mail && levels.len() < DEPTH_MAX && !entry.file_type()?.is_symlink() {
            find(&path, &levels, found)?;
        }
    }
    Ok(())
}

/// A file name as text; one that is not UTF-8 is taken as ISO 8859-1.
pub(super) fn unicode(name: &[u8]) -> String {
    str::from_utf8(name).map_or_else(|_| name.iter().copied().map(char::from).collect(), str::to_owned)
}

impl Folder {
    /// Lists the messages in the order of their UIDs in the source, or of their names.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn messages(&self) -> io::Result<Vec<Source>> {
        let keywords = Keywords::of(&self.path);
        let uids = control::uids(&self.path);
        let extras = Extras::of(&self.path);
        let mut found = Vec::new();
        for part in ["cur", "new"] {
            let Ok(entries) = fs::read_dir(self.path.join(part)) else { continue };
            for entry in entries {
                let entry = entry?;
                if entry.file_name().as_encoded_bytes().starts_with(b".") || entry.path().is_dir() {
                    continue;
                }
                found.extend(message(&entry, &keywords)?);
            }
        }
        for message in &mut found {
            let Some(extra) = extras.get(&message.name) else { continue };
            message.flags.extend(extra.keywords.iter().cloned());
            message.received_unix_millis = extra.received_unix_millis.or(message.received_unix_millis);
        }
        found.sort_by_cached_key(|message| {
            (uids.get(&message.name).copied().unwrap_or(u32::MAX), natural(&message.name), message.name.clone())
        });
        Ok(found)
    }
}

fn message(entry: &fs::DirEntry, keywords: &Keywords) -> io::Result<Option<Source>> {
    let file = unicode(entry.file_name().as_encoded_bytes());
    let received = match fs::metadata(entry.path()) {
        Ok(metadata) => metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default(),
        // A mail server has moved or deleted it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    Ok(Some(Source {
        name: without_flags(&file).0.to_owned(),
        flags: imap_flags(&file, keywords),
        received_unix_millis: u64::try_from(received.as_millis()).ok(),
        path: entry.path(),
    }))
}

/// Flags and keywords of the message with this file name, as IMAP writes them.
pub(super) fn imap_flags(file: &str, keywords: &Keywords) -> Vec<String> {
    let (name, letters) = without_flags(file);
    let system = letters.chars().filter_map(imap_flag).map(str::to_owned);
    system.chain(keywords.of_message(name, letters).map(str::to_owned)).collect()
}

/// A sort key that compares numbers by value, so that `5.10.securanet` is after `5.9.securanet`.
fn natural(name: &str) -> Vec<(u128, String)> {
    let mut parts = Vec::new();
    let mut rest = name;
    while !rest.is_empty() {
        let text = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let digits = rest[text..].find(|c: char| !c.is_ascii_digit()).map_or(rest.len(), |end| text + end);
        // Text first, then the number after it.
        parts.push((0, rest[..text].to_owned()));
        parts.push((rest[text..digits].parse().unwrap_or(u128::MAX), String::new()));
        rest = &rest[digits..];
    }
    parts
}

/// Flags in Maildir file names and in IMAP.
const FLAGS: [(char, &str); 6] = [
    ('D', "\\Draft"),
    ('F', "\\Flagged"),
    ('P', "$Forwarded"),
    ('R', "\\Answered"),
    ('S', "\\Seen"),
    ('T', "\\Deleted"),
];

fn imap_flag(char: char) -> Option<&'static str> {
    FLAGS.iter().find(|(maildir, _)| *maildir == char).map(|(_, name)| *name)
}

/// The flags of a Maildir file name for IMAP flags, in alphabetical order as Maildir requires, and the keywords that have no
/// character. New keywords get one in `keywords`.
pub(crate) fn maildir_flags<'a>(
    flags: impl Iterator<Item = &'a str>,
    keywords: &mut Keywords,
) -> (String, Vec<&'a str>) {
    let mut letters = Vec::new();
    let mut rest = Vec::new();
    for flag in flags {
        let known = FLAGS.iter().find(|(_, name)| name.eq_ignore_ascii_case(flag)).map(|(letter, _)| *letter);
        match known.or_else(|| keywords.character(flag)) {
            Some(letter) => letters.push(letter),
            None => rest.push(flag),
        }
    }
    letters.sort_unstable();
    (letters.into_iter().collect(), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn maildir(files: &[&str]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("directory");
        for file in files {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("directory");
            fs::write(path, "x").expect("message");
        }
        root
    }

    fn mailboxes(root: &Path) -> Vec<String> {
        let mut found: Vec<_> =
            folders(root, "INBOX").expect("folders").into_iter().map(|folder| folder.mailbox).collect();
        found.sort();
        found
    }

    #[test]
    fn messages_have_flags_keywords_and_the_order_of_the_source() {
        let root = maildir(&["cur/9.a:2,FSa", "cur/10.b:2,RP,x", "new/11.c", "cur/.hidden", ".Work.Old/cur/3.c;2,T"]);
        fs::write(root.path().join("dovecot-keywords"), "0 work\n").expect("keywords");
        let found = folders(root.path(), "INBOX").expect("folders");
        let list = |folder: &Folder| {
            let messages = folder.messages().expect("messages").into_iter();
            messages.map(|message| (message.name, message.flags.join(" "))).collect::<Vec<_>>()
        };
        let expected = [("9.a", "\\Flagged \\Seen work"), ("10.b", "\\Answered $Forwarded"), ("11.c", "")];
        assert_eq!(list(&found[0]), expected.map(|(name, flags)| (name.to_owned(), flags.to_owned())));
        assert_eq!((found[1].mailbox.as_str(), list(&found[1]).len()), ("Work/Old", 1));
        fs::write(root.path().join("dovecot-uidlist"), "3 V1 N9 Gab\n1 :11.c\n2 :9.a\n").expect("order");
        let order: Vec<_> = list(&found[0]).into_iter().map(|(name, _)| name).collect();
        assert_eq!(order, ["11.c", "9.a", "10.b"]);
    }

    #[test]
    fn folders_of_all_layouts_are_found() {
        let dotted = maildir(&["cur/1", ".Entw&APw-rfe/cur/1", ".R&D/cur/1", ".Empty/cur/.x", ".noise/x", "text/x"]);
        assert_eq!(mailboxes(dotted.path()), ["Empty", "Entwürfe", "INBOX", "R&D"]);
        let nested = maildir(&["cur/1", "Work/cur/1", "Work/a.b/Old/cur/1"]);
        assert_eq!(mailboxes(nested.path()), ["INBOX", "Work", "Work/a.b/Old"]);
        let without_top = maildir(&["INBOX/cur/1", "Sent/cur/1", "Sent/2024/cur/1", "other/deep/er/cur/1"]);
        assert_eq!(mailboxes(without_top.path()), ["INBOX", "Sent", "Sent/2024"]);
        for wrong in ["Maildir/cur/1", "text/x"] {
            assert!(folders(maildir(&[wrong]).path(), "INBOX").is_err(), "{wrong}");
        }
    }

    #[test]
    fn keywords_get_letters_until_all_are_in_use() {
        let mut keywords = Keywords::default();
        let many: Vec<String> = (0..30).map(|number| format!("k{number}")).collect();
        let flags = ["\\Seen", "$forwarded"].into_iter().chain(many.iter().map(String::as_str));
        let (letters, rest) = maildir_flags(flags, &mut keywords);
        assert_eq!((letters.as_str(), rest.len()), ("PSabcdefghijklmnopqrstuvwxyz", 4));
        assert_eq!(maildir_flags(["K1"].into_iter(), &mut keywords).0, "b");
    }
}
