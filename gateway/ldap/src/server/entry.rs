//! The entries of the server: the root, the base, and one for each card.

use securanet_gateway::contacts::{Entry, Field, from_hex, hex};

use super::BASE;
use crate::grammar::{control::PAGING, request::START_TLS, response::RawEntry};

/// Lists and rooms have them too, because programs search only for people.
pub(super) const CLASSES: [&str; 5] =
    ["top", "person", "organizationalPerson", "inetOrgPerson", "mozillaAbPersonAlpha"];
/// The attributes with which directory servers name the other addresses of a mailbox, in lower case.
pub(super) const ALIAS_ATTRIBUTES: [&str; 3] = ["mailalternateaddress", "maillocaladdress", "othermailbox"];
/// What a search for all attributes returns besides the first attribute of each field.
const MORE: [&str; 5] = ["objectClass", "uid", "displayName", "company", "department"];

/// What a DN names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Name {
    Root,
    Base,
    /// The names of a book and a card.
    Card(String, String),
}

impl Name {
    pub(super) fn parse(dn: &str) -> Option<Self> {
        let dn = dn.replace(' ', "").to_ascii_lowercase();
        match dn.strip_suffix(BASE) {
            None => dn.is_empty().then_some(Self::Root),
            Some("") => Some(Self::Base),
            Some(rdn) => {
                let path = String::from_utf8(from_hex(rdn.strip_prefix("uid=")?.strip_suffix(',')?)?).ok()?;
                path.split_once('/').map(|(book, card)| Self::Card(book.to_owned(), card.to_owned()))
            }
        }
    }
}

fn is_all(wanted: &[String]) -> bool {
    wanted.is_empty() || wanted.iter().any(|name| name == "*")
}

/// The root entry (RFC 4512 5.1), or that of the base.
pub(super) fn fixed(name: &Name, wanted: &[String]) -> RawEntry {
    let (dn, attributes): (_, &[(&str, &str)]) = match name {
        Name::Root => (
            "",
            &[
                ("objectClass", "top"),
                ("namingContexts", BASE),
                ("defaultNamingContext", BASE),
                ("supportedLDAPVersion", "3"),
                ("supportedControl", PAGING),
                ("supportedExtension", START_TLS),
                ("vendorName", "SecuraNET Mail"),
            ],
        ),
        _ => (BASE, &[("objectClass", "organizationalUnit"), ("ou", "contacts")]),
    };
    let is_wanted =
        |name: &str| is_all(wanted) || wanted.iter().any(|other| other == "+" || other.eq_ignore_ascii_case(name));
    let attributes = attributes.iter().filter(|(name, _)| is_wanted(name));
    RawEntry {
        dn: dn.to_owned(),
        attributes: attributes.map(|(name, value)| ((*name).to_owned(), vec![(*value).into()])).collect(),
    }
}

/// The attributes that a search returns for each card, under the names that the client used.
pub(super) fn selection(wanted: &[String]) -> Vec<String> {
    let standard = Field::ALL.iter().filter_map(|field| field.attributes().first().copied()).chain(MORE);
    let mut names: Vec<String> = Vec::new();
    for name in standard.filter(|_| is_all(wanted)).chain(wanted.iter().map(String::as_str)) {
        names.extend(names.iter().all(|other| !other.eq_ignore_ascii_case(name)).then(|| name.to_owned()));
    }
    names
}

pub(super) fn of_card(book: &str, entry: &Entry, selection: &[String]) -> RawEntry {
    let contact = entry.contact();
    let uid = hex(format!("{book}/{}", entry.name).as_bytes());
    let values = |name: &str| -> Vec<Vec<u8>> {
        match name.to_ascii_lowercase().as_str() {
            "objectclass" => CLASSES.map(Vec::from).into(),
            "uid" => vec![uid.clone().into()],
            "jpegphoto" | "thumbnailphoto" => contact.photo.iter().cloned().collect(),
            "mozillasecondemail" => contact.all(Field::Email).skip(1).take(1).map(Vec::from).collect(),
            "proxyaddresses" => {
                let main = contact.all(Field::Email).take(1).map(|address| format!("SMTP:{address}"));
                let others = contact.all(Field::Email).skip(1).chain(contact.all(Field::Alias));
                main.chain(others.map(|address| format!("smtp:{address}"))).map(Vec::from).collect()
            }
            name if ALIAS_ATTRIBUTES.contains(&name) => contact.all(Field::Alias).map(Vec::from).collect(),
            name => Field::of_attribute(name).into_iter().flat_map(|field| contact.all(field)).map(Vec::from).collect(),
        }
    };
    let attributes = selection.iter().map(|name| (name.clone(), values(name))).filter(|(_, values)| !values.is_empty());
    RawEntry { dn: format!("uid={uid},{BASE}"), attributes: attributes.collect() }
}
