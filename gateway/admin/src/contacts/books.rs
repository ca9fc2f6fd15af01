//! The personal address books of an account, for export and import.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use axum::{Json, extract::State};
use securanet_gateway::{
    contacts::{
        BookCopy, BookError, BookOwner, Entry, Field, card_name, comparable, files::identity, tag_of, vcard::VCard,
    },
    model::{
        Freshness,
        contacts::{BookCommand, BookRefusal, BookReply, CARD_BYTES_MAX, Condition},
    },
};
use serde::{Deserialize, Serialize};
use tokio::task::consume_budget;
use utoipa::{IntoParams, ToSchema};

use super::{ImportedCard, Offered, Stored};
use crate::{
    Api, ApiError, Problem, accounts,
    input::{self, PathParams, QueryParams},
};

/// The beginning of the names of imported cards, and of the UIDs of those made from rows.
const IMPORTED: &str = "import-";
/// A page ends with the card that reaches this size.
const PAGE_BYTES: u64 = 2 * 1024 * 1024;

/// An address book.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct BookView {
    /// Its name in paths.
    name: String,
    /// Its name for people; may be empty.
    title: String,
    /// Its description.
    description: String,
    /// Number of its cards.
    cards: u64,
}

/// A card.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct CardView {
    /// Its name in paths.
    name: String,
    /// Its text as the client sent it.
    vcard: String,
}

/// The start of a page.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct Page {
    /// The name of the last card of the previous page.
    after: Option<String>,
}

/// Cards for a book.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCards {
    /// A new name for people.
    title: Option<String>,
    /// A new description.
    description: Option<String>,
    /// One vCard of version 3 or 4 each.
    #[serde(default)]
    cards: Vec<String>,
    /// Cards of a file. One is refused if the card of another person has its UID.
    #[serde(default)]
    imported: Vec<ImportedCard>,
}

/// Lists the address books of an account.
#[utoipa::path(get, path = "/v1/accounts/{address}/address-books", params(("address" = String, Path)),
    responses((status = 200, body = [BookView]), (status = 404, body = Problem)))]
pub(crate) async fn list_books(
    State(api): State<Api>,
    PathParams(address): PathParams<String>,
) -> Result<Json<Vec<BookView>>, ApiError> {
    let owner = BookOwner::of(&accounts::find(&api, &address).await?);
    // During an upgrade no book exists yet.
    let books =
        if api.books.check_level(owner).is_ok() { api.books.list(owner, Freshness::Now).await? } else { Vec::new() };
    Ok(Json(
        books
            .into_iter()
            .map(|book| BookView {
                name: book.name,
                title: book.title,
                description: book.description,
                cards: book.cards,
            })
            .collect(),
    ))
}

/// Lists a page of the cards of a book, by name; an empty page is the last.
#[utoipa::path(get, path = "/v1/accounts/{address}/address-books/{book}",
    params(("address" = String, Path), ("book" = String, Path), Page),
    responses((status = 200, body = [CardView]), (status = 404, body = Problem)))]
pub(crate) async fn list_cards(
    State(api): State<Api>,
    PathParams((address, book)): PathParams<(String, String)>,
    QueryParams(Page { after }): QueryParams<Page>,
) -> Result<Json<Vec<CardView>>, ApiError> {
    let owner = BookOwner::of(&accounts::find(&api, &address).await?);
    let copy = api.books.open(owner, &book, Freshness::Now).await?;
    let after = after.unwrap_or_default();
    let mut size_bytes = 0;
    let mut page = Vec::new();
    for (_, entry) in copy.candidates(None, &after) {
        page.push(entry.clone());
        size_bytes += entry.card.size_bytes();
        if size_bytes >= PAGE_BYTES {
            break;
        }
    }
    drop(copy);
    let mut cards = Vec::new();
    for entry in page {
        cards.push(CardView { name: entry.name.clone(), vcard: api.books.text(owner, &entry.card).await? });
    }
    Ok(Json(cards))
}

/// Creates a book if it is missing, and adds the cards whose UID it does not have.
#[utoipa::path(post, path = "/v1/accounts/{address}/address-books/{book}",
    params(("address" = String, Path), ("book" = String, Path)), request_body = NewCards,
    responses((status = 200, body = Stored), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub(crate) async fn add_cards(
    State(api): State<Api>,
    PathParams((address, book)): PathParams<(String, String)>,
    input::Json(NewCards { title, description, cards, imported }): input::Json<NewCards>,
) -> Result<Json<Stored>, ApiError> {
    let owner = BookOwner::of(&accounts::find(&api, &address).await?);
    api.books.change(owner, &book, BookCommand::Put { is_new: false, title, description }).await?;
    let mut stored = Stored::default();
    let mut parsed = Vec::new();
    for offered in Offered::all(&cards, &imported) {
        match parse(offered) {
            Ok(card) => parsed.push((offered, card)),
            Err(reason) => stored.refused.push(offered.refusal(reason)),
        }
        consume_budget().await;
    }
    let mut sent = Vec::new();
    let mut commands = Vec::new();
    let copy = api.books.open(owner, &book, Freshness::Now).await?;
    let present: Vec<_> = parsed.iter().map(|(offered, card)| find(&copy, *offered, card)).collect();
    let without_uid = WithoutUid::of(&copy, &parsed);
    drop(copy);
    for ((offered, card), present) in parsed.iter().zip(present) {
        if let Some(entry) = present {
            count_present(&mut stored, *offered, card, &entry);
        } else if let Some(name) = without_uid.find(*offered, card) {
            let place = offered.place(name);
            stored.notes.push(format!("{place}: the book has {name:?} in a card without a UID, and keeps that"));
            stored.present += 1;
        } else {
            let name = name_of(*offered, card);
            let new = api.books.prepare(owner, card.uid().unwrap_or(&name), offered.text()).await;
            commands.push(BookCommand::PutCard(name, new.map_err(BookError::Store)?, Condition::Absent));
            sent.push((*offered, card));
        }
        consume_budget().await;
    }
    let replies = api.books.change_all(owner, &book, commands).await?;
    let copy = api.books.open(owner, &book, Freshness::Now).await?;
    for ((offered, card), reply) in sent.into_iter().zip(replies) {
        let holder = match &reply {
            BookReply::Refused(BookRefusal::UidConflict(name)) => copy.get(name),
            BookReply::Refused(BookRefusal::ConditionFailed) => copy.get(&name_of(offered, card)),
            BookReply::Created | BookReply::Changed | BookReply::Unchanged | BookReply::Refused(_) => None,
        };
        match holder {
            Some(entry) => count_present(&mut stored, offered, card, entry),
            None => stored.count(&offered.place(card.uid().unwrap_or("a card")), reply),
        }
    }
    Ok(Json(stored))
}

fn parse(offered: Offered<'_>) -> Result<VCard, String> {
    let card = VCard::parse(offered.text()).map_err(|error| error.to_string())?;
    if card.version().is_none() || offered.text().len() > CARD_BYTES_MAX {
        return Err(format!("{}: not vCard 3 or 4, or larger than 1 MiB", card.uid().unwrap_or("a card")));
    }
    Ok(card)
}

fn name_of(offered: Offered<'_>, card: &VCard) -> String {
    card_name(IMPORTED, card.uid().unwrap_or(offered.text()))
}

/// The card that an earlier import has stored, also one by an earlier release.
fn find(copy: &BookCopy, offered: Offered<'_>, card: &VCard) -> Option<Arc<Entry>> {
    let former = || {
        let is_first_row = matches!(offered, Offered::Imported(imported) if imported.namesakes == 0)
            && card.uid().is_some_and(|uid| uid.starts_with(IMPORTED));
        let contact = is_first_row.then(|| card.contact())?;
        let mut entries =
            identity::former_uids(&contact).into_iter().filter_map(|uid| copy.get(&card_name(IMPORTED, &uid)));
        entries.find(|entry| identity::person(&entry.contact()) == identity::person(&contact))
    };
    copy.get(&name_of(offered, card)).or_else(former).cloned()
}

/// The display names of stored cards without a UID, by [`identity::person`]. Earlier releases imported cards so, and an
/// import now gives the same cards a UID.
struct WithoutUid(HashMap<String, Vec<String>>);

impl WithoutUid {
    /// Parses only cards with the name of an offered one, because a file is sent in many requests.
    fn of(copy: &BookCopy, offered: &[(Offered<'_>, VCard)]) -> Self {
        const NAMES: [Field; 2] = [Field::Name, Field::Surname];
        let mut persons = HashMap::<String, Vec<String>>::new();
        // Such a card is stored with its name for a UID.
        let mut entries = copy.candidates(None, "").filter(|(_, entry)| entry.card.uid == entry.name).peekable();
        if entries.peek().is_none() {
            return Self(persons);
        }
        let mut names = HashSet::<String>::new();
        for (_, card) in offered {
            let contact = card.contact();
            names.extend(NAMES.map(|field| comparable(field, contact.get(field))));
        }
        for (index, entry) in entries {
            if NAMES.into_iter().flat_map(|field| index.values(field)).any(|name| names.contains(name))
                && let Ok(card) = VCard::parse(&entry.card.text)
                && card.uid().is_none()
            {
                let contact = card.contact();
                persons.entry(identity::person(&contact)).or_default().push(contact.get(Field::Name).to_owned());
            }
        }
        Self(persons)
    }

    /// The name in the stored card that stands for a card whose UID the import has made.
    fn find(&self, offered: Offered<'_>, card: &VCard) -> Option<&str> {
        let Offered::Imported(imported) = offered else { return None };
        if self.0.is_empty() || !card.uid()?.starts_with(IMPORTED) {
            return None;
        }
        let namesakes = self.0.get(&identity::person(&card.contact()))?;
        namesakes.get(usize::try_from(imported.namesakes).ok()?).map(String::as_str)
    }
}

/// Counts a card whose UID the book has. The book keeps its own, which the user may have changed.
fn count_present(stored: &mut Stored, offered: Offered<'_>, card: &VCard, entry: &Entry) {
    if entry.card.tag != tag_of(offered.text(), None) {
        let holder = entry.contact();
        let place = offered.place(&entry.card.uid);
        let name = holder.get(Field::Name);
        if matches!(offered, Offered::Imported(_)) && !identity::have_anything_in_common(&holder, &card.contact()) {
            stored.refused.push(format!("{place}: the card of {name:?} has its UID; remove the line UID to import it"));
            return;
        }
        stored.notes.push(format!("{place}: the book has {name:?} with other values, and keeps these"));
    }
    stored.present += 1;
}
