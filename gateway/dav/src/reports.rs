//! The reports `addressbook-multiget` and `addressbook-query` (RFC 6352 8.6, 8.7).

use std::time::{Duration, Instant};

use securanet_gateway::{
    contacts::{Entry, vcard::VCard},
    model::StoreError,
};
use securanet_web::{Request, Response, StatusCode, escape};

use crate::{
    filter::Filter,
    multistatus::{self, Item},
    path::{BookPath, Resource},
    properties::Wanted,
    refusal::Refusal,
    session::{Session, View},
    sync,
    xml::{self, CARDDAV, DAV, Element},
};

/// Results of a search in the company address list.
const DIRECTORY_RESULTS_MAX: usize = 500;
/// After this time a search returns what it has found.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn of_book(session: Session, book: &BookPath, request: &Request) -> Result<Response, Refusal> {
    let body = xml::parse(&request.body).map_err(Refusal::bad_request)?;
    let wanted = Wanted::of(session.program, &body)?;
    let items = match body.name.parts() {
        (CARDDAV, "addressbook-multiget") => multiget(&session, book, None, &body).await?,
        (CARDDAV, "addressbook-query") => query(&session, book, &body).await?,
        (DAV, "sync-collection") => sync::changes(&session, book, &body).await?,
        _ => {
            session.check_exists(&Resource::Book(book.clone())).await?;
            return Err(Refusal::dav("supported-report"));
        }
    };
    Ok(multistatus::respond(session, wanted, items))
}

/// A report that is sent to a card is about that card only (RFC 6352 8.6, 8.7).
pub(crate) async fn of_card(
    session: Session,
    book: &BookPath,
    name: &str,
    request: &Request,
) -> Result<Response, Refusal> {
    let body = xml::parse(&request.body).map_err(Refusal::bad_request)?;
    let wanted = Wanted::of(session.program, &body)?;
    let entry = session.open(book).await?.get(name).ok_or(Refusal::NotFound)?;
    let items = match body.name.parts() {
        (CARDDAV, "addressbook-multiget") => multiget(&session, book, Some(name), &body).await?,
        (CARDDAV, "addressbook-query") => {
            Vec::from_iter(is_match(&entry, &filter_of(&body)?).then(|| Item::card(book, &entry)))
        }
        _ => return Err(Refusal::dav("supported-report")),
    };
    Ok(multistatus::respond(session, wanted, items))
}

/// The number of results that a report allows; `space` is that of its `limit` element.
pub(crate) fn limit(report: &Element, space: &str) -> Result<usize, Refusal> {
    let Some(results) = report.child(space, "limit").and_then(|limit| limit.child(space, "nresults")) else {
        return Ok(usize::MAX);
    };
    let count = results.text.trim().parse().map_err(|_| Refusal::bad_request("nresults is not a number"))?;
    Ok(if count == 0 { usize::MAX } else { count })
}

/// `only`: the name of the one card that may be requested.
async fn multiget(
    session: &Session,
    book: &BookPath,
    only: Option<&str>,
    report: &Element,
) -> Result<Vec<Item>, Refusal> {
    let view = session.open(book).await?;
    let item = |href: &str| {
        let entry = match session.resource(href) {
            Some(Resource::Card(other, name)) if other == *book && only.is_none_or(|only| only == name) => {
                view.get(&name)
            }
            _ => None,
        };
        entry.map_or_else(|| Item::status(&escape(href), StatusCode::NOT_FOUND), |entry| Item::card(book, &entry))
    };
    Ok(report.all(DAV, "href").map(|href| item(href.text.trim())).collect())
}

async fn query(session: &Session, book: &BookPath, report: &Element) -> Result<Vec<Item>, Refusal> {
    let filter = filter_of(report)?;
    let (view, results_max) = match session.open_whole(book).await {
        Ok(view) => (view, usize::MAX),
        Err(Refusal::Text(StatusCode::FORBIDDEN, _) | Refusal::Precondition(..)) => {
            (session.open(book).await?, DIRECTORY_RESULTS_MAX)
        }
        Err(other) => return Err(other),
    };
    let results_max = limit(report, CARDDAV)?.min(results_max);
    let path = book.clone();
    let searched = tokio::task::spawn_blocking(move || search(&view, &path, &filter, results_max)).await;
    let (mut items, is_complete) = searched.map_err(|error| StoreError::Internal(error.to_string()))?;
    items.extend((!is_complete).then(|| Item::truncated(session, book)));
    Ok(items)
}

fn filter_of(report: &Element) -> Result<Filter, Refusal> {
    Filter::of(report.child(CARDDAV, "filter").unwrap_or(&Element::default()))
}

fn is_match(entry: &Entry, filter: &Filter) -> bool {
    VCard::parse(&entry.card.text).is_ok_and(|card| filter.matches(&card))
}

/// The matching cards, and whether these are all.
fn search(view: &View, book: &BookPath, filter: &Filter, results_max: usize) -> (Vec<Item>, bool) {
    let needles = filter.needles();
    let began = Instant::now();
    let mut items = Vec::new();
    for (_, entry) in view.copy.candidates(needles.as_deref(), "").filter(|(_, entry)| view.audience.sees(&entry.card))
    {
        let matches = is_match(entry, filter);
        if (matches && items.len() == results_max) || began.elapsed() > SEARCH_TIME_MAX {
            return (items, false);
        }
        items.extend(matches.then(|| Item::card(book, entry)));
    }
    (items, true)
}
