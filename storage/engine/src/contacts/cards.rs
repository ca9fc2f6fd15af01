//! Changes to single cards.

use securanet_kv::Direction;
use securanet_model::{
    contacts::{
        BookRefusal, BookReply, CARD_BYTES_MAX, COMPANY_CARD_BYTES_MAX, Card, CardChange, Condition, NAME_BYTES_MAX,
        NewCard, Owner, Photo, TOMBSTONES_MAX,
    },
    record,
};

use super::{
    Change, Step, books,
    rows::{BookRow, Kind},
};
use crate::{EngineError, account};

pub(super) fn put(
    change: &mut Change<'_, '_>,
    book: &str,
    name: &str,
    new: &NewCard,
    condition: &Condition,
) -> Step<BookReply> {
    books::check_name(name)?;
    check_card(new, change.owner)?;
    let mut row = books::open(change, book)?;
    let before = change.keys.last_change(&change.tx.view(), row.id, name)?;
    let old = before.as_ref().and_then(|before| before.card.as_ref());
    check_condition(condition, old)?;
    if old.is_some_and(|old| old.tag == new.tag) {
        return Ok(BookReply::Unchanged);
    }
    let uid_key = change.keys.text(Kind::Uid, row.id, &new.uid);
    if let Some(other) = change.tx.get_record::<String>(&uid_key)?.filter(|other| other != name) {
        return Err(BookRefusal::UidConflict(other).into());
    }
    before.iter().try_for_each(|before| remove(change, &mut row, before))?;
    let photo = match (&new.photo, change.owner) {
        (Some(Photo { offset, size_bytes, content }), Owner::Account(account)) => {
            let content = account::attached::add(change.tx, account, content)?;
            Some(Photo { offset: *offset, size_bytes: *size_bytes, content })
        }
        _ => None,
    };
    let card = Card { uid: new.uid.clone(), tag: new.tag, text: new.text.clone(), photo, domain: new.domain.clone() };
    change.totals.add(&card);
    row.book.cards += 1;
    change.tx.put_record(uid_key, name);
    append(change, &mut row, name, Some(card));
    change.tx.put_record(change.keys.book(book), &row);
    Ok(if old.is_some() { BookReply::Changed } else { BookReply::Created })
}

pub(super) fn delete(change: &mut Change<'_, '_>, book: &str, name: &str, condition: &Condition) -> Step<BookReply> {
    let mut row = change.keys.book_row(&change.tx.view(), book)?.ok_or(BookRefusal::NoCard)?;
    let before = change.keys.last_change(&change.tx.view(), row.id, name)?;
    let before = before.filter(|before| before.card.is_some()).ok_or(BookRefusal::NoCard)?;
    check_condition(condition, before.card.as_ref())?;
    remove(change, &mut row, &before)?;
    append(change, &mut row, name, None);
    change.tx.put_record(change.keys.in_book(Kind::Tombstone, row.id).u64(row.book.last_change), name);
    row.tombstones += 1;
    if row.tombstones > TOMBSTONES_MAX {
        drop_oldest_tombstone(change, &mut row)?;
    }
    change.tx.put_record(change.keys.book(book), &row);
    Ok(BookReply::Changed)
}

fn check_card(card: &NewCard, owner: Owner) -> Result<(), BookRefusal> {
    let size_bytes_max = if owner == Owner::Company { COMPANY_CARD_BYTES_MAX } else { CARD_BYTES_MAX };
    let fits = |photo: &Photo<_>| owner != Owner::Company && card.text.is_char_boundary(photo.offset as usize);
    if card.size_bytes() > size_bytes_max as u64 || !card.photo.as_ref().is_none_or(fits) {
        return Err(BookRefusal::Invalid(format!("a card has at most {size_bytes_max} bytes")));
    }
    if card.uid.len() > NAME_BYTES_MAX {
        return Err(BookRefusal::Invalid(format!("a UID has at most {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn check_condition(condition: &Condition, card: Option<&Card>) -> Result<(), BookRefusal> {
    let holds = match condition {
        Condition::None => true,
        Condition::Absent => card.is_none(),
        Condition::Present => card.is_some(),
        Condition::Tagged(tags) => card.is_some_and(|card| tags.contains(&card.tag)),
    };
    holds.then_some(()).ok_or(BookRefusal::ConditionFailed)
}

fn append(change: &mut Change<'_, '_>, row: &mut BookRow, name: &str, card: Option<Card>) {
    let number = change.next_number();
    row.book.last_change = number;
    change.tx.put_record(change.keys.text(Kind::Name, row.id, name), &number);
    change.tx.put_record(change.keys.change(row.id, number), &CardChange { number, name: name.to_owned(), card });
}

/// Removes all rows of a card or a tombstone.
fn remove(change: &mut Change<'_, '_>, row: &mut BookRow, last: &CardChange) -> Result<(), EngineError> {
    let keys = change.keys;
    change.tx.delete(keys.change(row.id, last.number));
    change.tx.delete(keys.text(Kind::Name, row.id, &last.name));
    let Some(card) = &last.card else {
        change.tx.delete(keys.in_book(Kind::Tombstone, row.id).u64(last.number));
        row.tombstones = row.tombstones.saturating_sub(1);
        return Ok(());
    };
    change.tx.delete(keys.text(Kind::Uid, row.id, &card.uid));
    change.totals.remove(card);
    row.book.cards = row.book.cards.saturating_sub(1);
    match (&card.photo, change.owner) {
        (Some(photo), Owner::Account(account)) => account::attached::remove(change.tx, account.id, photo.content),
        _ => Ok(()),
    }
}

fn drop_oldest_tombstone(change: &mut Change<'_, '_>, row: &mut BookRow) -> Result<(), EngineError> {
    let view = change.tx.view();
    let range = change.keys.in_book(Kind::Tombstone, row.id).range();
    let Some((_, name)) = view.scan(&range, Direction::Forward, 1)?.pop() else { return Ok(()) };
    let Some(oldest) = change.keys.last_change(&view, row.id, record::decode(&name)?)? else { return Ok(()) };
    row.book.horizon = row.book.horizon.max(oldest.number);
    remove(change, row, &oldest)
}
