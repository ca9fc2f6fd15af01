//! Keeps the cards of this server's own accounts and lists in the company address list.
//!
//! The store that leads the directory group does it after each change of the directory, so nothing crosses the WAN
//! but the changed cards. It reads the accounts and lists that the directory's table of changes names; all of them
//! only if that table cannot say, if an alias is gone, after [`COMPARE_ALL_AFTER`], and daily.

#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use securanet_model::{
    Address, Freshness, GroupId, StoreError,
    changes::{CardOwner, Changed, Cursor, OwnedEntry},
    contacts::{BookCommand, COMPANY_BOOK, Condition, DETAILS_BOOK, LocalEntry, account_card_name},
    level::Level,
    queries,
    request::Topic,
};
use tokio::time::{Instant, sleep};

use super::{
    AddressBooks, BookError, BookOwner, CompanyCard, Contact, Field, Kind, card_name,
    company::{is_own_card, replacing},
    comparable,
    copy::BookCopy,
    source_prefix,
    vcard::VCard,
};
use crate::store::client::StoreClient;

/// Changes within this time are handled together.
const PAUSE: Duration = Duration::from_millis(500);
/// After a run the task also pauses this many times as long as the run took, up to [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// This long after it became the leader, a store compares all cards again: a former leader may have written an old card.
const COMPARE_ALL_AFTER: Duration = Duration::from_secs(3600);
/// Interval of further comparisons, for a change of the leader that was too short to be noticed.
const COMPARE_ALL_EVERY: Duration = Duration::from_secs(24 * 3600);

/// All accounts and lists that no source manages.
///
/// # Errors
/// [`StoreError`].
pub async fn entries(store: &StoreClient) -> Result<Vec<LocalEntry>, StoreError> {
    let mut entries = Vec::new();
    let mut after = None;
    loop {
        let (page, next) = store.read(queries::local_entries(after)).await?;
        entries.extend(page);
        after = next;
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
    contact.add_aliases(&entry.aliases);
    let name = entry.account.map_or_else(|| list_card_name(&entry.address), account_card_name);
    Some(CompanyCard::new(&name, &contact, Some(entry.address.domain().clone())))
}

fn list_card_name(list: &Address) -> String {
    card_name("list-", &list.canonical())
}

/// Runs after each change of the directory while `is_leader` holds; never returns.
pub async fn follow(books: &AddressBooks, is_leader: impl Fn() -> bool) {
    let changes = books.store.store().watch(Topic::Directory);
    let mut done = None;
    let mut progress = None;
    let mut compare_all_at = Instant::now() + COMPARE_ALL_AFTER;
    loop {
        sleep(PAUSE).await;
        let seen = Some(*changes.borrow());
        let began = Instant::now();
        if !is_leader() || books.check_level(BookOwner::Company).is_err() {
            done = None;
            progress = None;
            compare_all_at = began + COMPARE_ALL_AFTER;
        } else if began >= compare_all_at {
            done = None;
            progress = None;
            compare_all_at = began + COMPARE_ALL_EVERY;
        } else if done != seen {
            match run(books, progress).await {
                Ok(reached) => {
                    done = seen;
                    progress = reached;
                }
                Err(error) => tracing::debug!(%error, "company address list not updated, retrying"),
            }
            sleep((began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }
}

/// Brings the cards up to date. Without a result, the next run compares all cards.
async fn run(books: &AddressBooks, mut progress: Option<Cursor>) -> Result<Option<Cursor>, BookError> {
    if books.store.store().level(GroupId::DIRECTORY) < Level::CHANGES {
        return update_all(books).await.map(|_| None);
    }
    loop {
        let Changed { rows, cursor, has_more } = books.store.read(queries::changed_entries(progress)).await?;
        let changed = match rows.filter(|_| progress.is_some()) {
            Some(changed) if !has_stale_alias(books, &changed).await? => changed,
            _ => {
                let is_complete = update_all(books).await?;
                return Ok(is_complete.then_some(cursor));
            }
        };
        progress = update_changed(books, changed).await?.then_some(cursor);
        if !has_more {
            return Ok(progress);
        }
    }
}

/// Whether a card has one of the changed addresses as an alias. The table of changes does not say whose alias it was.
async fn has_stale_alias(books: &AddressBooks, changed: &[OwnedEntry]) -> Result<bool, BookError> {
    let address = |(owner, _): &OwnedEntry| match owner {
        CardOwner::List(address) => Some(comparable(Field::Alias, &address.to_string())),
        CardOwner::Account(_) => None,
    };
    let addresses: HashSet<_> = changed.iter().filter_map(address).collect();
    if addresses.is_empty() {
        return Ok(false);
    }
    let copy = books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await?;
    Ok(addresses.iter().any(|address| copy.has_own_alias(address)))
}

/// Returns whether all cards were stored.
async fn update_all(books: &AddressBooks) -> Result<bool, BookError> {
    let cards = entries(&books.store).await?.iter().filter_map(card_of).collect();
    let is_complete = replace(books, None, cards).await?;
    remove_unused_details(books).await?;
    Ok(is_complete)
}

/// Returns whether all cards were stored.
async fn update_changed(books: &AddressBooks, changed: Vec<OwnedEntry>) -> Result<bool, BookError> {
    let name_of = |owner| match owner {
        CardOwner::Account(account) => account_card_name(account),
        CardOwner::List(list) => list_card_name(&list),
    };
    let changed: HashMap<_, _> = changed.into_iter().map(|(owner, entry)| (name_of(owner), entry)).collect();
    let cards = changed.values().flatten().filter_map(card_of).collect();
    let names = changed.keys().cloned().collect();
    let is_complete = replace(books, Some(names), cards).await?;
    let details = books.open(BookOwner::Company, DETAILS_BOOK, Freshness::Now).await?;
    let has_unused_details = changed.iter().any(|(name, entry)| entry.is_none() && details.get(name).is_some());
    drop(details);
    if has_unused_details {
        remove_unused_details(books).await?;
    }
    Ok(is_complete)
}

/// Replaces the cards with these names, or all own cards, and removes those of removed sources. Returns whether all were
/// stored.
async fn replace(books: &AddressBooks, names: Option<Vec<String>>, cards: Vec<CompanyCard>) -> Result<bool, BookError> {
    let sources: Vec<_> =
        books.store.sources(Freshness::Now).await?.iter().map(|source| source_prefix(&source.name)).collect();
    let copy = books.open(BookOwner::Company, COMPANY_BOOK, Freshness::Now).await?;
    let mut commands = match names {
        Some(names) => replacing(names.iter().filter_map(|name| copy.get(name)), cards),
        None => replacing(copy.entries().filter(|entry| is_own_card(&entry.name)), cards),
    };
    let removed = cards_of_removed_sources(&copy, &sources);
    drop(copy);
    commands.extend(removed.into_iter().map(|name| BookCommand::DeleteCard(name, Condition::None)));
    let refusal = books.change_company(commands).await?;
    if let Some(reason) = &refusal {
        tracing::warn!(reason, "card not added to the company address list");
    }
    Ok(refusal.is_none())
}

/// The names of the cards of other sources than those with these prefixes, whose cards are skipped.
fn cards_of_removed_sources(copy: &BookCopy, prefixes: &[String]) -> Vec<String> {
    let mut names = Vec::new();
    let mut after = "source-".to_owned();
    loop {
        let next = copy.candidates(None, &after).next().map(|(_, entry)| entry.name.clone());
        let Some(name) = next.filter(|name| name.starts_with("source-")) else { return names };
        after = match prefixes.iter().find(|prefix| name.starts_with(prefix.as_str())) {
            Some(prefix) => format!("{prefix}{}", char::MAX).max(name),
            None => {
                names.push(name.clone());
                name
            }
        };
    }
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
