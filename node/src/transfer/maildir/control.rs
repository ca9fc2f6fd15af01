//! Control files of Dovecot and Courier in a Maildir: keywords, order of messages, subscriptions.
//!
//! All are optional, and lines that cannot be parsed are ignored: the messages are complete without them.

use std::{
    collections::{HashMap, HashSet},
    fs,
    path::Path,
};

/// A file in a folder.
pub(crate) const DOVECOT_KEYWORDS: &str = "dovecot-keywords";
/// A directory in a folder.
pub(crate) const COURIER_KEYWORDS: &str = "courierimapkeywords";
/// A file on the top level.
pub(crate) const DOVECOT_SUBSCRIPTIONS: &str = "subscriptions";
/// A file on the top level.
pub(crate) const COURIER_SUBSCRIPTIONS: &str = "courierimapsubscribed";

/// Dovecot stores keywords as the letters `a` to `z` in file names.
pub(super) const LETTERS: usize = 26;

fn read(folder: &Path, name: &str) -> Option<String> {
    fs::read(folder.join(name)).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// The keywords of a folder's messages.
#[derive(Default)]
pub(crate) struct Keywords {
    /// Dovecot: the keywords of `a`, `b` and so on.
    letters: Vec<Option<String>>,
    /// Courier: by file name without flags.
    files: HashMap<String, Vec<String>>,
}

impl Keywords {
    /// Reads `dovecot-keywords` and `courierimapkeywords`.
    pub(crate) fn of(folder: &Path) -> Self {
        let mut keywords = Self::default();
        keywords.set_dovecot(&read(folder, DOVECOT_KEYWORDS).unwrap_or_default());
        let directory = folder.join(COURIER_KEYWORDS);
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        keywords.set_courier(names.filter_map(|name| read(&directory, &name).map(|text| (name, text))).collect());
        keywords
    }

    /// Takes the content of `dovecot-keywords`.
    pub(crate) fn set_dovecot(&mut self, text: &str) {
        self.letters = dovecot_keywords(text);
    }

    /// Takes the names and contents of all files in `courierimapkeywords`.
    pub(crate) fn set_courier(&mut self, files: Vec<(String, String)>) {
        let (list, mut updates): (Vec<_>, Vec<_>) = files.into_iter().partition(|(name, _)| name == ":list");
        self.files = list.last().map(|(_, text)| courier_keywords(text)).unwrap_or_default();
        // `.NUMBER.FILE` is older than a higher number, and a plain `FILE` is the newest.
        updates.sort_by_key(|(name, _)| update(name).1);
        for (name, text) in updates {
            let keywords = text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect();
            self.files.insert(update(&name).0.to_owned(), keywords);
        }
    }

    /// The keywords of a message, by its file name without flags and its flags.
    pub(super) fn of_message<'k>(&'k self, name: &str, flags: &'k str) -> impl Iterator<Item = &'k str> {
        let lettered = flags
            .bytes()
            .filter(u8::is_ascii_lowercase)
            .filter_map(|letter| self.letters.get(usize::from(letter - b'a')).and_then(Option::as_deref));
        lettered.chain(self.files.get(name).into_iter().flatten().map(String::as_str))
    }

    /// The character of a keyword, which may be new; none if all 26 are in use.
    pub(crate) fn character(&mut self, keyword: &str) -> Option<char> {
        let is_it = |known: &Option<String>| known.as_ref().is_some_and(|known| known.eq_ignore_ascii_case(keyword));
        let position = self.letters.iter().position(is_it).or_else(|| {
            (self.letters.len() < LETTERS).then(|| {
                self.letters.push(Some(keyword.to_owned()));
                self.letters.len() - 1
            })
        })?;
        u8::try_from(position).ok().map(|position| char::from(b'a' + position))
    }

    /// The content of `dovecot-keywords`.
    pub(crate) fn dovecot_text(&self) -> String {
        let named = self.letters.iter().enumerate().filter_map(|(number, name)| Some((number, name.as_ref()?)));
        named.map(|(number, name)| format!("{number} {name}\n")).collect()
    }
}

/// File name and number of an update of Courier's keywords.
fn update(name: &str) -> (&str, u64) {
    let numbered = name.strip_prefix('.').and_then(|rest| rest.split_once('.'));
    let numbered = numbered.and_then(|(number, file)| Some((file, number.parse().ok()?)));
    numbered.unwrap_or((name, u64::MAX))
}

/// Lines of a number and a keyword.
fn dovecot_keywords(text: &str) -> Vec<Option<String>> {
    let mut letters = Vec::new();
    for line in text.lines() {
        let Some((number, name)) = line.split_once(' ') else { continue };
        let Some(number) = number.parse::<usize>().ok().filter(|number| *number < LETTERS) else { continue };
        letters.resize(letters.len().max(number + 1), None);
        letters[number] = Some(name.trim().to_owned()).filter(|name| !name.is_empty());
    }
    letters
}

/// Keywords, an empty line, and lines of a file name, `:` and the numbers of its keywords.
fn courier_keywords(text: &str) -> HashMap<String, Vec<String>> {
    let mut lines = text.lines();
    let keywords: Vec<&str> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    let mut files = HashMap::new();
    for line in lines {
        let Some((file, numbers)) = line.rsplit_once(':') else { continue };
        let named = numbers.split_whitespace().filter_map(|number| keywords.get(number.parse::<usize>().ok()?));
        files.insert(file.to_owned(), named.map(|name| (*name).to_owned()).collect());
    }
    files
}

/// UIDs of a folder's messages by file name without flags, from Dovecot or Courier.
pub(super) fn uids(folder: &Path) -> HashMap<String, u32> {
    let list = read(folder, "dovecot-uidlist").or_else(|| read(folder, "courierimapuiddb"));
    list.map(|text| uid_list(&text)).unwrap_or_default()
}

/// A header, and lines of a UID, optional fields and a file name; in Dovecot's second version with ` :` before the name.
fn uid_list(text: &str) -> HashMap<String, u32> {
    let message = |line: &str| {
        let (uid, rest) = line.split_once(' ')?;
        let name = rest.strip_prefix(':').or_else(|| Some(rest.split_once(" :")?.1)).unwrap_or(rest);
        Some((without_flags(name).0.to_owned(), uid.parse().ok()?))
    };
    text.lines().skip(1).filter_map(message).collect()
}

/// Splits a file name into the name and the flags after `:2,`, or `;2,` and `!2,` on other file systems.
pub(crate) fn without_flags(file: &str) -> (&str, &str) {
    let Some(at) = [":2,", ";2,", "!2,"].iter().find_map(|separator| file.rfind(separator)) else {
        return (file, "");
    };
    // More fields may follow after another comma.
    (&file[..at], file[at + 3..].split(',').next().unwrap_or_default())
}

/// The subscribed folders of a Maildir.
pub(crate) struct Subscriptions(HashSet<Vec<String>>);

impl Subscriptions {
    /// Reads the subscriptions from `subscriptions` (Dovecot) or `courierimapsubscribed`; none if neither exists.
    pub(super) fn of(maildir: &Path) -> Option<Self> {
        let text = read(maildir, DOVECOT_SUBSCRIPTIONS).or_else(|| read(maildir, COURIER_SUBSCRIPTIONS))?;
        Some(Self::parse(&text))
    }

    /// One name in each line, its levels separated by tabs after the line `V 2`, otherwise by `.` or `/`.
    pub(crate) fn parse(text: &str) -> Self {
        let (text, separators) = match text.strip_prefix("V\t2\n") {
            Some(rest) => (rest, &['\t'][..]),
            None => (text, &['.', '/'][..]),
        };
        let levels = |line: &str| line.split(separators).map(str::to_owned).collect();
        Self(text.lines().filter(|line| !line.is_empty()).map(levels).collect())
    }

    /// Whether a folder is subscribed, by the levels of its name as the file system has them.
    pub(crate) fn contains(&self, levels: &[String]) -> bool {
        // Courier's names begin with INBOX.
        let below_inbox = [&["INBOX".to_owned()], levels].concat();
        self.0.contains(levels) || self.0.contains(&below_inbox)
    }

    /// The content of `subscriptions` for these folder names.
    pub(crate) fn dovecot_text<'f>(folders: impl Iterator<Item = &'f str>) -> String {
        let line = |folder: &str| folder.strip_prefix('.').unwrap_or(folder).replace('.', "\t") + "\n";
        format!("V\t2\n\n{}", folders.map(line).collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(name: &str) -> Vec<String> {
        name.split('.').map(str::to_owned).collect()
    }

    #[test]
    fn dovecot_keywords_are_letters_in_flags() {
        let keywords = Keywords { letters: dovecot_keywords("0 $Forwarded\n2 work\nx\n99 y\n"), files: HashMap::new() };
        let found: Vec<_> = keywords.of_message("1.a", "FSacz").collect();
        assert_eq!(found, ["$Forwarded", "work"]);
    }

    #[test]
    fn courier_keywords_are_listed_by_file_and_updated_by_newer_files() {
        let folder = tempfile::tempdir().expect("folder");
        let directory = folder.path().join("courierimapkeywords");
        fs::create_dir(&directory).expect("directory");
        fs::write(directory.join(":list"), "Work\n$Label1\n\n1.a:0 1\n2.b:1\n3.c:0\n").expect("list");
        fs::write(directory.join(".2.2.b"), "new\n").expect("update");
        fs::write(directory.join(".1.2.b"), "old\n").expect("update");
        fs::write(directory.join("3.c"), "").expect("update");
        let keywords = Keywords::of(folder.path());
        let of = |name| keywords.of_message(name, "S").map(str::to_owned).collect::<Vec<_>>();
        assert_eq!((of("1.a"), of("2.b"), of("3.c")), (levels("Work.$Label1"), levels("new"), Vec::new()));
    }

    #[test]
    fn uids_are_read_from_all_versions_of_the_list() {
        for text in [
            "3 V1797921807 N9 Gffe0\n7 :1.a,S=15\n8 W18 P2 :2.b:2,S\n",
            "1 1797921807 9\n7 1.a,S=15\n8 2.b:2,S\n",
            "1 9 9\nnonsense\n7 1.a,S=15\n8 2.b\n",
        ] {
            let found = uid_list(text);
            assert_eq!((found.get("1.a,S=15"), found.get("2.b")), (Some(&7), Some(&8)), "{text}");
        }
    }

    #[test]
    fn subscriptions_are_read_as_dovecot_and_courier_write_them() {
        for text in
            ["V\t2\n\nWork\tOld\nEntw&APw-rfe\n", "Work.Old\nEntw&APw-rfe\n", "INBOX.Work.Old\nINBOX.Entw&APw-rfe\n"]
        {
            let found = Subscriptions::parse(text);
            assert!(found.contains(&levels("Work.Old")) && found.contains(&levels("Entw&APw-rfe")), "{text}");
            assert!(!found.contains(&levels("Work")), "{text}");
        }
        let written = Subscriptions::dovecot_text(["INBOX", ".Work.Old", "..5a"].into_iter());
        assert_eq!(written, "V\t2\n\nINBOX\nWork\tOld\n\t5a\n");
        assert!(Subscriptions::parse(&written).contains(&levels(".5a")));
    }
}
