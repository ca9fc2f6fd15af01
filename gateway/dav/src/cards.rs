//! GET, PUT and DELETE of a card, and the forms in which a client can request one.

use std::cmp::Reverse;

use securanet_gateway::{
    contacts::{
        BookError, from_hex, hex,
        vcard::{self, VCard, Version},
    },
    model::contacts::{BookCommand, BookRefusal, BookReply, CardTag, Condition},
};
use securanet_web::{Request, Response, StatusCode, header};

use crate::{
    path::{BookPath, Resource},
    refusal::Refusal,
    session::Session,
    xml::{CARDDAV, Element},
};

pub(crate) const MEDIA_TYPE: &str = "text/vcard; charset=utf-8";
/// Properties that a request for a part of each card may name.
const PARTS_MAX: usize = 100;

pub(crate) fn entity_tag(tag: CardTag) -> String {
    format!("\"{}\"", hex(&tag.0))
}

/// The strong tags in a header field.
fn tags_in(field: &str) -> Vec<CardTag> {
    field.split(',').filter_map(|tag| Some(CardTag(from_hex(tag.trim().trim_matches('"'))?.try_into().ok()?))).collect()
}

/// The form in which cards are requested (RFC 6352 10.4).
pub(crate) struct AddressData {
    version: Version,
    /// Only these properties, each with whether its value is wanted; empty: all.
    properties: Vec<(String, bool)>,
}

impl AddressData {
    /// `unnamed`: the version for a request that names none.
    pub(crate) fn of(element: &Element, unnamed: Version) -> Result<Self, Refusal> {
        let unsupported = || Refusal::carddav("supported-address-data");
        if element
            .attribute("content-type")
            .is_some_and(|kind| !kind.to_ascii_lowercase().contains("vcard") || kind.contains('+'))
            || element.children.len() > PARTS_MAX
        {
            return Err(unsupported());
        }
        let version = element.attribute("version").map_or(Some(unnamed), Version::parse).ok_or_else(unsupported)?;
        let property =
            |prop: &Element| Some((prop.attribute("name")?.to_owned(), prop.attribute("novalue") != Some("yes")));
        Ok(Self { version, properties: element.all(CARDDAV, "prop").filter_map(property).collect() })
    }

    /// From the field `Accept` (RFC 9110 12.5.1): the highest weight counts, then a named version, then the order.
    fn accepted(field: &str, unnamed: Version) -> Self {
        let offers = field.to_ascii_lowercase();
        let best =
            offers.split(',').filter_map(offer).min_by_key(|(weight, named)| (Reverse(*weight), named.is_none()));
        Self { version: best.and_then(|(_, named)| named).unwrap_or(unnamed), properties: Vec::new() }
    }

    /// A whole, well-formed card of the requested version is returned as it was stored.
    pub(crate) fn apply(&self, text: String, uid: &str) -> String {
        let text = vcard::in_version(text, self.version, uid);
        if self.properties.is_empty() {
            return text;
        }
        let Ok(mut card) = VCard::parse(&text) else { return text };
        card.retain(|property| self.properties.iter().any(|(name, _)| property.is_named(name)));
        card.clear_values(|property| {
            self.properties.iter().any(|(name, has_value)| !has_value && property.is_named(name))
        });
        card.into_text(self.version)
    }
}

/// The weight in thousandths and the version of a media range in lower case, if a card can satisfy it.
fn offer(range: &str) -> Option<(u16, Option<Version>)> {
    let mut parts = range.split(';').map(str::trim);
    if !["text/vcard", "text/x-vcard", "text/directory", "text/*", "*/*"].contains(&parts.next()?) {
        return None;
    }
    let mut weight = 1000;
    let mut version = None;
    for (name, value) in parts.filter_map(|parameter| parameter.split_once('=')) {
        match name.trim() {
            "version" => version = Some(Version::parse(value.trim().trim_matches('"'))?),
            "q" if !value.starts_with('1') => weight = format!("{:0<3.3}", value.strip_prefix("0.")?).parse().ok()?,
            _ => {}
        }
    }
    (weight > 0).then_some((weight, version))
}

pub(crate) async fn get(
    session: &Session,
    book: &BookPath,
    name: &str,
    request: &Request,
) -> Result<Response, Refusal> {
    let entry = session.open(book).await?.get(name).ok_or(Refusal::NotFound)?;
    let is_known =
        request.header("if-none-match").is_some_and(|field| field == "*" || tags_in(field).contains(&entry.card.tag));
    let response = if is_known {
        Response::empty(StatusCode::NOT_MODIFIED)
    } else {
        let text = session.books.text(session.owner(book), &entry.card).await?;
        Response::new(
            StatusCode::OK,
            MEDIA_TYPE,
            AddressData::accepted(request.header("accept").unwrap_or_default(), session.program.version())
                .apply(text, &entry.card.uid),
        )
    };
    Ok(response
        .with(header::ETAG, &entity_tag(entry.card.tag))
        .with(header::VARY, "Accept, User-Agent")
        .with(header::CACHE_CONTROL, "private, no-cache"))
}

fn condition(request: &Request) -> Result<Condition, Refusal> {
    match (request.header("if-match"), request.header("if-none-match")) {
        (None, None) => Ok(Condition::None),
        (Some("*"), None) => Ok(Condition::Present),
        (Some(field), None) => Ok(Condition::Tagged(tags_in(field))),
        (None, Some("*")) => Ok(Condition::Absent),
        _ => Err(Refusal::bad_request("use either If-Match or If-None-Match: *")),
    }
}

pub(crate) async fn put(
    session: &Session,
    book: &BookPath,
    name: &str,
    request: &Request,
) -> Result<Response, Refusal> {
    let owner = session.writer(book)?;
    let condition = condition(request)?;
    let invalid = || Refusal::carddav("valid-address-data");
    let text = std::str::from_utf8(&request.body).map_err(|_| invalid())?;
    let parsed = VCard::parse(text).map_err(|_| invalid())?;
    parsed.version().ok_or_else(|| Refusal::carddav("supported-address-data"))?;
    session.books.check_level(owner)?;
    // RFC 6352 5.1 requires a UID, but some programs write none.
    let card = session.books.prepare(owner, parsed.uid().unwrap_or(name), text).await?;
    let tag = entity_tag(card.tag);
    match session.books.change(owner, book.name(), BookCommand::PutCard(name.to_owned(), card, condition)).await {
        Ok(BookReply::Created) => Ok(Response::empty(StatusCode::CREATED).with(header::ETAG, &tag)),
        Ok(_) => Ok(Response::empty(StatusCode::NO_CONTENT).with(header::ETAG, &tag)),
        Err(BookError::Refused(BookRefusal::UidConflict(other))) => {
            let href = session.href(&Resource::Card(book.clone(), other));
            Err(Refusal::Precondition(
                StatusCode::CONFLICT,
                format!("<card:no-uid-conflict><d:href>{href}</d:href></card:no-uid-conflict>"),
            ))
        }
        // RFC 4918 9.7.1
        Err(BookError::Refused(refusal @ BookRefusal::NoBook)) => {
            Err(Refusal::Text(StatusCode::CONFLICT, refusal.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn delete(
    session: &Session,
    book: &BookPath,
    name: &str,
    request: &Request,
) -> Result<Response, Refusal> {
    let command = BookCommand::DeleteCard(name.to_owned(), condition(request)?);
    session.books.change(session.writer(book)?, book.name(), command).await?;
    Ok(Response::empty(StatusCode::NO_CONTENT))
}
