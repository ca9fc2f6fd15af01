//! Which folders of an IMAP server are copied, and to which mailboxes.
//!
//! Servers differ in their hierarchy separators, put all folders below a prefix such as `INBOX.` (RFC 2342), and show folders
//! of other users. Their special-use folders (RFC 6154) become those of the account here; without the extension, they are
//! recognised by the names that mail programs give them.

use std::collections::HashSet;

use securanet_gateway::model::SpecialUse;
use securanet_imap::grammar::utf7;

use super::value::{Value, Values};
use crate::transfer::folder_names::Allowed;

/// Names of special-use folders without the extension, in the languages of Outlook, Apple Mail and Thunderbird.
const KNOWN: [(SpecialUse, &[&str]); 5] = [
    (SpecialUse::Archive, &["archive", "archives", "archiv", "archivo", "archivio", "archief"]),
    (
        SpecialUse::Drafts,
        &["drafts", "draft", "entwürfe", "brouillons", "borradores", "bozze", "concepten", "utkast", "черновики"],
    ),
    (
        SpecialUse::Junk,
        &[
            "junk",
            "spam",
            "junk e-mail",
            "junk email",
            "junk mail",
            "bulk mail",
            "bulk",
            "junk-e-mail",
            "spamverdacht",
            "courrier indésirable",
            "correo no deseado",
            "posta indesiderata",
            "ongewenste e-mail",
            "спам",
        ],
    ),
    (
        SpecialUse::Sent,
        &[
            "sent",
            "sent items",
            "sent messages",
            "sent mail",
            "sent-mail",
            "gesendet",
            "gesendete elemente",
            "gesendete objekte",
            "éléments envoyés",
            "messages envoyés",
            "envoyés",
            "elementos enviados",
            "enviados",
            "posta inviata",
            "inviata",
            "verzonden items",
            "verzonden",
            "skickat",
            "отправленные",
        ],
    ),
    (
        SpecialUse::Trash,
        &[
            "trash",
            "deleted items",
            "deleted messages",
            "deleted",
            "papierkorb",
            "gelöschte elemente",
            "gelöschte objekte",
            "corbeille",
            "éléments supprimés",
            "papelera",
            "elementos eliminados",
            "cestino",
            "posta eliminata",
            "verwijderde items",
            "prullenbak",
            "papperskorgen",
            "удаленные",
        ],
    ),
];

/// A folder in a LIST, LSUB or XLIST response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Listed {
    /// The name as the server writes it.
    pub(super) raw: Vec<u8>,
    name: String,
    separator: Option<char>,
    /// In small letters.
    attributes: Vec<String>,
}

impl Listed {
    /// Parses a response; none if it is another one.
    pub(super) fn parse(response: &[u8], utf8: bool) -> Option<Self> {
        let mut values = Values::of(response);
        let kind = values.next()?.text()?.to_uppercase();
        if !["LIST", "LSUB", "XLIST"].contains(&kind.as_str()) {
            return None;
        }
        let attributes = values.next()?.items().iter().filter_map(|item| Some(item.text()?.to_lowercase())).collect();
        let separator = values.next()?.text().and_then(|text| text.chars().next());
        let begin = values.rest();
        let raw = match values.next()? {
            // Some servers do not quote names with blanks.
            Value::Atom(_) => begin.to_vec(),
            other => other.bytes()?.to_vec(),
        };
        let decoded = if utf8 { None } else { utf7::decode(&raw).ok() };
        let name = decoded.unwrap_or_else(|| String::from_utf8_lossy(&raw).into_owned());
        Some(Self { raw, name, separator, attributes })
    }

    fn has(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|own| own == attribute)
    }

    fn is_inbox(&self) -> bool {
        self.name.eq_ignore_ascii_case("INBOX")
    }

    fn special_use(&self) -> Option<SpecialUse> {
        // XLIST, the extension before RFC 6154, has \Spam.
        let own = |special: &SpecialUse| self.has(&special.attribute().to_lowercase());
        SpecialUse::ALL.into_iter().find(own).or_else(|| self.has("\\spam").then_some(SpecialUse::Junk))
    }
}

/// Prefixes of folder names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Namespaces {
    /// Of the user's own folders.
    personal: Vec<String>,
    /// Of folders of other users and shared ones.
    foreign: Vec<String>,
}

impl Namespaces {
    /// Parses a NAMESPACE response; none if it is another one.
    pub(super) fn parse(response: &[u8], utf8: bool) -> Option<Self> {
        let mut values = Values::of(response);
        if !values.next()?.bytes()?.eq_ignore_ascii_case(b"NAMESPACE") {
            return None;
        }
        let prefix = |namespace: &Value<'_>| {
            let raw = namespace.items().first()?.bytes()?.to_vec();
            let decoded = if utf8 { None } else { utf7::decode(&raw).ok() };
            Some(decoded.unwrap_or_else(|| String::from_utf8_lossy(&raw).into_owned()))
        };
        let mut kinds = values.map(|kind| kind.items().iter().filter_map(prefix).collect::<Vec<_>>());
        let personal = kinds.next().unwrap_or_default();
        Some(Self { personal, foreign: kinds.flatten().collect() })
    }

    /// The prefix of a folder of the user's own; none if the folder is not.
    fn personal_prefix(&self, name: &str) -> Option<&str> {
        let longest = |prefixes: &[String]| {
            prefixes
                .iter()
                .filter(|prefix| name.starts_with(prefix.as_str()))
                .max_by_key(|prefix| prefix.len())
                .cloned()
        };
        let own =
            self.personal.iter().filter(|prefix| name.starts_with(prefix.as_str())).max_by_key(|prefix| prefix.len());
        match (own, longest(&self.foreign)) {
            (own, Some(foreign)) if own.is_none_or(|own| own.len() < foreign.len()) => None,
            (own, _) => Some(own.map_or("", String::as_str)),
        }
    }
}

/// What is copied from a folder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    /// All messages.
    All,
    /// Those that are in no other folder: Gmail's "All Mail".
    Rest,
}

/// A folder to copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Planned {
    /// The name as the server writes it.
    pub(super) raw: Vec<u8>,
    /// The name for people.
    pub(super) name: String,
    /// The mailbox here.
    pub(super) mailbox: String,
    pub(super) subscribed: bool,
    pub(super) content: Content,
}

/// What a server says about its folders.
#[derive(Default)]
pub(super) struct Hierarchy {
    pub(super) listed: Vec<Listed>,
    pub(super) subscribed: Vec<Listed>,
    pub(super) namespaces: Namespaces,
    /// Whether the server tells which messages of "All Mail" are in other folders.
    pub(super) is_gmail: bool,
}

/// Chooses the folders to copy and their mailboxes, the INBOX first. `own` gives the account's mailbox for a special use. Notes
/// say what is not copied under its own name.
pub(super) fn plan(hierarchy: &Hierarchy, own: impl Fn(SpecialUse) -> String, notes: &mut Vec<String>) -> Vec<Planned> {
    let Hierarchy { listed, subscribed, namespaces, is_gmail } = hierarchy;
    let namespaces = &guess(listed, namespaces);
    let subscribed: HashSet<&[u8]> = subscribed.iter().map(|folder| folder.raw.as_slice()).collect();
    let mut folders: Vec<(&Listed, Vec<String>)> = Vec::new();
    for folder in listed.iter().filter(|folder| !folder.has("\\nonexistent")) {
        if let Some(levels) = levels(folder, namespaces) {
            folders.push((folder, levels));
        }
    }
    let special = special_uses(&folders);
    let mut allowed = Allowed::default();
    let mut planned = Vec::new();
    for (folder, levels) in &folders {
        let is_view = ["\\flagged", "\\starred", "\\important"].iter().any(|view| folder.has(view));
        let is_all = folder.has("\\all") || folder.has("\\allmail");
        if folder.has("\\noselect") {
            continue;
        }
        if is_view || (is_all && !*is_gmail) {
            notes.push(format!("folder {} is not copied: it shows messages of other folders", folder.name));
            continue;
        }
        let mailbox = if is_all { own(SpecialUse::Archive) } else { allowed.name(&mapped(levels, &special, &own)) };
        if mailbox != levels.join("/") {
            notes.push(format!("folder {} is copied to {mailbox}", folder.name));
        }
        planned.push(Planned {
            raw: folder.raw.clone(),
            name: folder.name.clone(),
            mailbox,
            // A server without any subscription does not use them.
            subscribed: subscribed.is_empty() || subscribed.contains(folder.raw.as_slice()),
            content: if is_all { Content::Rest } else { Content::All },
        });
    }
    planned.sort_by_key(|folder| (folder.content == Content::Rest, folder.mailbox != "INBOX"));
    planned.dedup_by(|a, b| a.raw == b.raw);
    planned
}

/// Without the NAMESPACE extension: if all folders are below INBOX, that is the prefix.
fn guess(listed: &[Listed], namespaces: &Namespaces) -> Namespaces {
    let mut namespaces = namespaces.clone();
    let others = || listed.iter().filter(|folder| !folder.is_inbox());
    if namespaces.personal.is_empty() && others().next().is_some() {
        let below = |folder: &Listed| {
            let separator = folder.separator?;
            let prefix = folder.name.get(..6).filter(|prefix| prefix.as_bytes()[..5].eq_ignore_ascii_case(b"INBOX"))?;
            prefix.ends_with(separator).then(|| prefix.to_owned())
        };
        let prefixes: Option<HashSet<String>> = others().map(below).collect();
        namespaces.personal = prefixes.filter(|prefixes| prefixes.len() == 1).into_iter().flatten().collect();
    }
    namespaces
}

/// The levels of a folder's name without the prefix; none for folders of others.
fn levels(folder: &Listed, namespaces: &Namespaces) -> Option<Vec<String>> {
    if folder.is_inbox() {
        return Some(vec!["INBOX".to_owned()]);
    }
    let prefix = namespaces.personal_prefix(&folder.name)?;
    let name = &folder.name[prefix.len()..];
    let separated: Vec<&str> = match folder.separator {
        Some(separator) => name.split(separator).collect(),
        None => vec![name],
    };
    let levels: Vec<String> =
        separated.into_iter().filter(|level| !level.is_empty()).map(|level| level.replace('/', "_")).collect();
    (!levels.is_empty()).then_some(levels)
}

/// The folder of each special use: by attribute, by our own name, or by a known name.
fn special_uses(folders: &[(&Listed, Vec<String>)]) -> Vec<(SpecialUse, Vec<String>)> {
    let mut found = Vec::new();
    for (special, names) in KNOWN {
        let named = |name: &&str| {
            let is_it = |(_, levels): &&(&Listed, Vec<String>)| levels.len() == 1 && levels[0].to_lowercase() == **name;
            folders.iter().filter(|(folder, _)| folder.special_use().is_none()).find(is_it)
        };
        let marked = folders.iter().find(|(folder, _)| folder.special_use() == Some(special));
        if let Some((_, levels)) = marked.or_else(|| names.iter().find_map(named)) {
            found.push((special, levels.clone()));
        }
    }
    found
}

/// The name here: a special-use folder and the folders below it get that of the account's own.
fn mapped(levels: &[String], special: &[(SpecialUse, Vec<String>)], own: &impl Fn(SpecialUse) -> String) -> String {
    let above =
        special.iter().filter(|(_, special)| levels.starts_with(special)).max_by_key(|(_, special)| special.len());
    match above {
        Some((special, begin)) => [&[own(*special)], &levels[begin.len()..]].concat().join("/"),
        None => levels.join("/"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(lines: &[&str]) -> Vec<Listed> {
        lines.iter().map(|line| Listed::parse(format!("LIST {line}\r\n").as_bytes(), false).expect(line)).collect()
    }

    fn mailboxes(lines: &[&str], namespaces: &str, is_gmail: bool) -> Vec<String> {
        let namespaces = Namespaces::parse(namespaces.as_bytes(), false).unwrap_or_default();
        let own = |special: SpecialUse| special.default_name().to_owned();
        let hierarchy = Hierarchy { listed: list(lines), subscribed: Vec::new(), namespaces, is_gmail };
        let planned = plan(&hierarchy, own, &mut Vec::new());
        planned.into_iter().map(|folder| folder.mailbox).collect()
    }

    #[test]
    fn names_are_parsed_as_servers_write_them() {
        for (line, raw, name) in [
            (r#"(\HasNoChildren) "/" "Entw&APw-rfe""#, "Entw&APw-rfe", "Entwürfe"),
            ("() \".\" {5}\r\na \"b\"", "a \"b\"", "a \"b\""),
            (r#"() "\\" "a\\b""#, r"a\b", r"a\b"),
            ("() NIL INBOX", "INBOX", "INBOX"),
            ("() \"/\" Sent Items", "Sent Items", "Sent Items"),
            ("() \"/\" \"R&D\"", "R&D", "R&D"),
        ] {
            let found = &list(&[line])[0];
            assert_eq!((String::from_utf8_lossy(&found.raw).as_ref(), found.name.as_str()), (raw, name));
        }
        assert_eq!(Listed::parse(b"LIST () \"/\" \"R&-D\"\r\n", true).expect("a folder").name, "R&-D", "UTF8=ACCEPT");
        assert_eq!(Listed::parse(b"3 EXISTS\r\n", false), None);
    }

    #[test]
    fn prefix_and_separator_of_the_server_disappear() {
        let courier = [r#"() "." "INBOX.Work.a/b""#, r#"() "." INBOX"#, r#"() "." "INBOX.Work""#];
        let namespace = r#"NAMESPACE (("INBOX." ".")) NIL (("shared." "."))"#;
        for namespaces in [namespace, ""] {
            assert_eq!(mailboxes(&courier, namespaces, false), ["INBOX", "Work/a_b", "Work"]);
        }
        let dovecot = [r#"() "." INBOX"#, r#"() "." "INBOX.Work""#, r#"() "." "Work.Old""#];
        assert_eq!(mailboxes(&dovecot, r#"NAMESPACE (("" ".")) NIL NIL"#, false), ["INBOX", "INBOX/Work", "Work/Old"]);
    }

    #[test]
    fn folders_of_others_are_left_out() {
        let lines = [r#"() "." INBOX"#, r#"() "." "INBOX.a""#, r#"() "." "user.bob.x""#, r#"() "." "office""#];
        let cyrus = r#"NAMESPACE (("INBOX." ".")) (("user." ".")) (("" "."))"#;
        assert_eq!(mailboxes(&lines, cyrus, false), ["INBOX", "a"]);
    }

    #[test]
    fn special_use_folders_become_those_of_the_account() {
        let marked =
            [r#"(\Sent) "/" "Sent Items""#, r#"(\Trash) "/" "Bin""#, r#"() "/" "Bin/2023""#, r#"() "/" "Spam""#];
        assert_eq!(mailboxes(&marked, "", false), ["Sent", "Trash", "Trash/2023", "Junk"]);
        // Our own name is preferred, and only one folder is renamed.
        let unmarked = [r#"() "/" "Sent Items""#, r#"() "/" "Sent""#, r#"() "/" "Gel&APY-schte Elemente""#];
        assert_eq!(mailboxes(&unmarked, "", false), ["Sent Items", "Sent", "Trash"]);
    }

    #[test]
    fn gmail_has_each_message_once() {
        let lines = [
            r#"(\HasNoChildren) "/" "INBOX""#,
            r#"(\HasChildren \Noselect) "/" "[Gmail]""#,
            r#"(\All \HasNoChildren) "/" "[Gmail]/All Mail""#,
            r#"(\Flagged \HasNoChildren) "/" "[Gmail]/Starred""#,
            r#"(\HasNoChildren \Sent) "/" "[Gmail]/Sent Mail""#,
            r#"(\HasNoChildren) "/" "Work""#,
        ];
        assert_eq!(mailboxes(&lines, "", true), ["INBOX", "Sent", "Work", "Archive"]);
        assert_eq!(mailboxes(&lines, "", false), ["INBOX", "Sent", "Work"]);
    }

    #[test]
    fn subscriptions_are_those_of_the_server_if_it_has_any() {
        let listed = list(&[r#"() "/" a"#, r#"() "/" b"#]);
        let own = |special: SpecialUse| special.default_name().to_owned();
        let subscribed = |lsub: &[Listed]| {
            let listed = listed.clone();
            let subscribed = lsub.to_vec();
            let planned = plan(&Hierarchy { listed, subscribed, ..Hierarchy::default() }, own, &mut Vec::new());
            planned.into_iter().map(|folder| folder.subscribed).collect::<Vec<_>>()
        };
        assert_eq!(subscribed(&[]), [true, true]);
        assert_eq!(subscribed(&listed[1..]), [false, true]);
    }
}
