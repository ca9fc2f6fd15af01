//! The resources and their paths. Paths have the account's id, which stays when its address changes.
//!
//! | path | resource |
//! |---|---|
//! | `/dav/` | the start of discovery |
//! | `/dav/principals/ID/` | the user |
//! | `/dav/addressbooks/ID/` | the user's books |
//! | `/dav/addressbooks/ID/BOOK/` | one of them; `company` is the company address list |
//! | `/dav/directory/` | the company address list for searches |

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use securanet_gateway::model::{AccountId, contacts::COMPANY_BOOK};

pub(crate) const ROOT: &str = "/dav/";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'@');

/// An address book.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum BookPath {
    Personal(String),
    /// The company address list, for synchronisation.
    Company,
    /// The same for searches (draft-daboo-carddav-directory-gateway).
    Directory,
}

impl BookPath {
    /// The book with this name among an account's books.
    pub(crate) fn named(name: &str) -> Self {
        if name == COMPANY_BOOK { Self::Company } else { Self::Personal(name.to_owned()) }
    }

    /// Its name in the store.
    pub(crate) fn name(&self) -> &str {
        if let Self::Personal(name) = self { name } else { COMPANY_BOOK }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Resource {
    Root,
    Principal,
    Home,
    Book(BookPath),
    Card(BookPath, String),
}

impl Resource {
    /// From a path or URL; `None` also for the resources of other accounts.
    pub(crate) fn parse(href: &str, account: AccountId) -> Option<Self> {
        let path = if href.starts_with('/') { href } else { href.split_once("://")?.1.split_once('/')?.1 };
        let decode = |segment| percent_decode_str(segment).decode_utf8().ok();
        let segments: Vec<_> =
            path.split('/').filter(|segment| !segment.is_empty()).take(6).map(decode).collect::<Option<_>>()?;
        let segments: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
        let id = account.to_string();
        let (book, rest) = match segments[..] {
            [] | ["dav"] => return Some(Self::Root),
            ["dav", "principals", own] if own == id => return Some(Self::Principal),
            ["dav", "addressbooks", own] if own == id => return Some(Self::Home),
            ["dav", "addressbooks", own, book, ref rest @ ..] if own == id => (BookPath::named(book), rest),
            ["dav", "directory", ref rest @ ..] => (BookPath::Directory, rest),
            _ => return None,
        };
        match rest {
            [] => Some(Self::Book(book)),
            [card] => Some(Self::Card(book, (*card).to_owned())),
            _ => None,
        }
    }

    /// Its path, which needs no escaping in XML.
    pub(crate) fn href(&self, account: AccountId) -> String {
        match self {
            Self::Root => ROOT.to_owned(),
            Self::Principal => format!("{ROOT}principals/{account}/"),
            Self::Home => format!("{ROOT}addressbooks/{account}/"),
            Self::Book(BookPath::Directory) => format!("{ROOT}directory/"),
            Self::Book(book) => format!("{ROOT}addressbooks/{account}/{}/", utf8_percent_encode(book.name(), ESCAPED)),
            Self::Card(book, name) => {
                format!("{}{}", Self::Book(book.clone()).href(account), utf8_percent_encode(name, ESCAPED))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNT: AccountId = AccountId::new(7);

    fn card(book: &str, name: &str) -> Resource {
        Resource::Card(BookPath::Personal(book.to_owned()), name.to_owned())
    }

    #[test]
    fn each_resource_has_one_path() {
        for (path, resource) in [
            ("/dav/", Resource::Root),
            ("/dav/principals/7/", Resource::Principal),
            ("/dav/addressbooks/7/", Resource::Home),
            ("/dav/addressbooks/7/contacts/", Resource::Book(BookPath::Personal("contacts".to_owned()))),
            ("/dav/addressbooks/7/company/", Resource::Book(BookPath::Company)),
            ("/dav/addressbooks/7/company/a.vcf", Resource::Card(BookPath::Company, "a.vcf".to_owned())),
            ("/dav/directory/", Resource::Book(BookPath::Directory)),
            ("/dav/directory/a.vcf", Resource::Card(BookPath::Directory, "a.vcf".to_owned())),
            ("/dav/addressbooks/7/b/a-b_c~d@e.vcf", card("b", "a-b_c~d@e.vcf")),
            ("/dav/addressbooks/7/b%C3%A9/%2F%20%25%26%3C%3F%23", card("bé", "/ %&<?#")),
        ] {
            assert_eq!(resource.href(ACCOUNT), path);
            assert_eq!(Resource::parse(path, ACCOUNT), Some(resource), "{path}");
        }
    }

    #[test]
    fn other_spellings_name_the_same_resource() {
        for (path, resource) in [
            ("/", Resource::Root),
            ("/dav", Resource::Root),
            ("/dav//addressbooks/7", Resource::Home),
            ("https://mail.example.org:8443/dav/principals/7/", Resource::Principal),
            ("/dav/addressbooks/%37/%63ompany", Resource::Book(BookPath::Company)),
            ("/dav/addressbooks/7/b%c3%a9/a%40b+c", card("bé", "a@b+c")),
        ] {
            assert_eq!(Resource::parse(path, ACCOUNT), Some(resource), "{path}");
        }
    }

    #[test]
    fn paths_of_other_accounts_and_unknown_paths_name_nothing() {
        for path in [
            "/dav/principals/8/",
            "/dav/addressbooks/8/",
            "/dav/addressbooks/07/",
            "/dav/addressbooks/8/contacts/a.vcf",
            "/dav/addressbooks/8/company/",
            "/dav/addressbooks/7/../8/contacts/",
            "/dav/addressbooks/7/contacts/a/b",
            "/dav/addressbooks/7/%ff/",
            "/dav/addressbooks/",
            "/dav/directory/a/b",
            "/dav/calendars/7/",
            "a.vcf",
            "",
        ] {
            assert_eq!(Resource::parse(path, ACCOUNT), None, "{path}");
        }
    }
}
