//! The card that a user has marked as their own, which Apple's programs keep on the server.
//!
//! Its place is the description of a book without cards, so that stores of all releases with contacts can keep it.

use securanet_model::{Freshness, contacts::BookCommand};

use super::{AddressBooks, BookError, BookOwner};

/// The name of that book, which no list of books has. It begins with a character that Unicode reserves for internal use.
pub const SETTINGS_BOOK: &str = "\u{10ffff}settings";

impl AddressBooks {
    /// The names of the book and of the card; `None` if no card is marked.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn own_card(&self, owner: BookOwner) -> Result<Option<(String, String)>, BookError> {
        let books = self.stored_books(owner, Freshness::Now).await?;
        let place =
            books.iter().find(|book| book.name == SETTINGS_BOOK).and_then(|book| book.description.split_once('/'));
        Ok(place.map(|(book, card)| (book.to_owned(), card.to_owned())))
    }

    /// Marks the card with these names of book and card, or none.
    ///
    /// # Errors
    /// [`BookError`].
    pub async fn set_own_card(&self, owner: BookOwner, place: Option<(&str, &str)>) -> Result<(), BookError> {
        let description = place.map(|(book, card)| format!("{book}/{card}")).unwrap_or_default();
        let put =
            BookCommand::Put { is_new: false, title: Some("Settings".to_owned()), description: Some(description) };
        self.change(owner, SETTINGS_BOOK, put).await.map(drop)
    }
}
