//! What particular programs need beyond the RFCs. They are recognised by their `User-Agent`.

use securanet_gateway::{contacts::vcard::Version, model::contacts::DEFAULT_BOOK};

use crate::path::{BookPath, Resource};

/// Begins the name of each book but the default one in paths for [`Program::MacContacts`].
const LATER: &str = "z--";

/// The program that sends a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Program {
    /// It uses only one book: the first, which in some versions is the first by its path.
    MacContacts,
    /// It reads a book anew only if an invalid sync token gets status 400. It writes vCard 4 and names no version, but shows
    /// nothing that vCard 3 has only in Apple's forms: an anniversary would vanish as soon as it is saved.
    Thunderbird,
    Other,
}

impl Program {
    pub(crate) fn of(user_agent: &str) -> Self {
        if ["Mac OS X/", "Mac+OS+X/", "macOS/"].iter().any(|name| user_agent.starts_with(name)) {
            Self::MacContacts
        } else if user_agent.contains("Thunderbird/") || user_agent.contains("Betterbird/") {
            Self::Thunderbird
        } else {
            Self::Other
        }
    }

    /// The version of cards for a request that names none (RFC 6352 10.4).
    pub(crate) const fn version(self) -> Version {
        match self {
            Self::Thunderbird => Version::Four,
            Self::MacContacts | Self::Other => Version::Three,
        }
    }

    /// A resource under the name that this program gets for it.
    pub(crate) fn shown(self, resource: &Resource) -> Resource {
        self.rename(resource.clone(), |book| match &book {
            BookPath::Directory => book,
            _ if book.name() == DEFAULT_BOOK => book,
            _ => BookPath::Personal(format!("{LATER}{}", book.name())),
        })
    }

    /// The reverse of [`Self::shown`]. A path that the program has from elsewhere keeps its meaning.
    pub(crate) fn meant(self, resource: Resource) -> Resource {
        self.rename(resource, |book| book.name().strip_prefix(LATER).map(BookPath::named).unwrap_or(book))
    }

    fn rename(self, resource: Resource, rename: impl Fn(BookPath) -> BookPath) -> Resource {
        match resource {
            Resource::Book(book) if self == Self::MacContacts => Resource::Book(rename(book)),
            Resource::Card(book, name) if self == Self::MacContacts => Resource::Card(rename(book), name),
            unchanged => unchanged,
        }
    }
}
