//! Typed queries about sources.

use securanet_model::{
    Address, Freshness, GroupId, StoreError,
    directory::{DirectoryAnswer, DirectoryQuery, ForwardingTarget},
    level::Level,
    limits::DIRECTORY_LAG_MILLIS,
    policy::Scope,
    source::{RecipientRule, Source, SourceAnswer, SourceName, SourceQuery, SourceState, StoredEntry},
};

use crate::client::{StoreClient, unexpected};

const NEAR: Freshness = Freshness::Within(DIRECTORY_LAG_MILLIS);

impl StoreClient {
    /// Whether all stores know about sources. Until then there are none, and they must not be queried.
    #[must_use]
    pub fn supports_sources(&self) -> bool {
        self.store().level(GroupId::DIRECTORY) >= Level::FIFTH
    }

    /// Any query about sources.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn query_source(&self, query: SourceQuery, as_of: Freshness) -> Result<SourceAnswer, StoreError> {
        match self.directory_as(DirectoryQuery::Source(query), as_of).await? {
            DirectoryAnswer::Source(answer) => Ok(answer),
            other => Err(unexpected(other)),
        }
    }

    /// All sources.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn sources(&self, as_of: Freshness) -> Result<Vec<Source>, StoreError> {
        if !self.supports_sources() {
            return Ok(Vec::new());
        }
        match self.query_source(SourceQuery::Sources, as_of).await? {
            SourceAnswer::Sources(sources) => Ok(sources),
            other => Err(unexpected(other)),
        }
    }

    /// The state of a source.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn source_state(&self, name: &SourceName, as_of: Freshness) -> Result<SourceState, StoreError> {
        match self.query_source(SourceQuery::State(name.clone()), as_of).await? {
            SourceAnswer::State(state) => Ok(*state),
            other => Err(unexpected(other)),
        }
    }

    /// The OU in which local accounts are published.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn publication(&self, name: &SourceName) -> Result<Option<String>, StoreError> {
        if self.store().level(GroupId::DIRECTORY) < Level::FIFTH {
            return Ok(None);
        }
        match self.query_source(SourceQuery::Publication(name.clone()), Freshness::Now).await? {
            SourceAnswer::Publication(unit) => Ok(unit),
            other => Err(unexpected(other)),
        }
    }

    /// All entries of a source.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn source_entries(&self, name: &SourceName) -> Result<Vec<StoredEntry>, StoreError> {
        let mut entries: Vec<StoredEntry> = Vec::new();
        loop {
            let query = SourceQuery::Entries(name.clone(), entries.last().map(|last| last.id.clone()));
            match self.query_source(query, Freshness::Now).await? {
                SourceAnswer::Entries(page) if page.is_empty() => return Ok(entries),
                SourceAnswer::Entries(page) => entries.extend(page),
                other => return Err(unexpected(other)),
            }
        }
    }

    /// What applies to mail for a local address from an authenticated sender, or from any other.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn recipient_rule(
        &self,
        address: &Address,
        sender: Option<&Address>,
        as_of: Freshness,
    ) -> Result<RecipientRule, StoreError> {
        if !self.supports_sources() {
            return Ok(RecipientRule::Normal);
        }
        let query = SourceQuery::Recipient { address: address.clone(), sender: sender.cloned() };
        match self.query_source(query, as_of).await? {
            SourceAnswer::Recipient(rule) => Ok(rule),
            other => Err(unexpected(other)),
        }
    }

    /// For each target, the route to its mailbox if that is on Exchange.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn exchange_routes(&self, targets: &[ForwardingTarget]) -> Result<Vec<Option<String>>, StoreError> {
        if targets.is_empty() || !self.supports_sources() {
            return Ok(vec![None; targets.len()]);
        }
        let query = SourceQuery::Routes(targets.iter().map(|target| target.address.clone()).collect());
        let routes = match self.query_source(query, NEAR).await? {
            SourceAnswer::Routes(routes) => routes,
            other => return Err(unexpected(other)),
        };
        // Without its route, the message would be sent to the domain's MX, which is this server.
        match targets.iter().zip(&routes).find(|(target, route)| route.is_none() && target.by == target.address) {
            Some((moved, _)) => {
                Err(StoreError::Unavailable(format!("the mailbox of {} has just moved", moved.address)))
            }
            None => Ok(routes),
        }
    }

    /// The value of a policy at the nearest replica; empty if the store does not know it.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn policy(&self, key: &str, scope: Scope) -> Result<String, StoreError> {
        match self.look_up(DirectoryQuery::Policy(key.to_owned(), scope)).await? {
            DirectoryAnswer::Policy(value) => Ok(value.map(|(value, _)| value).unwrap_or_default()),
            other => Err(unexpected(other)),
        }
    }
}
