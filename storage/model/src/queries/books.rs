//! Queries about the address books of an owner. A refusal is a value, not an error of the store.

use crate::{
    Answer, Query, StoreError,
    contacts::{Book, BookAnswer as A, BookQuery as Q, BookRefusal, CardChange, Owner},
};

/// A page of the changes of an address book.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BookChanges {
    /// The book.
    pub book: Book,
    /// The changes of its cards.
    pub changes: Vec<CardChange>,
    /// Whether another page follows.
    pub has_more: bool,
}

fn wrap(of_owner: (Owner, Q)) -> Query {
    Query::Contacts(of_owner.0, of_owner.1)
}

fn part(answer: Answer) -> Result<A, StoreError> {
    match answer {
        Answer::Contacts(answer) => Ok(answer),
        other => Err(super::unexpected(&other)),
    }
}

typed_queries! {
    Query;

    /// [`BookQuery::Books`](Q::Books).
    fn books(owner: Owner) -> Result<Vec<Book>, BookRefusal> {
        (owner, Q::Books); A::Books(value) => Ok(value), A::Refused(refusal) => Err(refusal)
    }
    /// [`BookQuery::Changes`](Q::Changes).
    fn book_changes(owner: Owner, name: String, after: u64) -> Result<BookChanges, BookRefusal> {
        (owner, Q::Changes(name, after));
        A::Changes { book, changes, has_more } => Ok(BookChanges { book, changes, has_more }),
        A::Refused(refusal) => Err(refusal)
    }
}
