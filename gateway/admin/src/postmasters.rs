//! Reports who gets the mail for `postmaster` and `abuse` of each domain, and whether an operator chose that recipient.
//!
//! These addresses are always accepted (RFC 5321 4.5.1, RFC 2142). Without an active recipient of their own they fall back
//! to `postmaster` of the oldest domain, and then to the oldest active account. So their mail can go to another person when
//! an account is suspended or removed, also by a source. The status warns of that, and the log records each such change.

use std::{collections::HashMap, time::Duration};

use axum::{Json, extract::State};
use futures::{StreamExt, TryStreamExt, stream};
use securanet_gateway::{
    listener::connection::Shutdown,
    model::{
        Address, DomainName, Freshness, StoreError,
        directory::{Domain, Page, Resolution},
        queries,
        request::Topic,
    },
    store::client::StoreClient,
};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use crate::{Api, ApiError};

const POSTMASTER: &str = "postmaster";
const ROLES: [&str; 2] = ["abuse", POSTMASTER];
/// Recipients that are named; a list can have ten thousand.
const NAMED_MAX: usize = 10;
const PAGE_ROWS: u32 = 500;
/// Addresses that are resolved concurrently: 1,000 domains then take 16 to 32 round trips.
const CONCURRENT_MAX: usize = 128;
/// Shortest time between two comparisons. A synchronisation changes the directory many times a second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause is at least so many times as long as the comparison, which limits its load with many domains.
const PAUSE_FACTOR: u32 = 50;
/// Pause after a failed comparison.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// `postmaster` or `abuse` of a domain.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
pub(crate) struct RoleAddress {
    /// The address.
    pub(crate) address: String,
    /// The first ten accounts and remote addresses that get its mail.
    pub(crate) recipients: Vec<String>,
    /// Number of all recipients; with 0 its mail is deferred.
    pub(crate) recipient_count: usize,
    /// Whether an account, alias, list or catch-all leads to them: of this address, or of `postmaster` of the oldest domain.
    pub(crate) chosen: bool,
    /// Why it has no chosen recipient, with the remedy; null if it has one.
    pub(crate) problem: Option<String>,
}

/// Lists the recipients of `postmaster` and `abuse` of all domains, sorted by domain.
#[utoipa::path(get, path = "/v1/postmasters", responses((status = 200, body = [RoleAddress])))]
pub(crate) async fn list(State(api): State<Api>) -> Result<Json<Vec<RoleAddress>>, ApiError> {
    Ok(Json(all(&api.client, Freshness::Now).await?))
}

/// Both addresses of all domains, sorted by domain.
pub(crate) async fn all(client: &StoreClient, freshness: Freshness) -> Result<Vec<RoleAddress>, StoreError> {
    let directory = Directory { client, freshness };
    let domains = directory.domains().await?;
    let Some(oldest) = domains.iter().min_by_key(|domain| domain.id) else { return Ok(Vec::new()) };
    let of_cluster = client.read_as(queries::resolve_postmaster(), freshness).await?;
    let fallback = directory.resolve(POSTMASTER, &oldest.name, &of_cluster).await?;
    let mut lookups = Vec::with_capacity(domains.len() * ROLES.len());
    for domain in &domains {
        lookups.extend(ROLES.map(|role| directory.resolve(role, &domain.name, &of_cluster)));
    }
    let resolved: Vec<Resolved> = stream::iter(lookups).buffered(CONCURRENT_MAX).try_collect().await?;
    Ok(resolved.iter().map(|resolved| resolved.view(&fallback)).collect())
}

/// Writes a warning to the log whenever mail for `postmaster` or `abuse` changes to a recipient that no operator chose.
/// Runs until the node drains.
pub async fn log_postmaster_changes(client: StoreClient, shutdown: Shutdown) {
    tokio::select! {
        () = shutdown.draining() => {}
        () = compare_after_each_change(&client) => {}
    }
}

async fn compare_after_each_change(client: &StoreClient) {
    let mut changes = client.store().watch(Topic::Directory);
    let mut before = Vec::new();
    loop {
        changes.mark_unchanged();
        let began = Instant::now();
        let Ok(now) = all(client, Freshness::Now).await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        let redirected = redirected(&before, &now);
        if let Some((old, new)) = redirected.first() {
            tracing::warn!(
                address = new.address,
                addresses = redirected.len(),
                before = old.recipients.join(", "),
                now = new.recipients.join(", "),
                problem = new.problem,
                "recipient of postmaster or abuse changed"
            );
        }
        before = now;
        sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR)).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// The old and the new state of each address that had recipients, and now has others that are not chosen.
fn redirected<'a>(before: &'a [RoleAddress], now: &'a [RoleAddress]) -> Vec<(&'a RoleAddress, &'a RoleAddress)> {
    let before: HashMap<_, _> = before.iter().map(|old| (old.address.as_str(), old)).collect();
    let pairs = now.iter().filter_map(|new| Some((*before.get(new.address.as_str())?, new)));
    pairs.filter(|(old, new)| !new.chosen && old.recipient_count > 0 && old.recipients != new.recipients).collect()
}

struct Directory<'a> {
    client: &'a StoreClient,
    freshness: Freshness,
}

impl Directory<'_> {
    async fn domains(&self) -> Result<Vec<Domain>, StoreError> {
        let mut domains: Vec<Domain> = Vec::new();
        loop {
            let page = Page { after: domains.last().map(|last| last.name.to_string()), rows_max: PAGE_ROWS };
            let rows = self.client.read_as(queries::domains(page), self.freshness).await?;
            if rows.is_empty() {
                return Ok(domains);
            }
            domains.extend(rows);
        }
    }

    /// `of_cluster` gets the mail of an address without a recipient.
    async fn resolve(&self, role: &str, domain: &DomainName, of_cluster: &Resolution) -> Result<Resolved, StoreError> {
        // A local replica responds without waiting. Thousands of reads would block this thread, and the caller's timeout.
        tokio::task::yield_now().await;
        let address_of =
            |local: &str| Address::new(local, domain.clone()).map_err(|error| StoreError::Internal(error.to_string()));
        let address = address_of(role)?;
        // A subaddress resolves like its base, but has no fallback.
        let subaddress = address_of(&format!("{role}+"))?;
        let own = self.client.read_as(queries::resolve(subaddress.clone()), self.freshness).await?;
        let resolution = if own == Resolution::Unknown {
            of_cluster.clone()
        } else {
            self.client.read_as(queries::resolve(address.clone()), self.freshness).await?
        };
        let own = match own {
            // Unknown addresses may be relayed to Exchange, but these two are not.
            Resolution::Local(_) if is_relayed(&own, &subaddress) && !is_relayed(&resolution, &address) => Own::None,
            Resolution::Local(_) | Resolution::TooMany(_) => Own::Active,
            Resolution::Suspended => Own::Suspended,
            Resolution::Unknown | Resolution::Foreign => Own::None,
        };
        Ok(Resolved { address, resolution, own })
    }
}

fn is_relayed(resolution: &Resolution, address: &Address) -> bool {
    matches!(resolution, Resolution::Local(found) if found.onward.iter().any(|target| target.address == *address))
}

/// The recipient that an address has without the fallback.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Own {
    Active,
    Suspended,
    None,
}

struct Resolved {
    address: Address,
    resolution: Resolution,
    own: Own,
}

impl Resolved {
    /// `fallback` is `postmaster` of the oldest domain.
    fn view(&self, fallback: &Self) -> RoleAddress {
        let (accounts, onward) = match &self.resolution {
            Resolution::Local(found) => (found.accounts.as_slice(), found.onward.as_slice()),
            Resolution::Unknown | Resolution::Suspended | Resolution::Foreign | Resolution::TooMany(_) => {
                Default::default()
            }
        };
        let addresses = accounts.iter().map(|account| &account.address).chain(onward.iter().map(|to| &to.address));
        let recipients: Vec<_> = addresses.take(NAMED_MAX).map(ToString::to_string).collect();
        let problem = self.problem(fallback, &recipients.join(", "));
        RoleAddress {
            address: self.address.to_string(),
            recipients,
            recipient_count: accounts.len() + onward.len(),
            chosen: problem.is_none(),
            problem,
        }
    }

    fn problem(&self, fallback: &Self, recipients: &str) -> Option<String> {
        let Self { address, own, .. } = if self.own == Own::None { fallback } else { self };
        if let Resolution::TooMany(at) = &self.resolution {
            return Some(format!("mail for {address} is deferred, because {at} has too many recipients: remove some"));
        }
        Some(match own {
            Own::Active => return None,
            Own::Suspended | Own::None if recipients.is_empty() => {
                "mail for postmaster and abuse is deferred, because no account is active: add or resume one".to_owned()
            }
            Own::Suspended => format!(
                "mail for {address} goes to {recipients}, because its own recipient is suspended: resume that account, \
                 or give the address another recipient"
            ),
            Own::None => format!(
                "mail for postmaster and abuse goes to {recipients}, the oldest active account: choose its recipient \
                 with `securanet alias add {address} ADDRESS`"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use securanet_gateway::model::directory::{Account, AccountStatus};
    use securanet_test_store::TestStore;

    use super::*;

    /// Returns ann, the oldest account. `old.example` is the oldest domain, but not the first by name.
    fn cluster() -> (Arc<TestStore>, Account) {
        let store = Arc::new(TestStore::new());
        store.create_domain("old.example");
        store.create_domain("new.example");
        let ann = store.create_account("ann@new.example", None);
        store.create_account("bob@new.example", None);
        (store, ann)
    }

    async fn read(store: &Arc<TestStore>) -> Vec<RoleAddress> {
        all(&store.client(), Freshness::Now).await.unwrap()
    }

    fn summary(rows: &[RoleAddress]) -> Vec<String> {
        rows.iter().map(|row| format!("{} {} {}", row.address, row.recipients.join(","), row.chosen)).collect()
    }

    #[tokio::test]
    async fn oldest_account_is_not_a_chosen_recipient_and_its_suspension_is_a_change() {
        let (store, ann) = cluster();
        let before = read(&store).await;
        assert_eq!(
            summary(&before)[..2],
            ["abuse@new.example ann@new.example false", "postmaster@new.example ann@new.example false"]
        );
        let problem = before[0].problem.as_deref().unwrap();
        assert!(problem.contains("`securanet alias add postmaster@old.example ADDRESS`"), "{problem}");
        assert_eq!(redirected(&before, &before), []);

        store.set_status(&ann, AccountStatus::Suspended);
        let now = read(&store).await;
        assert!(now.iter().all(|row| row.recipients == ["bob@new.example"] && !row.chosen), "{now:?}");
        assert_eq!(redirected(&before, &now).len(), 4);
    }

    #[tokio::test]
    async fn postmaster_of_the_oldest_domain_is_chosen_for_all_addresses_without_their_own() {
        let (store, ann) = cluster();
        let before = read(&store).await;
        store.create_account("Postmaster@old.example", None);
        store.create_account("abuse@new.example", None);
        store.set_status(&ann, AccountStatus::Suspended);
        let now = read(&store).await;
        assert_eq!(
            summary(&now),
            [
                "abuse@new.example abuse@new.example true",
                "postmaster@new.example Postmaster@old.example true",
                "abuse@old.example Postmaster@old.example true",
                "postmaster@old.example Postmaster@old.example true",
            ]
        );
        assert_eq!(redirected(&before, &now), []);
    }

    #[tokio::test]
    async fn suspended_recipient_is_reported_with_its_substitute() {
        let (store, _) = cluster();
        let postmaster = store.create_account("postmaster@old.example", None);
        let abuse = store.create_account("abuse@new.example", None);
        store.set_status(&abuse, AccountStatus::Suspended);
        let rows = read(&store).await;
        assert_eq!(rows.iter().map(|row| row.chosen).collect::<Vec<_>>(), [false, true, true, true]);
        let problem = rows[0].problem.as_deref().unwrap();
        assert!(problem.starts_with("mail for abuse@new.example goes to postmaster@old.example, because"), "{problem}");

        store.set_status(&postmaster, AccountStatus::Suspended);
        let problem = read(&store).await.remove(1).problem.unwrap();
        assert!(problem.starts_with("mail for postmaster@old.example goes to ann@new.example, because"), "{problem}");
    }

    #[tokio::test]
    async fn cluster_without_accounts_has_no_recipient() {
        let store = Arc::new(TestStore::new());
        assert_eq!(read(&store).await, []);
        store.create_domain("old.example");
        let rows = read(&store).await;
        assert_eq!(summary(&rows), ["abuse@old.example  false", "postmaster@old.example  false"]);
        assert!(rows[0].problem.as_deref().unwrap().contains("no account is active"));
    }
}
