//! Typed queries about sources.

use std::collections::BTreeMap;

use securanet_model::{
    Address, Freshness, GroupId, StoreError,
    directory::{DirectoryAnswer, DirectoryQuery, ForwardingTarget},
    level::Level,
    policy::Scope,
    queries,
    source::{
        Admission, EntryId, MailSender, RecipientRule, SenderRules, Source, SourceAnswer, SourceName, SourceQuery,
        SourceState, StoredEntry,
    },
};

use crate::store::client::{StoreClient, unexpected};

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

    /// Any query about sources, whose answer stays packed. [`Self::read_as`] returns its value.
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
        self.read_as(queries::sources(), as_of).await
    }

    /// The state of a source.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn source_state(&self, name: &SourceName, as_of: Freshness) -> Result<SourceState, StoreError> {
        self.read_as(queries::source_state(name.clone()), as_of).await
    }

    /// The OU in which local accounts are published.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn publication(&self, name: &SourceName) -> Result<Option<String>, StoreError> {
        if self.store().level(GroupId::DIRECTORY) < Level::SOURCES {
            return Ok(None);
        }
        self.read(queries::publication(name.clone())).await
    }

    /// All entries of a source.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn source_entries(&self, name: &SourceName) -> Result<Vec<StoredEntry>, StoreError> {
        let mut entries: Vec<StoredEntry> = Vec::new();
        loop {
            let after = entries.last().map(|last| last.id.clone());
            let page = self.read(queries::source_entries(name.clone(), after)).await?;
            if page.is_empty() {
                return Ok(entries);
            }
            entries.extend(page);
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
        self.read_as(queries::recipient_rule(address.clone(), sender.cloned()), as_of).await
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
        self.read_as(queries::admission(address.clone(), sender.clone()), as_of).await
    }

    /// The rules for senders of all entries of a source.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn sender_rules(&self, name: &SourceName) -> Result<BTreeMap<EntryId, SenderRules>, StoreError> {
        let mut all = BTreeMap::<EntryId, _>::new();
        while self.supports_sender_rules() {
            let page = self.read(queries::sender_rules(name.clone(), all.keys().next_back().cloned())).await?;
            if page.is_empty() {
                break;
            }
            all.extend(page);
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
        self.read(queries::trusted_route(name.clone())).await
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
            queries::exchange_routes_of_submitted(addresses)
        } else {
            queries::exchange_routes(addresses)
        };
        let routes = self.read_nearby(query).await?;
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
        Ok(self.read_nearby(queries::policy(key, scope)).await?.map(|(value, _)| value).unwrap_or_default())
    }
}
