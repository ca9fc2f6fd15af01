//! The cards of a source in the company address list: all entries with an address, wherever their mailbox is.

use securanet_gateway::{
    contacts::{AddressBooks, BookError, BookOwner, CompanyCard, hex, source_prefix},
    model::source::{Source, SyncReport},
};

use super::{Domains, mirror::Mirror};
use crate::entry::{Class, Entry};

fn card(prefix: &str, entry: &Entry, domains: &Domains) -> Option<CompanyCard> {
    let address = entry.addresses.first().filter(|_| !entry.is_hidden && !domains.is_own_contact(entry))?;
    let local = domains.local_form(address).filter(|_| entry.class != Class::Contact);
    let name = format!("{prefix}{}", hex(entry.id.as_bytes()));
    let mut contact = entry.contact.clone();
    contact.add_aliases(&entry.addresses[1..]);
    Some(CompanyCard::new(&name, &contact, local.map(|address| address.domain().clone())))
}

/// Adds the differences to the report, and writes them unless this is a dry run.
pub(super) async fn update(
    books: &AddressBooks,
    source: &Source,
    mirror: &Mirror,
    is_dry_run: bool,
    report: &mut SyncReport,
) -> Result<(), BookError> {
    if books.check_level(BookOwner::Company).is_err() {
        return Ok(());
    }
    let prefix = source_prefix(&source.name);
    let domains = Domains::read(books.store(), &source.exchange).await?;
    let wanted = mirror.entries.values().filter_map(|entry| card(&prefix, entry, &domains)).collect();
    let commands = books.company_changes(|name| name.starts_with(&prefix), wanted).await?;
    if commands.is_empty() {
        return Ok(());
    }
    report.changes.push(format!("update {} cards of the company address list", commands.len()));
    report.changed += 1;
    if !is_dry_run && let Some(reason) = books.change_company(commands).await? {
        report.conflicts.push(format!("a card is not in the company address list: {reason}"));
    }
    Ok(())
}
