//! Address books ([`securanet_model::contacts`]), the same for accounts and for the company.
//!
//! Each change takes the next number of the owner's counter. A card is stored under the number of its last change, so
//! the changes since a number are one range. Invariants: each card and each tombstone has one `Change` and one `Name`
//! row, each card a `Uid` row, and the totals of an owner are the sums over its books.

mod books;
mod cards;
mod rows;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;

use securanet_kv::Direction;
use securanet_model::{
    AccountId,
    contacts::{BookAnswer, BookCommand, BookQuery, BookRefusal, BookReply, CardChange, DETAILS_BOOK, Owner},
    limits::PAGE_SIZE_BYTES_MAX,
    record,
    request::Topic,
};

pub(crate) use self::books::recover;
use self::rows::{Keys, Kind, Totals};
use crate::{
    EngineError,
    account::{self, Stop as AccountStop},
    tx::{ReadView, Tx},
};

/// The reason why a command or a query stopped.
enum Stop {
    Refused(BookRefusal),
    Engine(EngineError),
}

impl From<BookRefusal> for Stop {
    fn from(refusal: BookRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<EngineError> for Stop {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

impl From<AccountStop> for Stop {
    fn from(stop: AccountStop) -> Self {
        match stop {
            AccountStop::Refused(refusal) => Self::Refused(refusal.into()),
            AccountStop::Engine(error) => Self::Engine(error),
        }
    }
}

type Step<T> = Result<T, Stop>;

/// The books of an owner while a command changes them.
struct Change<'c, 'b> {
    tx: &'c mut Tx<'b>,
    owner: Owner,
    keys: Keys,
    totals: Totals,
}

impl Change<'_, '_> {
    fn next_number(&mut self) -> u64 {
        self.totals.last_change += 1;
        self.totals.last_change
    }
}

fn keys_of(view: &ReadView<'_>, owner: Owner) -> Step<Keys> {
    let Owner::Account(account) = owner else { return Ok(Keys::new(view.space(), None)) };
    account::attached::check(view, account)?;
    Ok(Keys::new(view.space(), Some(account.id)))
}

/// Changes a book. After a refusal the caller must roll back `tx`.
pub(crate) fn apply(
    tx: &mut Tx<'_>,
    owner: Owner,
    book: &str,
    command: &BookCommand,
) -> Result<BookReply, EngineError> {
    match run(tx, owner, book, command) {
        Ok(reply) => Ok(reply),
        Err(Stop::Refused(refusal)) => Ok(BookReply::Refused(refusal)),
        Err(Stop::Engine(error)) => Err(error),
    }
}

fn run(tx: &mut Tx<'_>, owner: Owner, book: &str, command: &BookCommand) -> Step<BookReply> {
    let keys = keys_of(&tx.view(), owner)?;
    let before: Totals = tx.get_record(&keys.of(Kind::Totals))?.unwrap_or_default();
    let mut change = Change { tx, owner, keys, totals: before };
    let reply = match command {
        BookCommand::Put { is_new, title, description } => {
            books::put(&mut change, book, *is_new, [title.as_deref(), description.as_deref()])?
        }
        BookCommand::Delete => books::delete(&mut change, book)?,
        BookCommand::PutCard(name, card, condition) => cards::put(&mut change, book, name, card, condition)?,
        BookCommand::DeleteCard(name, condition) => cards::delete(&mut change, book, name, condition)?,
    };
    let Change { totals, .. } = change;
    if reply == BookReply::Unchanged {
        return Ok(reply);
    }
    totals.check_limits(&before, owner)?;
    tx.put_record(keys.of(Kind::Totals), &totals);
    match owner {
        Owner::Account(account) => account::attached::charge(tx, account, before.size_bytes, totals.size_bytes)?,
        Owner::Company if book == DETAILS_BOOK => {
            crate::directory::changes::follow_details(tx, command)?;
            tx.touch(Topic::Directory);
        }
        Owner::Company => {}
    }
    Ok(reply)
}

/// Answers a query.
pub(crate) fn answer(view: &ReadView<'_>, owner: Owner, query: &BookQuery) -> Result<BookAnswer, EngineError> {
    let answer = keys_of(view, owner).and_then(|keys| match query {
        BookQuery::Books => Ok(BookAnswer::Books(keys.books(view)?.into_iter().map(|row| row.book).collect())),
        BookQuery::Changes(book, after) => changes(view, keys, book, *after),
    });
    match answer {
        Ok(answer) => Ok(answer),
        Err(Stop::Refused(refusal)) => Ok(BookAnswer::Refused(refusal)),
        Err(Stop::Engine(error)) => Err(error),
    }
}

fn changes(view: &ReadView<'_>, keys: Keys, book: &str, after: u64) -> Step<BookAnswer> {
    let row = keys.book_row(view, book)?.ok_or(BookRefusal::NoBook)?;
    let mut changes = Vec::new();
    let mut size_bytes = 0;
    let range = keys.in_book(Kind::Change, row.id).range().after(&keys.change(row.id, after));
    view.visit(&range, Direction::Forward, |_, value| {
        size_bytes += value.len();
        changes.push(record::decode::<CardChange>(value)?);
        Ok(if size_bytes < PAGE_SIZE_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
    })?;
    Ok(BookAnswer::Changes { book: row.book, changes, has_more: size_bytes >= PAGE_SIZE_BYTES_MAX })
}

/// What the cards of an account use of its quota.
pub(crate) fn size_bytes(view: &ReadView<'_>, account: AccountId) -> Result<u64, EngineError> {
    let totals: Option<Totals> = view.get_record(&Keys::new(view.space(), Some(account)).of(Kind::Totals))?;
    Ok(totals.map_or(0, |totals| totals.size_bytes))
}

/// The text of an account's card in [`DETAILS_BOOK`].
pub(crate) fn details(view: &ReadView<'_>, account: AccountId) -> Result<Option<String>, EngineError> {
    let keys = Keys::new(view.space(), None);
    let Some(book) = keys.book_row(view, DETAILS_BOOK)? else { return Ok(None) };
    let change = keys.last_change(view, book.id, &securanet_model::contacts::account_card_name(account))?;
    Ok(change.and_then(|change| change.card).map(|card| card.text))
}
