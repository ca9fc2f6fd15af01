//! Addresses in requests: new ones are normalised, existing ones are found as they are stored.
//!
//! Earlier releases stored addresses as typed, so the directory may contain some that are no longer permitted. They
//! keep working in their exact form, and no new address may be another spelling of one of them. Finding them requires a
//! scan of all addresses, so the result is cached; usually it is empty. The table of changes says whether it is still
//! complete.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use securanet_gateway::{
    mail::{
        name::{self, NameError},
        visible::visible,
    },
    model::{
        Address, GroupId,
        changes::{CardOwner, Changed, Cursor, OwnedEntry},
        directory::{Account, Alias, DirectoryQuery, List, Page},
        level::Level,
        queries::{self, TypedQuery},
    },
    store::client::StoreClient,
};
use tokio::sync::Mutex;

use crate::ApiError;

/// Time after which the cache is checked. During an upgrade, a gateway of an earlier release may add further ones.
const CACHE_LIFETIME: Duration = Duration::from_secs(600);
/// Addresses per page of the directory.
const PAGE_ROWS: u32 = 1000;

/// Stored addresses that are not normalised.
#[derive(Default)]
struct UnnormalisedAddresses {
    /// By their canonical form.
    stored: HashMap<String, Address>,
    /// By the canonical form of their normalised spelling.
    same_as: HashMap<String, Address>,
}

/// The result of a scan.
struct Scanned {
    addresses: Arc<UnnormalisedAddresses>,
    begun: Instant,
    /// When it was last known to be complete.
    checked: Instant,
    /// The last change of the directory before that; `None` below the level of the table of changes.
    cursor: Option<Cursor>,
}

/// Cache of the addresses that are not normalised.
#[derive(Default)]
pub(crate) struct UnnormalisedNames(Mutex<Option<Scanned>>);

impl UnnormalisedNames {
    /// All such addresses, and perhaps removed ones; without those that were removed before `scanned_after`.
    async fn get(
        &self,
        client: &StoreClient,
        scanned_after: Option<Instant>,
    ) -> Result<Arc<UnnormalisedAddresses>, ApiError> {
        // Concurrent requests wait for the lock and share the result.
        let mut known = self.0.lock().await;
        if let Some(scanned) = known.as_mut()
            && scanned_after.is_none_or(|after| scanned.begun >= after)
            && (scanned.checked.elapsed() <= CACHE_LIFETIME || scanned.renew(client).await?)
        {
            return Ok(Arc::clone(&scanned.addresses));
        }
        let begun = Instant::now();
        let cursor = if client.store().level(GroupId::DIRECTORY) >= Level::CHANGES {
            Some(client.read(queries::changed_entries(None)).await?.cursor)
        } else {
            None
        };
        let addresses = Arc::new(read(client).await?);
        *known = Some(Scanned { addresses: Arc::clone(&addresses), begun, checked: begun, cursor });
        Ok(addresses)
    }

    /// The address under which a new account, alias or list is stored. One that exists exactly as typed stays as it is:
    /// the directory refuses or updates it. `alias_target` is the target of an alias, which may be another spelling of
    /// that target.
    pub(crate) async fn new_address(
        &self,
        client: &StoreClient,
        typed: &str,
        alias_target: Option<&Address>,
    ) -> Result<Address, ApiError> {
        let asked = Instant::now();
        let mut unnormalised = self.get(client, None).await?;
        let new = name::new_address(typed);
        let found = |unnormalised: &UnnormalisedAddresses| unnormalised.same_as(typed, new.as_ref().ok());
        if found(&unnormalised).is_some() {
            // It may have been removed since the scan.
            unnormalised = self.get(client, Some(asked)).await?;
        }
        match found(&unnormalised) {
            Some(Same::Exactly(stored)) => Ok(stored),
            Some(Same::InAnotherSpelling(stored)) if alias_target != Some(&stored) => Err(taken(&new?, &stored)),
            _ => Ok(new?),
        }
    }
}

impl Scanned {
    /// Reads the changes since the last check. Returns whether they are all known, and have only normalised addresses.
    async fn renew(&mut self, client: &StoreClient) -> Result<bool, ApiError> {
        let begun = Instant::now();
        while self.cursor.is_some() {
            let Changed { rows, cursor, has_more } = client.read(queries::changed_entries(self.cursor)).await?;
            if !rows.is_some_and(|rows| rows.iter().all(is_normalised)) {
                break;
            }
            self.cursor = Some(cursor);
            if !has_more {
                self.checked = begun;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether all addresses in a change are normalised.
fn is_normalised((owner, entry): &OwnedEntry) -> bool {
    // Each address that is added or removed is reported like that of a list.
    let changed = if let CardOwner::List(address) = owner { Some(address) } else { None };
    let of_entry = entry.iter().flat_map(|entry| entry.aliases.iter().chain([&entry.address]));
    of_entry.chain(changed).all(|address| name::normal_form(address).as_ref() == Some(address))
}

/// How a new address matches a stored one.
enum Same {
    Exactly(Address),
    InAnotherSpelling(Address),
}

impl UnnormalisedAddresses {
    fn same_as(&self, typed: &str, new: Option<&Address>) -> Option<Same> {
        let exact = Address::parse(typed.trim_end()).ok().and_then(|typed| self.stored.get(&typed.canonical()));
        exact
            .cloned()
            .map(Same::Exactly)
            .or_else(|| self.same_as.get(&new?.canonical()).cloned().map(Same::InAnotherSpelling))
    }

    fn add(&mut self, address: Address) {
        let form = name::normal_form(&address);
        if form.as_ref() == Some(&address) {
            return;
        }
        if let Some(form) = form {
            self.same_as.insert(form.canonical(), address.clone());
        }
        self.stored.insert(address.canonical(), address);
    }
}

/// The stored form of an existing address; an external address stays as it is.
pub(crate) async fn existing(client: &StoreClient, typed: &str) -> Result<Address, ApiError> {
    let typed = typed.trim_end();
    let exact = Address::parse(typed)?;
    let trimmed = typed.trim_start();
    if trimmed.len() < typed.len() && !client.has_name(&exact).await? {
        return Ok(client.stored_form(&Address::parse(trimmed)?).await?);
    }
    Ok(client.stored_form(&exact).await?)
}

/// [`existing`] for several addresses.
pub(crate) async fn all_existing(client: &StoreClient, typed: &[String]) -> Result<Vec<Address>, ApiError> {
    let mut addresses = Vec::with_capacity(typed.len());
    for address in typed {
        addresses.push(existing(client, address).await?);
    }
    Ok(addresses)
}

fn taken(new: &Address, stored: &Address) -> ApiError {
    let new = new.to_string();
    let stored = stored.to_string();
    let shown = visible(&stored);
    ApiError::conflict(format!("{shown} exists already and is another spelling of {new}"))
        .remedy(format!("remove it first, or create {new} as an alias of it"))
}

impl From<NameError> for ApiError {
    fn from(error: NameError) -> Self {
        Self::unprocessable(error)
    }
}

async fn read(client: &StoreClient) -> Result<UnnormalisedAddresses, ApiError> {
    let mut unnormalised = UnnormalisedAddresses::default();
    visit(client, |page| queries::accounts(None, page), |account| unnormalised.add(account.address)).await?;
    visit(client, queries::aliases, |alias| unnormalised.add(alias.address)).await?;
    visit(client, queries::lists, |list| unnormalised.add(list.address)).await?;
    Ok(unnormalised)
}

/// A directory row that has an address.
trait Row {
    fn canonical(&self) -> String;
}

impl Row for Account {
    fn canonical(&self) -> String {
        self.address.canonical()
    }
}

impl Row for Alias {
    fn canonical(&self) -> String {
        self.address.canonical()
    }
}

impl Row for List {
    fn canonical(&self) -> String {
        self.address.canonical()
    }
}

async fn visit<T: Row>(
    client: &StoreClient,
    query: impl Fn(Page) -> TypedQuery<DirectoryQuery, Vec<T>>,
    mut each: impl FnMut(T),
) -> Result<(), ApiError> {
    let mut after = None;
    loop {
        let rows = client.read(query(Page { after, rows_max: PAGE_ROWS })).await?;
        let Some(last) = rows.last() else { return Ok(()) };
        after = Some(last.canonical());
        rows.into_iter().for_each(&mut each);
    }
}
