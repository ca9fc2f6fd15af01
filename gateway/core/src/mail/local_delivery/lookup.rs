//! Interprets the directory's responses about a recipient: role addresses, and whose quota applies.

use securanet_model::{
    Address, StoreError,
    directory::{Destinations, LocalRecipient, Resolution},
    policy::Scope,
};

use crate::store::client::StoreClient;

/// The result of resolving an address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Lookup {
    /// Its accounts and forwarding targets.
    Found(Destinations),
    /// The cluster's postmaster gets the mail: pass the response to [`securanet_model::queries::resolve_postmaster`] to
    /// [`Lookup::postmaster`].
    Postmaster,
    /// The mail cannot be delivered here.
    Undeliverable(Undeliverable),
}

/// Why an address has no local destination.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Undeliverable {
    /// Its domain is not local.
    Foreign,
    /// It does not exist.
    Unknown,
    /// Its account is suspended.
    Suspended,
    /// It expands to too many recipients at this address; an administrator can correct that.
    TooMany(Address),
    /// It is a role address, and the cluster has no postmaster; an administrator can correct that.
    NoPostmaster,
}

impl Lookup {
    /// Role addresses are accepted even if no active account has them (RFC 5321 4.5.1, RFC 2142 4).
    #[must_use]
    pub fn of(address: &Address, resolution: Resolution) -> Self {
        match resolution {
            Resolution::Local(found) => Self::Found(found),
            Resolution::Unknown | Resolution::Suspended if is_role(address) => Self::Postmaster,
            Resolution::Unknown => Self::Undeliverable(Undeliverable::Unknown),
            Resolution::Suspended => Self::Undeliverable(Undeliverable::Suspended),
            Resolution::Foreign => Self::Undeliverable(Undeliverable::Foreign),
            Resolution::TooMany(at) => Self::Undeliverable(Undeliverable::TooMany(at)),
        }
    }

    /// The destinations of the cluster's postmaster.
    ///
    /// # Errors
    /// The mistake in the configuration.
    pub fn postmaster(resolution: Resolution) -> Result<Destinations, Undeliverable> {
        match resolution {
            Resolution::Local(found) => Ok(found),
            Resolution::TooMany(at) => Err(Undeliverable::TooMany(at)),
            Resolution::Unknown | Resolution::Suspended | Resolution::Foreign => Err(Undeliverable::NoPostmaster),
        }
    }
}

/// Whether this is `postmaster` or `abuse`.
#[must_use]
pub fn is_role(address: &Address) -> bool {
    address.local().eq_ignore_ascii_case("postmaster") || address.local().eq_ignore_ascii_case("abuse")
}

/// The account whose quota may refuse mail for an address; `forwarders` are the addresses that forward it.
///
/// There is none for role addresses, and none for a list, since the sender could not learn which member is full.
pub fn quota_account<'a>(
    accounts: &'a [LocalRecipient],
    mut forwarders: impl Iterator<Item = &'a Address>,
    is_role: bool,
) -> Option<&'a LocalRecipient> {
    let [account] = accounts else { return None };
    (!is_role && forwarders.all(|by| *by == account.address)).then_some(account)
}

/// The policy with the reply code for mail to a full account.
pub(crate) const OVER_QUOTA_POLICY: &str = "smtp.over_quota_reply";
/// Its value with which such mail bounces.
pub(crate) const OVER_QUOTA_PERMANENT: &str = "552";

impl StoreClient {
    /// Whether mail for a full account bounces at once. If the policy is unknown, it is retried.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn is_over_quota_permanent(&self, account: &LocalRecipient) -> Result<bool, StoreError> {
        Ok(self.policy(OVER_QUOTA_POLICY, Scope::Account(account.account)).await? == OVER_QUOTA_PERMANENT)
    }
}
