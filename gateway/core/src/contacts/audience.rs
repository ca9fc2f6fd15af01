//! Which part of the company address list a client sees.

use securanet_model::{
    DomainName, StoreError,
    contacts::{COMPANY_LIST, Card},
    directory::Account,
    policy::Scope,
};

use crate::store::client::StoreClient;

/// The visible part of the company address list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Audience {
    /// All cards.
    All,
    /// The cards of this domain, and those of no domain.
    Domain(DomainName),
    /// No card.
    Nothing,
}

impl Audience {
    /// By the policy for an account. A client without a login has no domain, so it sees the list only if all do.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn of(store: &StoreClient, account: Option<&Account>) -> Result<Self, StoreError> {
        let scope = account.map_or(Scope::Cluster, |account| Scope::Account(account.id));
        Ok(match (store.policy(COMPANY_LIST, scope).await?.as_str(), account) {
            ("all", _) => Self::All,
            ("domain", Some(account)) => Self::Domain(account.address.domain().clone()),
            _ => Self::Nothing,
        })
    }

    /// Whether a card is visible.
    #[must_use]
    pub fn sees(&self, card: &Card) -> bool {
        match self {
            Self::All => true,
            Self::Domain(own) => card.domain.as_ref().is_none_or(|domain| domain == own),
            Self::Nothing => false,
        }
    }
}
