//! Directory lookups of names: the exact name first, then the normalised one.
//!
//! ASCII names without spaces need only one lookup. For others, a match of the domain's catch-all must be distinguished
//! from a stored name: mail for another spelling of an account's name belongs to the account.

#[cfg(test)]
mod tests;

use securanet_model::{
    AccountId, Address, Freshness, StoreError,
    directory::{DirectoryQuery, Resolution},
    limits::DIRECTORY_LAG_MILLIS,
    queries::{self, TypedQuery},
    sending::SenderPermission,
    source::RecipientRule,
};

use super::lookup_form;
use crate::{mail::residency::with_queues, store::client::StoreClient};

/// The nearest replica may answer.
const NEAR: Freshness = Freshness::Within(DIRECTORY_LAG_MILLIS);

impl StoreClient {
    /// Resolves an address. If `is_enough` rejects the answer of the nearest replica, the query is repeated with strong
    /// consistency.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn resolve(
        &self,
        query: DirectoryQuery,
        is_enough: impl Fn(&Resolution) -> bool,
    ) -> Result<Resolution, StoreError> {
        let forms = match &query {
            DirectoryQuery::Resolve(address) => lookup_form(address).map(|form| (address.clone(), form)),
            _ => None,
        };
        // Every query that resolves is answered like the one for the postmaster.
        let query = TypedQuery { query, ..queries::resolve_postmaster() };
        let found = self.resolve_exactly(query, &is_enough).await?;
        let Some((address, form)) = forms else { return with_queues(found) };
        if found == Resolution::Foreign || self.is_stored(&address, &found, NEAR).await? {
            return with_queues(found);
        }
        with_queues(self.resolve_exactly(queries::resolve(form), &is_enough).await?)
    }

    async fn resolve_exactly(
        &self,
        query: TypedQuery<DirectoryQuery, Resolution>,
        is_enough: impl Fn(&Resolution) -> bool,
    ) -> Result<Resolution, StoreError> {
        let near = self.read_as(query.clone(), NEAR).await?;
        if is_enough(&near) { Ok(near) } else { self.read_as(query, Freshness::Now).await }
    }

    /// The form in which the directory stores an address: the exact one, or else the normalised one. A remote address
    /// is returned unchanged.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn stored_form(&self, address: &Address) -> Result<Address, StoreError> {
        let Some(form) = lookup_form(address) else { return Ok(address.clone()) };
        let found = self.read_as(queries::resolve(address.clone()), Freshness::Now).await?;
        let stays = found == Resolution::Foreign || self.is_stored(address, &found, Freshness::Now).await?;
        Ok(if stays { address.clone() } else { form })
    }

    /// Whether an account, alias or mailing list has exactly this name, or this name without the subaddress.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn has_name(&self, address: &Address) -> Result<bool, StoreError> {
        let found = self.read_as(queries::resolve(address.clone()), Freshness::Now).await?;
        Ok(found != Resolution::Foreign && self.is_stored(address, &found, Freshness::Now).await?)
    }

    /// Whether an account may send as an address, in its exact or normalised form.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn sender_right(&self, account: AccountId, address: &Address) -> Result<SenderPermission, StoreError> {
        let right = self.exact_right(account, address).await?;
        match lookup_form(address) {
            // The exact name may belong to another account.
            Some(form) if right == SenderPermission::Refused && !self.has_name(address).await? => {
                self.exact_right(account, &form).await
            }
            _ => Ok(right),
        }
    }

    async fn exact_right(&self, account: AccountId, address: &Address) -> Result<SenderPermission, StoreError> {
        let query = queries::sender_permission(account, address.clone());
        // The permission may have been granted a moment ago.
        match self.read_nearby(query.clone()).await? {
            SenderPermission::Refused => self.read(query).await,
            granted => Ok(granted),
        }
    }

    /// Whether a local address that resolves to `found` is stored itself, and not just matched by the catch-all.
    async fn is_stored(&self, address: &Address, found: &Resolution, as_of: Freshness) -> Result<bool, StoreError> {
        if *found == Resolution::Unknown {
            return Ok(false);
        }
        if matches!(found, Resolution::Local(found) if found.onward.iter().any(|to| to.by == to.address)) {
            return Ok(!matches!(self.recipient_rule(address, None, as_of).await?, RecipientRule::Unlisted(_)));
        }
        let domain = self.read_as(queries::domain(address.domain().clone()), as_of).await?;
        let Some(catch_all) = domain.and_then(|domain| domain.catch_all) else { return Ok(true) };
        if *found != self.read_as(queries::resolve(catch_all), as_of).await? {
            return Ok(true);
        }
        // It may be the account of the catch-all itself.
        Ok(self.read_as(queries::account_by_address(address.clone()), as_of).await?.is_some())
    }
}
