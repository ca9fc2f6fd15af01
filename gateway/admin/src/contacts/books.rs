//! The personal address books of an account, for export and import.

use axum::{Json, extract::State};
use securanet_gateway::{
    contacts::{BookError, BookOwner, card_name, vcard::VCard},
    model::{
        Freshness,
        contacts::{BookCommand, CARD_BYTES_MAX, Condition},
    },
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::Stored;
use crate::{
    Api, ApiError, Problem, accounts,
    input::{self, PathParams, QueryParams},
};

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
    cards: Vec<String>,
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
    input::Json(NewCards { title, description, cards }): input::Json<NewCards>,
) -> Result<Json<Stored>, ApiError> {
    let owner = BookOwner::of(&accounts::find(&api, &address).await?);
    api.books.change(owner, &book, BookCommand::Put { is_new: false, title, description }).await?;
    let mut stored = Stored::default();
    let mut names = Vec::new();
    let mut commands = Vec::new();
    for text in &cards {
        let card = match VCard::parse(text) {
            Ok(card) if card.version().is_some() && text.len() <= CARD_BYTES_MAX => card,
            parsed => {
                let reason = parsed.map_or_else(
                    |error| error.to_string(),
                    |card| format!("{}: not vCard 3 or 4, or larger than 1 MiB", card.uid().unwrap_or("a card")),
                );
                stored.refused.push(reason);
                continue;
            }
        };
        let name = card_name("import-", card.uid().unwrap_or(text));
        let new = api.books.prepare(owner, card.uid().unwrap_or(&name), text).await.map_err(BookError::Store)?;
        names.push(new.uid.clone());
        commands.push(BookCommand::PutCard(name, new, Condition::Absent));
    }
    let replies = api.books.change_all(owner, &book, commands).await?;
    names.iter().zip(replies).for_each(|(name, reply)| stored.count(name, reply));
    Ok(Json(stored))
}
