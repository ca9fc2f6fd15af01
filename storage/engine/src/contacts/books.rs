//! Creation, properties, deletion and recovery of books.

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId,
    contacts::{
        BOOKS_MAX, Book, BookRefusal, BookReply, COLLECTED_BOOK, COMPANY_BOOK, CardChange, DEFAULT_BOOK, DETAILS_BOOK,
        NAME_BYTES_MAX, Owner, TITLE_BYTES_MAX,
    },
};

use super::{
    Change, Step,
    rows::{BookRow, Keys, Kind, Totals},
};
use crate::{EngineError, account, counter_jump::Jump, tx::Tx};

/// Refuses a name that cannot be a segment of a path or the name of a file.
pub(super) fn check_name(name: &str) -> Result<(), BookRefusal> {
    let is_reserved = matches!(name, "" | "." | "..") || name.contains(|c: char| c == '/' || c.is_ascii_control());
    if is_reserved || name.len() > NAME_BYTES_MAX {
        let rule = format!("a name has 1 to {NAME_BYTES_MAX} bytes, and no slash or control character");
        return Err(BookRefusal::Invalid(rule));
    }
    Ok(())
}

fn create(change: &mut Change<'_, '_>, name: &str) -> Step<BookRow> {
    check_name(name)?;
    // Clients see the company address list under this name.
    if name == COMPANY_BOOK && change.owner != Owner::Company {
        return Err(BookRefusal::BookExists.into());
    }
    if !is_implicit(change.owner, name) && change.keys.books(&change.tx.view())?.len() >= BOOKS_MAX {
        return Err(BookRefusal::TooMany("address books".to_owned(), BOOKS_MAX as u64).into());
    }
    let id = change.next_number();
    Ok(BookRow {
        id,
        tombstones: 0,
        book: Book { name: name.to_owned(), last_change: id, horizon: id, ..Book::default() },
    })
}

fn is_implicit(owner: Owner, name: &str) -> bool {
    match owner {
        Owner::Company => [COMPANY_BOOK, DETAILS_BOOK].contains(&name),
        Owner::Account(_) => [DEFAULT_BOOK, COLLECTED_BOOK].contains(&name),
    }
}

/// The book for a new card.
pub(super) fn open(change: &mut Change<'_, '_>, name: &str) -> Step<BookRow> {
    match change.keys.book_row(&change.tx.view(), name)? {
        Some(row) => Ok(row),
        None if is_implicit(change.owner, name) => create(change, name),
        None => Err(BookRefusal::NoBook.into()),
    }
}

/// `texts`: title and description.
pub(super) fn put(change: &mut Change<'_, '_>, name: &str, is_new: bool, texts: [Option<&str>; 2]) -> Step<BookReply> {
    if texts.iter().flatten().any(|text| text.len() > TITLE_BYTES_MAX) {
        return Err(BookRefusal::Invalid(format!("a title or description has at most {TITLE_BYTES_MAX} bytes")).into());
    }
    let before = change.keys.book_row(&change.tx.view(), name)?;
    let mut row = match &before {
        Some(_) if is_new => return Err(BookRefusal::BookExists.into()),
        Some(row) => row.clone(),
        None => create(change, name)?,
    };
    for (field, text) in [&mut row.book.title, &mut row.book.description].into_iter().zip(texts) {
        text.into_iter().for_each(|text| text.clone_into(field));
    }
    if before.as_ref() == Some(&row) {
        return Ok(BookReply::Unchanged);
    }
    change.tx.put_record(change.keys.book(name), &row);
    Ok(if before.is_some() { BookReply::Changed } else { BookReply::Created })
}

pub(super) fn delete(change: &mut Change<'_, '_>, name: &str) -> Step<BookReply> {
    let keys = change.keys;
    let mut photos = Vec::new();
    let row = keys.book_row(&change.tx.view(), name)?.ok_or(BookRefusal::NoBook)?;
    let range = keys.in_book(Kind::Change, row.id).range();
    change.tx.view().visit_records(&range, Direction::Forward, |_, last: CardChange| {
        last.card.iter().for_each(|card| change.totals.remove(card));
        photos.extend(last.card.and_then(|card| card.photo));
        Ok(ControlFlow::Continue(()))
    })?;
    if let Owner::Account(account) = change.owner {
        photos.iter().try_for_each(|photo| account::attached::remove(change.tx, account.id, photo.content))?;
    }
    for kind in [Kind::Change, Kind::Name, Kind::Uid, Kind::Tombstone] {
        change.tx.delete_range(keys.in_book(kind, row.id).range());
    }
    change.tx.delete(keys.book(name));
    Ok(BookReply::Changed)
}

/// After changes were lost: the counter jumps, and all readers begin anew. `None`: the company.
pub(crate) fn recover(tx: &mut Tx<'_>, jump: Jump, account: Option<AccountId>) -> Result<(), EngineError> {
    let keys = Keys::new(tx.view().space(), account);
    if crate::level::level(&tx.view())? < securanet_model::level::Level::CONTACTS {
        return Ok(());
    }
    let mut totals: Totals = tx.get_record(&keys.of(Kind::Totals))?.unwrap_or_default();
    totals.last_change = jump.large(totals.last_change);
    tx.put_record(keys.of(Kind::Totals), &totals);
    for mut row in keys.books(&tx.view())? {
        (row.book.last_change, row.book.horizon) = (totals.last_change, totals.last_change);
        tx.put_record(keys.book(&row.book.name), &row);
    }
    Ok(())
}
