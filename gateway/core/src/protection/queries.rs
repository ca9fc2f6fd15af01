//! Typed requests for protection and screening. Stores know them from level 6 on.

use securanet_model::{
    Command, Freshness, GroupId, Reply, StoreError,
    directory::Account,
    level::Level,
    limits::DIRECTORY_LAG_MILLIS,
    protection::Restrictions,
    queries,
    screening::{ScreeningCommand, ScreeningReply},
};

use crate::store::client::{StoreClient, unexpected};

impl StoreClient {
    /// Whether all stores know counters, bans and restrictions.
    #[must_use]
    pub fn supports_protection(&self) -> bool {
        self.store().level(GroupId::DIRECTORY) >= Level::PROTECTION
    }

    /// Whether a shard knows Junk, the quarantine and header fields of outbound mail.
    #[must_use]
    pub fn supports_screening(&self, group: GroupId) -> bool {
        self.store().level(group) >= Level::SCREENING
    }

    /// The restrictions of an account, at least as recent as its credential version.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn restrictions(&self, account: &Account) -> Result<Restrictions, StoreError> {
        if !self.store().knows_levels() {
            return Err(StoreError::Unavailable("no store has reported its levels yet".to_owned()));
        }
        if !self.supports_protection() {
            return Ok(Restrictions::default());
        }
        for as_of in [Freshness::Within(DIRECTORY_LAG_MILLIS), Freshness::Now] {
            let (found, version) = self.read_as(queries::restrictions(account.id), as_of).await?;
            if version >= account.credential_version {
                return Ok(found);
            }
        }
        Err(unexpected("restrictions that are older than the account"))
    }

    /// Changes the quarantine, the records or the training jobs of a shard.
    ///
    /// # Errors
    /// [`StoreError`]; a refusal is a reply, not an error.
    pub async fn screening(&self, group: GroupId, command: ScreeningCommand) -> Result<ScreeningReply, StoreError> {
        self.require_screening(group)?;
        match self.execute_one(group, Command::Screening(command)).await?.0 {
            Reply::Screening(reply) => Ok(reply),
            other => Err(unexpected(other)),
        }
    }

    pub(crate) fn require_screening(&self, group: GroupId) -> Result<(), StoreError> {
        let needs_upgrade = || StoreError::NeedsUpgrade { nodes: self.store().levels().outdated().to_vec() };
        self.supports_screening(group).then_some(()).ok_or_else(needs_upgrade)
    }
}
