//! Keeps the cards of this server's own accounts and lists in the company address list.
//!
//! The store that leads the directory group does it after each change of the directory, so nothing crosses the WAN
//! but the changed cards. A run writes only differences, so two of them during a change of leader do no harm.

use std::{collections::HashSet, time::Duration};

use securanet_model::{
    Freshness, StoreError,
    contacts::{BookCommand, Condition, DETAILS_BOOK, LocalEntry, account_card_name},
    request::Topic,
    source::{SourceAnswer, SourceQuery},
};
use tokio::time::{Instant, sleep};

use super::{
    AddressBooks, BookError, BookOwner, CompanyCard, Contact, Field, Kind, card_name, source_prefix, vcard::VCard,
};
use crate::client::{StoreClient, unexpected};

/// Changes within this time are handled together.
const PAUSE: Duration = Duration::from_millis(500);
/// After a run the task also pauses this many times as long as the run took, up to [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// All accounts and lists that no source manages.
///
/// # Errors
/// [`StoreError`].
pub async fn entries(store: &StoreClient) -> Result<Vec<LocalEntry>, StoreError> {
    let (mut entries, mut after) = (Vec::new(), None);
    loop {
        match store.query_source(SourceQuery::Local(after), Freshness::Now).await? {
            SourceAnswer::Local(page, next) => {
                entries.extend(page);
                after = next;
            }
            other => return Err(unexpected(other)),
        }
        if after.is_none() {
            return Ok(entries);
        }
    }
}

/// The contact of an entry; `None` if it is hidden.
#[must_use]
pub fn contact_of(entry: &LocalEntry) -> Option<Contact> {
    let details = entry.details.as_deref().and_then(|text| VCard::parse(text).ok());
    let mut contact = details.map(|card| card.contact()).unwrap_or_default();
    contact.kind = if entry.account.is_some() { Kind::Person } else { Kind::Group };
    contact.remove(Field::Name);
    contact.add(Field::Name, &entry.display_name);
    contact.add(Field::Email, &entry.address.to_string());
    if [Field::Name, Field::GivenName, Field::Surname].iter().all(|field| contact.get(*field).is_empty()) {
        contact.add(Field::Name, &entry.address.to_string());
    }
    contact.get(Field::Hidden).is_empty().then(|| contact.named())
}

fn card_of(entry: &LocalEntry) -> Option<CompanyCard> {
    let mut contact = contact_of(entry)?;
    contact.remove(Field::LegacyName);
    let name = entry.account.map_or_else(|| card_name("list-", &entry.address.canonical()), account_card_name);
    Some(CompanyCard::new(&name, &contact, Some(entry.address.domain().clone())))
}

/// Runs after each change of the directory while `is_leader` holds; never returns.
pub async fn follow(books: &AddressBooks, is_leader: impl Fn() -> bool) {
    let (changes, mut done) = (books.store.store().watch(Topic::Directory), None);
    loop {
        sleep(PAUSE).await;
        let (seen, began) = (Some(*changes.borrow()), Instant::now());
        if !is_leader() || books.check_level(BookOwner::Company).is_err() {
            done = None;
        } else if done != seen {
            match run(books).await {
                Ok(()) => done = seen,
                Err(error) => tracing::debug!(%error, "company address list not updated, retrying"),
            }
            sleep((began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }
}

async fn run(books: &AddressBooks) -> Result<(), BookError> {
    let entries = entries(&books.store).await?;
    let sources: Vec<_> =
        books.store.sources(Freshness::Now).await?.iter().map(|source| source_prefix(&source.name)).collect();
    let is_of_removed_source =
        |name: &str| name.starts_with("source-") && !sources.iter().any(|prefix| name.starts_with(prefix));
    let is_owned = |name: &str| name.starts_with("account-") || name.starts_with("list-") || is_of_removed_source(name);
    let commands = books.company_changes(is_owned, entries.iter().filter_map(card_of).collect()).await?;
    if let Some(reason) = books.change_company(commands).await? {
        tracing::warn!(reason, "card not added to the company address list");
    }
    remove_unused_details(books).await
}

/// The details are read first, so that those of an account that is added meanwhile stay.
async fn remove_unused_details(books: &AddressBooks) -> Result<(), BookError> {
    let details = books.open(BookOwner::Company, DETAILS_BOOK, Freshness::Now).await?;
    let mut unused: HashSet<_> =
        Some(details).iter().flat_map(|copy| copy.entries()).map(|entry| entry.name.clone()).collect();
    if !unused.is_empty() {
        for account in entries(&books.store).await?.iter().filter_map(|entry| entry.account) {
            unused.remove(&account_card_name(account));
        }
    }
    let commands = unused.into_iter().map(|name| BookCommand::DeleteCard(name, Condition::None)).collect();
    Ok(books.change_all(BookOwner::Company, DETAILS_BOOK, commands).await.map(drop)?)
}
