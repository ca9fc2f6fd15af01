//! Synchronises the users, groups and contacts of a source into the directory.
//!
//! One gateway at a time has the lease of a source. It keeps a copy of the entries in memory ([`mirror`]), compares all of
//! them with the directory after each change ([`plan`], [`claims`], [`groups`], [`relations`]), and writes the differences ([`apply`]). Nothing but
//! the lease is handed over: another gateway begins with a full read, and finds nothing left to do for what was applied.

mod apply;
mod cards;
mod changes;
mod claims;
mod domains;
mod groups;
mod mirror;
mod plan;
pub(crate) mod publication;
mod read;
mod references;
mod relations;
mod removals;
mod scope;
mod session;
#[cfg(test)]
mod tests;

use std::time::Duration;

use securanet_gateway::{
    clock,
    contacts::AddressBooks,
    model::{
        Freshness, StoreError,
        directory::DirectoryReply,
        limits::DIRECTORY_LAG_MILLIS,
        source::{SYNC_LEASE_MILLIS, SourceCommand, SyncReport},
    },
    source::{SourceFault, Step},
};
use tokio::time::{sleep, timeout};

use self::{apply::Run, mirror::Mirror, session::Session};
pub(crate) use self::{domains::Domains, read::read_entry};
use crate::{Ldap, metric, servers::Servers};

/// Pause after a failure, and between looks at the lease of another gateway.
pub(crate) const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);

/// Synchronises a source whenever this gateway reaches it and gets its lease; never returns.
pub(crate) async fn run(ldap: &Ldap, servers: &Servers) {
    let name = &servers.source.name;
    let by = ldap.worker;
    let mut updates = ldap.known.updates();
    loop {
        updates.borrow_and_update();
        let Ok(state) = ldap.store.source_state(name, Freshness::Within(DIRECTORY_LAG_MILLIS)).await else {
            sleep(RETRY_PAUSE_MIN).await;
            continue;
        };
        if state.requested == 0 {
            drop(updates.changed().await);
            continue;
        }
        if state.lease.is_none_or(|(holder, until)| holder == by || until <= clock::now())
            && let Ok(reader) = servers.open().await
            && take_lease(ldap, servers).await == Ok(true)
        {
            tracing::info!(source = %name, "synchronisation started on this gateway");
            tokio::select! {
                () = Session::new(ldap, servers).run(reader) => {}
                () = keep_lease(ldap, servers) => {}
            }
            metric::synchronised(name, false, 0);
        }
        drop(timeout(RETRY_PAUSE_MIN, updates.changed()).await);
    }
}

async fn take_lease(ldap: &Ldap, servers: &Servers) -> Result<bool, StoreError> {
    let reply = ldap.store.directory(SourceCommand::TakeLease(servers.source.name.clone(), ldap.worker).into()).await?;
    Ok(!matches!(reply, DirectoryReply::Refused(_)))
}

/// Returns when another gateway has taken the lease.
async fn keep_lease(ldap: &Ldap, servers: &Servers) {
    loop {
        sleep(Duration::from_millis(SYNC_LEASE_MILLIS / 2)).await;
        if take_lease(ldap, servers).await == Ok(false) {
            return;
        }
    }
}

/// What a full run would do now.
pub(crate) async fn dry_run(books: &AddressBooks, servers: &Servers) -> Result<SyncReport, SourceFault> {
    let mirror = Mirror::read_for_run(servers, &mut servers.open().await?, books.store()).await?;
    let run = Run { store: books.store(), source: &servers.source, mirror: &mirror, by: None, allow_removals: false };
    let mut report = run.execute().await.map_err(store_fault)?;
    cards::update(books, &servers.source, &mirror, true, &mut report).await.map_err(store_fault)?;
    Ok(report)
}

/// A failure of the directory group during a run.
pub(crate) fn store_fault(error: impl std::fmt::Display) -> SourceFault {
    SourceFault::new(Step::Search, format!("the directory group failed: {error}"), "see `securanet status`")
}
