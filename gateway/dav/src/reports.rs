//! The reports `addressbook-multiget` and `addressbook-query` (RFC 6352 8.6, 8.7).

use std::time::{Duration, Instant};

use securanet_gateway::{contacts::vcard::VCard, model::StoreError};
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

pub(crate) async fn run(session: Session, book: &BookPath, request: &Request) -> Result<Response, Refusal> {
    let body = xml::parse(&request.body).map_err(Refusal::bad_request)?;
    let wanted = Wanted::of(&body)?;
    let items = match body.name.parts() {
        (CARDDAV, "addressbook-multiget") => multiget(&session, book, &body).await?,
        (CARDDAV, "addressbook-query") => query(&session, book, &body).await?,
        (DAV, "sync-collection") => sync::changes(&session, book, &body).await?,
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

async fn multiget(session: &Session, book: &BookPath, report: &Element) -> Result<Vec<Item>, Refusal> {
    let view = session.open(book).await?;
    let item = |href: &str| {
        let entry = match Resource::parse(href, session.account.id) {
            Some(Resource::Card(other, name)) if other == *book => view.get(&name),
            _ => None,
        };
        entry.map_or_else(|| Item::status(&escape(href), StatusCode::NOT_FOUND), |entry| Item::card(book, &entry))
    };
    Ok(report.all(DAV, "href").map(|href| item(href.text.trim())).collect())
}

async fn query(session: &Session, book: &BookPath, report: &Element) -> Result<Vec<Item>, Refusal> {
    let filter = Filter::of(report.child(CARDDAV, "filter").unwrap_or(&Element::default()))?;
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

/// The matching cards, and whether these are all.
fn search(view: &View, book: &BookPath, filter: &Filter, results_max: usize) -> (Vec<Item>, bool) {
    let needles = filter.needles();
    let began = Instant::now();
    let mut items = Vec::new();
    for (_, entry) in view.copy.candidates(needles.as_deref(), "").filter(|(_, entry)| view.audience.sees(&entry.card))
    {
        let matches = VCard::parse(&entry.card.text).is_ok_and(|card| filter.matches(&card));
        if (matches && items.len() == results_max) || began.elapsed() > SEARCH_TIME_MAX {
            return (items, false);
        }
        items.extend(matches.then(|| Item::card(book, entry)));
    }
    (items, true)
}
