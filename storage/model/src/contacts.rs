//! Address books: those of an account in its shard, and those of the company in the directory group.
//!
//! The store does not interpret cards. It keeps them in the order of their last change, so that a reader can follow a
//! book. All of it exists from [`Level::CONTACTS`](crate::level::Level::CONTACTS) on.

use serde::{Deserialize, Serialize};

use crate::{
    AccountId, Address, DomainName, EmailId,
    account::{AccountRef, AccountRefusal},
    content::NewMessage,
    level::Level,
    properties::{Messages, Properties},
};

/// Size of a card with its photo.
pub const CARD_BYTES_MAX: usize = 1024 * 1024;
/// Size of a card of the company: each gateway has all of them in memory.
pub const COMPANY_CARD_BYTES_MAX: usize = 32 * 1024;
/// Size of the name of a book or a card, and of a UID.
pub const NAME_BYTES_MAX: usize = 255;
/// Size of the title and of the description of a book.
pub const TITLE_BYTES_MAX: usize = 1024;
/// Books of an account.
pub const BOOKS_MAX: usize = 100;
/// Cards of an account.
pub const ACCOUNT_CARDS_MAX: u64 = 25_000;
/// Size of an account's cards without their large photos: a gateway reads a book as a whole.
pub const ACCOUNT_TEXT_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Cards of the company.
pub const COMPANY_CARDS_MAX: u64 = 500_000;
/// Deleted cards that a book remembers for synchronisation.
pub const TOMBSTONES_MAX: u64 = 10_000;

/// The book that each account has.
pub const DEFAULT_BOOK: &str = "contacts";
/// The book of the recipients that an account has written to.
pub const COLLECTED_BOOK: &str = "collected";
/// The company address list.
pub const COMPANY_BOOK: &str = "company";
/// The company's book with the details of local accounts, from which their cards are made. Changes notify the watchers
/// of the directory.
pub const DETAILS_BOOK: &str = "details";

/// The policy for the networks that may read the company address list without a login.
pub const ANONYMOUS_NETWORKS: &str = "contacts.anonymous_networks";
/// The policy that collects recipients.
pub const COLLECT: &str = "contacts.collect";
/// The policy for the part of the company address list that an account sees.
pub const COMPANY_LIST: &str = "contacts.company_list";
/// The policy for the host to which Autodiscover refers users whose mailbox is on Exchange.
pub const EXCHANGE_HOST: &str = "contacts.exchange_autodiscover";
/// The policy for the size up to which the company address list can be synchronised.
pub const SYNC_CARDS_MAX: &str = "contacts.sync_cards_max";

/// The owner of books.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Owner {
    /// In the directory group.
    Company,
    /// In the account's shard.
    Account(AccountRef),
}

/// A hash of a card's bytes: its entity tag.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct CardTag(pub [u8; 16]);

/// A card. `P` refers to the content of its photo.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Card<P = EmailId> {
    /// Unique in its book.
    pub uid: String,
    /// Of all its bytes, and of its domain.
    pub tag: CardTag,
    /// The vCard as the client sent it, without the line of a large photo.
    pub text: String,
    /// That line.
    pub photo: Option<Photo<P>>,
    /// In the company address list: the local domain that it belongs to.
    pub domain: Option<DomainName>,
}

/// A large line of a vCard, stored like the content of a message.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Photo<P> {
    /// Its position in the text.
    pub offset: u32,
    /// Its size.
    pub size_bytes: u32,
    /// A message whose body it is.
    pub content: P,
}

/// A card in a command.
pub type NewCard = Card<NewMessage>;

impl<P> Card<P> {
    /// Its size with the photo.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.text.len() as u64 + self.photo.as_ref().map_or(0, |photo| u64::from(photo.size_bytes))
    }
}

/// What a change requires of the present card (RFC 9110 13.1.1 and 13.1.2).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Condition {
    /// Nothing.
    None,
    /// There is none.
    Absent,
    /// There is one.
    Present,
    /// It has one of these tags.
    Tagged(Vec<CardTag>),
}

/// A change to a book.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BookCommand {
    /// Creates the book, and changes the given properties.
    Put {
        /// Whether it must not exist yet.
        is_new: bool,
        /// Its name for people.
        title: Option<String>,
        /// Its description.
        description: Option<String>,
    },
    /// Deletes the book with its cards.
    Delete,
    /// Adds or replaces the card with this name; the same bytes change nothing. A book with one of the names above is
    /// created if it is missing.
    PutCard(String, Box<NewCard>, Condition),
    /// Deletes the card with this name.
    DeleteCard(String, Condition),
}

impl BookCommand {
    pub(crate) fn properties(&self) -> Properties<'_> {
        match self {
            Self::PutCard(_, card, _) => {
                let photo = card.photo.as_ref().map_or(Messages::None, |photo| Messages::One(&photo.content));
                Properties::new(Level::CONTACTS, photo)
            }
            Self::Put { .. } | Self::Delete | Self::DeleteCard(..) => Properties::new(Level::CONTACTS, Messages::None),
        }
    }
}

/// The reply to a [`BookCommand`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BookReply {
    /// The book or card is new.
    Created,
    /// It was changed or deleted.
    Changed,
    /// It was as requested.
    Unchanged,
    /// Nothing was changed.
    Refused(BookRefusal),
}

impl BookReply {
    pub(crate) const fn is_refusal(&self) -> bool {
        match self {
            Self::Refused(..) => true,
            Self::Created | Self::Changed | Self::Unchanged => false,
        }
    }
}

/// Why a command or a query was refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum BookRefusal {
    /// The account is missing, has moved or is over quota.
    #[error(transparent)]
    Account(#[from] AccountRefusal),
    /// There is no such book.
    #[error("there is no such address book")]
    NoBook,
    /// There is such a book.
    #[error("the address book exists already")]
    BookExists,
    /// There is no such card.
    #[error("there is no such card")]
    NoCard,
    /// The [`Condition`] does not hold.
    #[error("the card was changed meanwhile")]
    ConditionFailed,
    /// The card with this name has the UID.
    #[error("the card {0} has the same UID")]
    UidConflict(String),
    /// A limit of the owner is reached: what it counts, and its value.
    #[error("at most {1} {0}")]
    TooMany(String, u64),
    /// A name, a title or a card is too large or otherwise invalid.
    #[error("{0}")]
    Invalid(String),
}

/// A book.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Book {
    /// Its name in paths.
    pub name: String,
    /// Its name for people; may be empty.
    pub title: String,
    /// Its description.
    pub description: String,
    /// Number of its cards.
    pub cards: u64,
    /// The number of its last change. The numbers of an owner only grow.
    pub last_change: u64,
    /// A reader that has seen less has missed deletions, and must begin anew.
    pub horizon: u64,
}

/// The last change of a card.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CardChange {
    /// Its number.
    pub number: u64,
    /// The name of the card.
    pub name: String,
    /// `None` if it was deleted.
    pub card: Option<Card>,
}

/// A query about the books of an owner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BookQuery {
    /// All books, sorted by name.
    Books,
    /// A page of the changes of the book with this name, after the one with this number.
    Changes(String, u64),
}

/// The answer to a [`BookQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BookAnswer {
    /// To `Books`.
    Books(Vec<Book>),
    /// To `Changes`.
    Changes {
        /// The book now.
        book: Book,
        /// In ascending order.
        changes: Vec<CardChange>,
        /// Whether there may be more.
        has_more: bool,
    },
    /// The owner or the book is missing.
    Refused(BookRefusal),
}

/// An account or a list that no source manages.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LocalEntry {
    /// Its main address.
    pub address: Address,
    /// `None` for a list.
    pub account: Option<AccountId>,
    /// The owner's name; may be empty.
    pub display_name: String,
    /// Its direct aliases.
    pub aliases: Vec<Address>,
    /// Its card in [`DETAILS_BOOK`].
    pub details: Option<String>,
}

/// The name of an account's card in the books of the company.
#[must_use]
pub fn account_card_name(account: AccountId) -> String {
    format!("account-{account}.vcf")
}

/// The account of such a name.
#[must_use]
pub fn account_of_card(name: &str) -> Option<AccountId> {
    let account = AccountId::new(name.strip_prefix("account-")?.strip_suffix(".vcf")?.parse().ok()?);
    (account_card_name(account) == name).then_some(account)
}
