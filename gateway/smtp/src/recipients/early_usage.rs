//! Queries the quota usage of a recipient while its address is resolved, which saves a round trip to a remote store.
//!
//! The expired resolution of the address says which account that probably is. The usage counts only if the new
//! resolution has the same account, so no decision depends on the expired one.

use std::{pin::pin, sync::Arc};

use futures::future::maybe_done;
use securanet_gateway::{
    mail::local_delivery::{is_role, quota_account},
    model::{
        Address, StoreError,
        account::QuotaUsage,
        directory::{LocalRecipient, Resolution},
    },
};

use super::Recipients;
use crate::directory_cache::Stamp;

/// The result of a query for the usage of an account.
pub(super) struct EarlyUsage {
    account: Box<LocalRecipient>,
    pub(super) stamp: Stamp,
    pub(super) usage: Result<QuotaUsage, StoreError>,
}

impl EarlyUsage {
    pub(super) fn is_of(&self, account: &LocalRecipient) -> bool {
        *self.account == *account
    }
}

impl Recipients {
    /// Resolves an address that has no valid entry in the cache.
    pub(super) async fn look_up_with_usage(
        &self,
        address: &Address,
        canonical: String,
        submitted: bool,
    ) -> Result<(Arc<Resolution>, Option<EarlyUsage>), StoreError> {
        let expected = self.cache.last_resolution(&canonical).and_then(|last| checked_account(address, &last));
        let mut lookup = pin!(self.look_up(address, canonical, submitted));
        let Some(account) = expected.filter(|account| !self.cache.is_unlimited(account.account)) else {
            return Ok((lookup.await?, None));
        };
        let stamp = self.cache.stamp();
        let mut usage = pin!(maybe_done(self.usage(&account, false)));
        let resolution = tokio::select! {
            biased;
            resolution = &mut lookup => resolution?,
            () = &mut usage => lookup.await?,
        };
        if checked_account(address, &resolution).as_ref() != Some(&account) {
            return Ok((resolution, None));
        }
        usage.as_mut().await;
        let early = usage.take_output().map(|usage| EarlyUsage { account: Box::new(account.clone()), stamp, usage });
        Ok((resolution, early))
    }
}

/// The account whose quota decides about mail for an address.
fn checked_account(address: &Address, resolution: &Resolution) -> Option<LocalRecipient> {
    let Resolution::Local(found) = resolution else { return None };
    quota_account(&found.accounts, found.onward.iter().map(|onward| &onward.by), is_role(address)).cloned()
}
