//! A search in the books that a client sees (RFC 4511 4.5), with paging (RFC 2696).
//!
//! A cookie names the last card that was examined, so the server keeps no state between pages.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use securanet_gateway::{
    contacts::{AddressBooks, Audience, BookCopy, BookError, BookOwner, Needle},
    model::{
        StoreError,
        contacts::{ANONYMOUS_NETWORKS, BookRefusal, COMPANY_BOOK},
        directory::Account,
        policy::{self, networks_of},
    },
};

use super::{
    BASE,
    code::*,
    entry::{self, Name},
    matching::Matcher,
    outcome,
    session::SEARCH_RESULT,
};
use crate::{
    grammar::{
        control::Control,
        incoming::{Scope, SearchRequest},
        response::{Body, Outcome, RawEntry, Response},
    },
    metric,
};

/// Entries of a search, or of one of its pages, and their bytes.
const ENTRIES_MAX: usize = 500;
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// Time for testing cards.
const TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(super) struct Client<'a> {
    pub(super) account: Option<&'a Account>,
    pub(super) peer: IpAddr,
}

/// The position after a page.
#[derive(Clone, Default)]
struct Cursor {
    /// Entries of all pages so far.
    count: usize,
    book: String,
    card: String,
}

impl Cursor {
    fn parse(cookie: &[u8]) -> Option<Self> {
        if cookie.is_empty() {
            return Some(Self::default());
        }
        let mut parts = std::str::from_utf8(cookie).ok()?.splitn(3, '/');
        Some(Self {
            count: parts.next()?.parse::<u32>().ok()? as usize,
            book: parts.next()?.to_owned(),
            card: parts.next()?.to_owned(),
        })
    }

    /// Own books come first.
    fn has_passed(&self, book: &str) -> bool {
        (book == COMPANY_BOOK, book) < (self.book == COMPANY_BOOK, &self.book)
    }
}

/// A search while it runs.
struct Scan {
    id: i64,
    matcher: Matcher,
    needles: Option<Vec<Needle>>,
    selection: Vec<String>,
    is_types_only: bool,
    /// The only card, in a search with the scope of its entry.
    only: Option<String>,
    count_max: usize,
    time_left: Duration,
    cursor: Cursor,
    output: Vec<u8>,
}

/// All responses to a search.
pub(super) async fn respond(
    books: &Arc<AddressBooks>,
    client: Client<'_>,
    id: i64,
    request: SearchRequest,
    paging: Option<(i64, Vec<u8>)>,
) -> Vec<u8> {
    let began = Instant::now();
    let is_paged = paging.is_some();
    let (mut output, result, cookie) =
        run(books, client, id, request, paging).await.unwrap_or_else(|refusal| (Vec::new(), refusal, Vec::new()));
    metric::search_served(result.code, began.elapsed());
    let controls = is_paged.then_some(Control::Paging { size: 0, cookie }).into_iter().collect();
    output.extend(Response { id, body: Body::Done(SEARCH_RESULT, result), controls }.encode());
    output
}

fn encode(id: i64, mut entry: RawEntry, is_types_only: bool) -> Vec<u8> {
    entry.attributes.iter_mut().filter(|_| is_types_only).for_each(|(_, values)| values.clear());
    Response { id, body: Body::Entry(entry), controls: Vec::new() }.encode()
}

fn unavailable(error: impl Into<BookError>) -> Outcome {
    tracing::warn!(error = %error.into(), "store request failed, search temporarily refused");
    outcome(UNAVAILABLE, "temporary server error, try again later")
}

/// The entries, the result, and the cookie.
async fn run(
    books: &Arc<AddressBooks>,
    client: Client<'_>,
    id: i64,
    request: SearchRequest,
    paging: Option<(i64, Vec<u8>)>,
) -> Result<(Vec<u8>, Outcome, Vec<u8>), Outcome> {
    let no_entry = || outcome(NO_SUCH_OBJECT, format!("the search base is {BASE}"));
    let name = Name::parse(&request.base).ok_or_else(no_entry)?;
    let success = outcome(SUCCESS, "");
    if request.scope == Scope::Base && !matches!(name, Name::Card(..)) {
        let matches = Matcher::new(&request.filter).matches(&Default::default()) == Some(true);
        let entry = matches.then(|| encode(id, entry::fixed(&name, &request.attributes), request.is_types_only));
        return Ok((entry.unwrap_or_default(), success, Vec::new()));
    }
    let (mut visible, audience) = visible_books(books, client).await?;
    // A page of size 0 ends a paged search.
    if paging.as_ref().is_some_and(|(size, _)| *size <= 0)
        || (request.scope == Scope::OneLevel && matches!(name, Name::Card(..)))
    {
        return Ok((Vec::new(), success, Vec::new()));
    }
    let limit = |value: i64| usize::try_from(value).ok().filter(|value| *value > 0).unwrap_or(usize::MAX);
    let (page_size, cookie) = paging.as_ref().map_or((0, &[][..]), |(size, cookie)| (*size, cookie));
    let cursor = Cursor::parse(cookie).ok_or_else(|| outcome(PROTOCOL_ERROR, "the cookie is invalid"))?;
    let count_max = (cursor.count + limit(page_size).min(ENTRIES_MAX)).min(limit(request.size_limit));
    let mut scan = Scan::new(id, &request, cursor, count_max);
    if let Name::Card(book, card) = name {
        visible.retain(|(_, other)| *other == book);
        scan.only = Some(card);
    }
    let mut ended = if scan.only.is_some() { NO_SUCH_OBJECT } else { SUCCESS };
    visible.retain(|(_, book)| !scan.cursor.has_passed(book));
    for (owner, book) in visible {
        let copy = match books.open(owner, &book, AddressBooks::FOR_SEARCH).await {
            Err(BookError::Refused(BookRefusal::NoBook)) => continue,
            copy => copy.map_err(unavailable)?,
        };
        let audience = if owner == BookOwner::Company { audience.clone() } else { Audience::All };
        let scanned = tokio::task::spawn_blocking(move || (scan.book(&copy, &audience), scan)).await;
        (ended, scan) = scanned.map_err(|error| unavailable(StoreError::Internal(error.to_string())))?;
        if ended != SUCCESS {
            break;
        }
    }
    let Cursor { count, book, card } = scan.cursor;
    Ok(match ended {
        SIZE_LIMIT_EXCEEDED if paging.is_some() && count < limit(request.size_limit) => {
            (scan.output, success, format!("{count}/{book}/{card}").into())
        }
        SIZE_LIMIT_EXCEEDED => {
            (scan.output, outcome(ended, "more entries match: type more of the name, or use paging"), Vec::new())
        }
        NO_SUCH_OBJECT => return Err(no_entry()),
        _ => (scan.output, outcome(ended, ""), Vec::new()),
    })
}

/// The books in the order of the search, and the visible part of the company's.
async fn visible_books(
    books: &AddressBooks,
    client: Client<'_>,
) -> Result<(Vec<(BookOwner, String)>, Audience), Outcome> {
    let mut visible = Vec::new();
    if let Some(account) = client.account {
        let own = books.list(BookOwner::of(account), AddressBooks::FOR_SEARCH).await.map_err(unavailable)?;
        visible.extend(own.into_iter().filter(|book| book.cards > 0).map(|book| (BookOwner::of(account), book.name)));
    } else {
        let networks = books.store().policy(ANONYMOUS_NETWORKS, policy::Scope::Cluster).await.map_err(unavailable)?;
        if !networks_of(&networks).iter().flatten().any(|network| network.contains(client.peer)) {
            return Err(outcome(INSUFFICIENT_ACCESS_RIGHTS, "bind with your address and password"));
        }
    }
    let audience = Audience::of(books.store(), client.account).await.map_err(unavailable)?;
    visible.extend((audience != Audience::Nothing).then(|| (BookOwner::Company, COMPANY_BOOK.to_owned())));
    Ok((visible, audience))
}

impl Scan {
    fn new(id: i64, request: &SearchRequest, cursor: Cursor, count_max: usize) -> Self {
        let seconds = u64::try_from(request.time_limit).ok().filter(|seconds| *seconds > 0);
        let matcher = Matcher::new(&request.filter);
        Self {
            id,
            needles: matcher.needles(),
            matcher,
            selection: entry::selection(&request.attributes),
            is_types_only: request.is_types_only,
            only: None,
            count_max,
            time_left: seconds.map_or(TIME_MAX, |seconds| TIME_MAX.min(Duration::from_secs(seconds))),
            cursor,
            output: Vec::new(),
        }
    }

    /// Adds the matching cards of a book; returns the result so far.
    fn book(&mut self, copy: &BookCopy, audience: &Audience) -> i64 {
        let began = Instant::now();
        let book = &copy.book().name;
        if self.only.as_ref().is_some_and(|name| copy.get(name).is_none_or(|entry| !audience.sees(&entry.card))) {
            return NO_SUCH_OBJECT;
        }
        let after = if self.cursor.book == *book { self.cursor.card.clone() } else { String::new() };
        for (number, (index, entry)) in copy.candidates(self.needles.as_deref(), &after).enumerate() {
            if number % 256 == 0 && began.elapsed() > self.time_left {
                return TIME_LIMIT_EXCEEDED;
            }
            let is_named = self.only.as_ref().is_none_or(|name| *name == entry.name);
            if !is_named || self.matcher.matches(index) != Some(true) || !audience.sees(&entry.card) {
                continue;
            }
            if self.cursor.count >= self.count_max || self.output.len() > BYTES_MAX {
                return SIZE_LIMIT_EXCEEDED;
            }
            self.output.extend(encode(self.id, entry::of_card(book, entry, &self.selection), self.is_types_only));
            self.cursor = Cursor { count: self.cursor.count + 1, book: book.clone(), card: entry.name.clone() };
        }
        self.time_left = self.time_left.saturating_sub(began.elapsed());
        SUCCESS
    }
}
