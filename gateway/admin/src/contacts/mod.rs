//! The company address list: its cards, external contacts, and the details of local accounts.

pub(crate) mod books;
pub(crate) mod details;

use axum::{Json, extract::State, http::StatusCode};
use securanet_gateway::{
    contacts::{
        BookError, BookOwner, CompanyCard, Entry, Field, Needle, card_name, fold,
        vcard::{VCard, Version},
    },
    model::{
        DomainName, Freshness,
        contacts::{BookCommand, BookRefusal, BookReply, COMPANY_BOOK, COMPANY_CARD_BYTES_MAX, Condition},
        directory::DirectoryRefusal,
        queries,
    },
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::{
    Api, ApiError, Problem,
    input::{self, PathParams, QueryParams},
};

const EXTERNAL: &str = "external-";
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
    let needles = [Needle::anywhere(&fold(search.unwrap_or_default().trim()))];
    let after = after.map(|id| format!("{id}.vcf")).unwrap_or_default();
    Ok(Json(
        copy.candidates(Some(&needles), &after).take(PAGE_CARDS).map(|(_, entry)| ContactView::of(entry)).collect(),
    ))
}

/// External contacts.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewContacts {
    /// One vCard each.
    cards: Vec<String>,
    /// The local domain that they belong to; without one, all accounts see them.
    domain: Option<String>,
}

/// The result of storing cards.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct Stored {
    /// New cards.
    added: u64,
    /// Cards that replaced others.
    changed: u64,
    /// Cards that were there already.
    present: u64,
    /// The other cards, each with the reason.
    refused: Vec<String>,
}

impl Stored {
    fn count(&mut self, name: &str, reply: BookReply) {
        match reply {
            BookReply::Created => self.added += 1,
            BookReply::Changed => self.changed += 1,
            BookReply::Unchanged | BookReply::Refused(BookRefusal::ConditionFailed | BookRefusal::UidConflict(_)) => {
                self.present += 1
            }
            BookReply::Refused(refusal) => self.refused.push(format!("{name}: {refusal}")),
        }
    }
}

/// An external contact is identified by its first address, or else by its name.
fn external(mut card: VCard, domain: Option<&DomainName>) -> Result<(String, CompanyCard), String> {
    let contact = card.contact();
    let identity =
        [Field::Email, Field::Name].map(|field| contact.get(field)).into_iter().find(|text| !text.is_empty());
    let identity = identity.ok_or("a card has no name and no address")?;
    let name = card_name(EXTERNAL, &format!("{} {}", domain.map_or("", DomainName::as_str), identity.to_lowercase()));
    let uid = name.trim_end_matches(".vcf").to_owned();
    card.set_uid(&uid);
    let mut text = card.clone().into_text(Version::Three);
    if text.len() > COMPANY_CARD_BYTES_MAX {
        card.retain(|property| !["PHOTO", "LOGO", "SOUND"].iter().any(|name| property.is_named(name)));
        text = card.into_text(Version::Three);
    }
    Ok((identity.to_owned(), CompanyCard { uid, text, domain: domain.cloned() }))
}

/// Adds external contacts; one with the same first address is replaced. A card above 32 KiB loses its photo.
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
    let mut names = Vec::new();
    let mut commands = Vec::new();
    for text in &new.cards {
        match VCard::parse(text).map_err(|error| error.to_string()).and_then(|card| external(card, domain.as_ref())) {
            Ok((name, card)) => {
                names.push(name);
                commands.push(card.put());
            }
            Err(reason) => stored.refused.push(reason),
        }
        tokio::task::consume_budget().await;
    }
    let replies = api.books.change_all(BookOwner::Company, COMPANY_BOOK, commands).await?;
    names.iter().zip(replies).for_each(|(name, reply)| stored.count(name, reply));
    Ok(Json(stored))
}

/// Removes the external contacts with this id or first address.
#[utoipa::path(delete, path = "/v1/contacts/{contact}", params(("contact" = String, Path)),
    responses((status = 204), (status = 404, body = Problem)))]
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
    let commands: Vec<_> =
        named.map(|(_, entry)| BookCommand::DeleteCard(entry.name.clone(), Condition::None)).collect();
    drop(copy);
    if commands.is_empty() {
        return Err(ApiError::not_found(format!("external contact {contact}")).remedy(
            "hide an account with `securanet contact set ADDRESS --hidden true`, and an entry of a source there",
        ));
    }
    api.books.change_all(BookOwner::Company, COMPANY_BOOK, commands).await?;
    Ok(StatusCode::NO_CONTENT)
}
