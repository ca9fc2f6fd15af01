//! Addresses in requests: new ones are normalised, existing ones are found as they are stored.
//!
//! Earlier releases stored addresses as typed, so the directory may contain some that are no longer permitted. They
//! keep working in their exact form, and no new address may be another spelling of one of them. Finding them requires a
//! scan of all addresses, so the result is cached; usually it is empty.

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
        Address,
        directory::{Account, Alias, DirectoryQuery, List, Page},
        queries::{self, TypedQuery},
    },
    store::client::StoreClient,
};
use tokio::sync::Mutex;

use crate::ApiError;

/// Lifetime of the cache. During an upgrade, a gateway of an earlier release may add further ones.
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

/// Cache of the addresses that are not normalised.
#[derive(Default)]
pub(crate) struct UnnormalisedNames(Mutex<Option<(Instant, Arc<UnnormalisedAddresses>)>>);

impl UnnormalisedNames {
    async fn get(&self, client: &StoreClient, age_max: Duration) -> Result<Arc<UnnormalisedAddresses>, ApiError> {
        // Concurrent requests wait for the lock and share the result.
        let mut known = self.0.lock().await;
        if let Some((since, unnormalised)) = known.as_ref()
            && since.elapsed() <= age_max
        {
            return Ok(Arc::clone(unnormalised));
        }
        let since = Instant::now();
        let unnormalised = Arc::new(read(client).await?);
        *known = Some((since, Arc::clone(&unnormalised)));
        Ok(unnormalised)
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
        let mut unnormalised = self.get(client, CACHE_LIFETIME).await?;
        let new = name::new_address(typed);
        let found = |unnormalised: &UnnormalisedAddresses| unnormalised.same_as(typed, new.as_ref().ok());
        if found(&unnormalised).is_some() {
            // It may have been removed since the scan.
            unnormalised = self.get(client, asked.elapsed()).await?;
        }
        match found(&unnormalised) {
            Some(Same::Exactly(stored)) => Ok(stored),
            Some(Same::InAnotherSpelling(stored)) if alias_target != Some(&stored) => Err(taken(&new?, &stored)),
            _ => Ok(new?),
        }
    }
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
