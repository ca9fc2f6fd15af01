//! The company address list: its cards, external contacts, and the details of local accounts.

pub(crate) mod books;
pub(crate) mod details;
mod external;
mod imported;

use std::collections::HashSet;

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    contacts::{BookError, BookOwner, Entry, Field, Needle, fold},
    model::{
        DomainName, Freshness,
        contacts::{BookCommand, BookRefusal, COMPANY_BOOK, Condition},
        directory::DirectoryRefusal,
        queries,
    },
};
use serde::{Deserialize, Serialize};
use tokio::task::consume_budget;
use utoipa::{IntoParams, ToSchema};

use self::{
    external::{EXTERNAL, External, Placed},
    imported::{ImportedCard, Offered, Stored},
};
use crate::{
    Api, ApiError, Problem,
    input::{self, PathParams, QueryParams},
};

const PAGE_CARDS: usize = 1000;

impl From<BookError> for ApiError {
    fn from(error: BookError) -> Self {
        match error {
            BookError::Store(error) => error.into(),
            BookError::Refused(BookRefusal::Account(refusal)) => refusal.into(),
            BookError::Refused(refusal @ (BookRefusal::NoBook | BookRefusal::NoCard)) => {
                Self::new(StatusCode::NOT_FOUND, refusal)
            }
            BookError::Refused(refusal) => Self::unprocessable(refusal),
        }
    }
}

/// A card of the company address list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ContactView {
    /// Its id.
    id: String,
    /// `account`, `list`, `external` or `source NAME`.
    origin: String,
    /// The local domain that it belongs to.
    domain: Option<String>,
    /// Its display name.
    name: String,
    /// Its first address.
    address: String,
    /// Its first business telephone number.
    phone: String,
    /// The card.
    vcard: String,
}

impl ContactView {
    fn of(entry: &Entry) -> Self {
        let contact = entry.contact();
        let id = entry.card.uid.clone();
        let origin = id.split_once('_').or(id.split_once('-')).map_or("", |(origin, _)| origin).replacen('-', " ", 1);
        let [name, address, phone] =
            [Field::Name, Field::Email, Field::Phone].map(|field| contact.get(field).to_owned());
        Self {
            id,
            origin,
            domain: entry.card.domain.as_ref().map(ToString::to_string),
            name,
            address,
            phone,
            vcard: entry.card.text.clone(),
        }
    }
}

/// A page of the company address list.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct Selection {
    /// Only cards with this text in any field.
    search: Option<String>,
    /// The last id of the previous page.
    after: Option<String>,
}

/// Lists up to 1,000 cards of the company address list, by id; an empty page is the last.
#[utoipa::path(get, path = "/v1/contacts", params(Selection), responses((status = 200, body = [ContactView])))]
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(Selection { search, after }): QueryParams<Selection>,
) -> Result<Json<Vec<ContactView>>, ApiError> {
    let copy = api.books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await?;
    let needles = Needle::of_search(&search.unwrap_or_default());
    let after = after.map(|id| format!("{id}.vcf")).unwrap_or_default();
    Ok(Json(
        copy.candidates(Some(&needles), &after).take(PAGE_CARDS).map(|(_, entry)| ContactView::of(entry)).collect(),
    ))
}

/// External contacts.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewContacts {
    /// One vCard each. It replaces the contact with its first address.
    #[serde(default)]
    cards: Vec<String>,
    /// Cards of a file. Each replaces only the contact with its name and its first address.
    #[serde(default)]
    imported: Vec<ImportedCard>,
    /// The local domain that they belong to; without one, all accounts see them.
    domain: Option<String>,
}

/// Adds external contacts. A card above 32 KiB loses its photo.
#[utoipa::path(post, path = "/v1/contacts", request_body = NewContacts,
    responses((status = 200, body = Stored), (status = 422, body = Problem)))]
pub(crate) async fn add(
    State(api): State<Api>,
    input::Json(new): input::Json<NewContacts>,
) -> Result<Json<Stored>, ApiError> {
    let domain = new.domain.as_deref().map(|name| DomainName::parse(name.trim())).transpose()?;
    if let Some(name) = &domain
        && api.client.read(queries::domain(name.clone())).await?.is_none()
    {
        return Err(DirectoryRefusal::ForeignDomain(name.clone()).into());
    }
    let mut stored = Stored::default();
    let mut contacts = Vec::new();
    for offered in Offered::all(&new.cards, &new.imported) {
        match External::parse(offered, domain.as_ref()) {
            Ok(contact) => contacts.push(contact),
            Err(refusal) => stored.refused.push(refusal),
        }
        consume_budget().await;
    }
    let book = api.books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await?;
    let mut taken = HashSet::new();
    let mut slots = Vec::new();
    for contact in &contacts {
        slots.push(contact.slot(&book, &mut taken));
        consume_budget().await;
    }
    drop(book);
    let mut places = Vec::new();
    let mut commands = Vec::new();
    for (contact, slot) in contacts.into_iter().zip(slots) {
        let Placed { place, command, notes } = contact.into_command(slot);
        stored.notes.extend(notes);
        places.push(place);
        commands.push(command);
        consume_budget().await;
    }
    let replies = api.books.change_all(BookOwner::Company, COMPANY_BOOK, commands).await?;
    places.iter().zip(replies).for_each(|(place, reply)| stored.count(place, reply));
    Ok(Json(stored))
}

/// Removes the external contacts with this id or first address. People who share an address are removed by id.
#[utoipa::path(delete, path = "/v1/contacts/{contact}", params(("contact" = String, Path)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub(crate) async fn remove(
    State(api): State<Api>,
    PathParams(contact): PathParams<String>,
) -> Result<StatusCode, ApiError> {
    let copy = api.books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await?;
    let folded = fold(contact.trim());
    let named = copy.candidates(None, "").filter(|(index, entry)| {
        entry.name.starts_with(EXTERNAL)
            && (entry.card.uid == folded || index.values(Field::Email).next() == Some(&folded))
    });
    let named: Vec<_> = named.map(|(_, entry)| entry.clone()).collect();
    drop(copy);
    if named.iter().map(|entry| &entry.card.domain).collect::<HashSet<_>>().len() < named.len() {
        return Err(ApiError::conflict(format!("{} contacts have the address {contact}", named.len())).remedy(
            format!("remove one with `securanet contact remove ID`; `securanet contact list {contact}` shows the ids"),
        ));
    }
    let commands: Vec<_> =
        named.iter().map(|entry| BookCommand::DeleteCard(entry.name.clone(), Condition::None)).collect();
    if commands.is_empty() {
        return Err(ApiError::not_found(format!("external contact {contact}")).remedy(
            "hide an account with `securanet contact set ADDRESS --hidden true`, and an entry of a source there",
        ));
    }
    api.books.change_all(BookOwner::Company, COMPANY_BOOK, commands).await?;
    Ok(StatusCode::NO_CONTENT)
}
