//! Typed queries about sources.

use std::collections::BTreeMap;

use securanet_model::{
    Address, Freshness, GroupId, StoreError,
    directory::{DirectoryAnswer, DirectoryQuery, ForwardingTarget},
    level::Level,
    limits::DIRECTORY_LAG_MILLIS,
    policy::Scope,
    source::{
        Admission, EntryId, MailSender, RecipientRule, SenderRules, Source, SourceAnswer, SourceName, SourceQuery,
        SourceState, StoredEntry,
    },
};

use crate::store::client::{StoreClient, unexpected};

const NEAR: Freshness = Freshness::Within(DIRECTORY_LAG_MILLIS);

impl StoreClient {
    /// Whether all stores know about sources. Until then there are none, and they must not be queried.
    #[must_use]
    pub fn supports_sources(&self) -> bool {
        self.store().level(GroupId::DIRECTORY) >= Level::SOURCES
    }

    /// Whether all stores know rules for senders and trusted routes.
    #[must_use]
    pub fn supports_sender_rules(&self) -> bool {
        self.store().level(GroupId::DIRECTORY) >= Level::SENDER_RULES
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
        if self.store().level(GroupId::DIRECTORY) < Level::SOURCES {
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

    /// What applies to one sender's mail for a local address.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn admission(
        &self,
        address: &Address,
        sender: &MailSender,
        as_of: Freshness,
    ) -> Result<Admission, StoreError> {
        if !self.supports_sender_rules() {
            let authenticated = sender.address.as_ref().filter(|_| sender.is_authenticated);
            return self.recipient_rule(address, authenticated, as_of).await.map(Admission::from);
        }
        match self.query_source(SourceQuery::Admission(address.clone(), sender.clone()), as_of).await? {
            SourceAnswer::Admission(admission) => Ok(admission),
            other => Err(unexpected(other)),
        }
    }

    /// The rules for senders of all entries of a source.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn sender_rules(&self, name: &SourceName) -> Result<BTreeMap<EntryId, SenderRules>, StoreError> {
        let mut all = BTreeMap::<EntryId, _>::new();
        while self.supports_sender_rules() {
            let query = SourceQuery::SenderRules(name.clone(), all.keys().next_back().cloned());
            match self.query_source(query, Freshness::Now).await? {
                SourceAnswer::SenderRules(page) if page.is_empty() => break,
                SourceAnswer::SenderRules(page) => all.extend(page),
                other => return Err(unexpected(other)),
            }
        }
        Ok(all)
    }

    /// The route on which submitted mail is sent to the Exchange of a source, if it has its own.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn trusted_route(&self, name: &SourceName) -> Result<Option<String>, StoreError> {
        if !self.supports_sender_rules() {
            return Ok(None);
        }
        match self.query_source(SourceQuery::TrustedRoute(name.clone()), Freshness::Now).await? {
            SourceAnswer::TrustedRoute(route) => Ok(route),
            other => Err(unexpected(other)),
        }
    }

    /// For each target, the route to its mailbox if that is on Exchange.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn exchange_routes(&self, targets: &[ForwardingTarget]) -> Result<Vec<Option<String>>, StoreError> {
        self.exchange_routes_for(targets, false).await
    }

    /// Like [`Self::exchange_routes`]; mail that was submitted here takes the trusted route.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn exchange_routes_for(
        &self,
        targets: &[ForwardingTarget],
        is_submitted: bool,
    ) -> Result<Vec<Option<String>>, StoreError> {
        if targets.is_empty() || !self.supports_sources() {
            return Ok(vec![None; targets.len()]);
        }
        let addresses = targets.iter().map(|target| target.address.clone()).collect();
        let query = if is_submitted && self.supports_sender_rules() {
            SourceQuery::RoutesOfSubmitted(addresses)
        } else {
            SourceQuery::Routes(addresses)
        };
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
