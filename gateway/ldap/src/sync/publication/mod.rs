//! Publishes the accounts that no source manages as mail contacts in one OU, for Exchange's address list.
//!
//! Each contact has a mark with the cluster and the account. Only entries with this cluster's mark are changed, and the
//! synchronisation creates no address and no card for them, so reading them back changes nothing.

mod plan;

use std::collections::HashSet;

use securanet_gateway::{
    contacts::{AddressBooks, BookOwner, hex, local},
    model::{
        StoreError, queries,
        source::{Source, SyncReport},
    },
    source::{Publication, SourceFault, Step},
};

pub(super) use self::plan::Wanted;
use self::plan::{ATTRIBUTES, Plan};
use super::{mirror::Mirror, store_fault};
use crate::{
    connection::{Budget, LdapError},
    entry::{MARK, MARK_ATTRIBUTE},
    grammar::{
        filter::Filter,
        request::Search,
        response::{Outcome, RawEntry},
    },
    servers::{Reader, Servers},
};

/// `insufficientAccessRights`
const NO_PERMISSION: i64 = 50;

/// What must be published now; `None` if the source has no OU for it.
pub(super) async fn wanted(books: &AddressBooks, source: &Source) -> Result<Option<Wanted>, StoreError> {
    let Some(unit) = books.store().publication(&source.name).await? else { return Ok(None) };
    wanted_in(books, source, unit).await.map(Some)
}

async fn wanted_in(books: &AddressBooks, source: &Source, unit: String) -> Result<Wanted, StoreError> {
    let Some(cluster) = books.store().read(queries::cluster()).await? else {
        return Err(StoreError::Unavailable("the cluster is not initialised".to_owned()));
    };
    let mark = format!("{MARK} {} account ", hex(&cluster.id));
    Ok(Wanted::new(unit, mark, &local::entries(books.store()).await?, &source.exchange))
}

async fn read_unit(reader: &mut Reader, unit: &str) -> Result<Vec<RawEntry>, LdapError> {
    let search = Search::below(unit, Filter::any(), &[&ATTRIBUTES[..], &["cn", MARK_ATTRIBUTE]].concat());
    let mut entries = Vec::new();
    let mut cookie = Vec::new();
    let mut budget = Budget::LARGE;
    loop {
        let page;
        (page, cookie) = reader.connection.next_page(&search, None, cookie, &mut budget).await?;
        entries.extend(page);
        if cookie.is_empty() {
            return Ok(entries);
        }
    }
}

async fn plan(servers: &Servers, reader: &mut Reader, mirror: &Mirror, wanted: &Wanted) -> Result<Plan, SourceFault> {
    let present = read_unit(reader, &wanted.unit).await.map_err(|error| match error {
        LdapError::Refused(outcome) => SourceFault::new(
            Step::Settings,
            format!("{:?} cannot be read: {outcome}", wanted.unit),
            "create the OU, and give its whole DN with --ou",
        ),
        error => servers.fault(&reader.server, Step::Search, &error),
    })?;
    let others = mirror.entries.values().filter(|entry| !entry.has_mark).flat_map(|entry| &entry.addresses);
    Ok(wanted.compare(&present, &others.map(|address| address.canonical()).collect::<HashSet<_>>()))
}

/// What a publication in this OU would do now.
pub(crate) async fn dry_run(books: &AddressBooks, servers: &Servers, unit: &str) -> Result<Publication, SourceFault> {
    books.check_level(BookOwner::Company).map_err(store_fault)?;
    let mut reader = servers.open().await?;
    let wanted = wanted_in(books, &servers.source, unit.to_owned()).await.map_err(store_fault)?;
    let mirror = Mirror::read(servers, &mut reader).await?;
    let Plan { updates, conflicts, refusal } = plan(servers, &mut reader, &mirror, &wanted).await?;
    let ldif = updates.iter().map(|(update, _)| update.to_ldif()).collect();
    Ok(Publication { changes: updates.into_iter().map(|(_, line)| line).collect(), conflicts, refusal, ldif })
}

/// Writes the differences. A refusal is part of the report; an error is a fault of the connection.
pub(super) async fn run(
    servers: &Servers,
    reader: &mut Reader,
    mirror: &Mirror,
    wanted: &Wanted,
    allow_removals: bool,
    report: &mut SyncReport,
) -> Result<(), SourceFault> {
    let command = format!("securanet source publish {} --ou {:?}", servers.source.name, wanted.unit);
    let Plan { updates, conflicts, refusal } = match plan(servers, reader, mirror, wanted).await {
        Err(fault) if fault.step == Step::Settings => Plan { refusal: Some(fault.to_string()), ..Plan::default() },
        planned => planned?,
    };
    report.conflicts.extend(conflicts);
    report.failure = refusal
        .filter(|_| !allow_removals || updates.is_empty())
        .map(|refusal| format!("nothing is published: {refusal}"));
    for (update, line) in updates {
        if report.failure.is_some() {
            break;
        }
        let outcome = reader
            .connection
            .update(&update)
            .await
            .map_err(|error| servers.fault(&reader.server, Step::Search, &error))?;
        match outcome.code {
            Outcome::SUCCESS => {
                report.changed += 1;
                report.changes.push(line);
            }
            NO_PERMISSION => {
                report.failure = Some(format!(
                    "the domain does not allow {} to write contacts in {:?}; `{command}` prints the two rights to grant",
                    servers.source.reader, wanted.unit
                ));
            }
            _ => report.conflicts.push(format!("cannot {line}: {outcome}")),
        }
    }
    Ok(())
}
