//! Changes of deleted mail and removed accounts that take several requests. Each can be repeated after an interruption.

use securanet_model::{
    AccountId, Command, EmailId, Freshness, GroupId, Reply, StoreError, UnixMillis,
    account::{AccountCommand, AccountRefusal, AccountReply},
    deleted::{Amount, DeletedCommand, DeletedReply, RemovedAccount},
    directory::{Account, DirectoryRefusal, DirectoryReply},
    level::Level,
    policy::{CLUSTER_PAUSED, Scope},
    queries,
};

use crate::store::client::{AccountLocation, StoreClient, unexpected};

/// Why a change of deleted mail has ended early.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DeletedError {
    /// The result of the last request is unknown.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The shard has refused.
    #[error(transparent)]
    Account(#[from] AccountRefusal),
    /// The directory has refused, or this node may not send the command.
    #[error(transparent)]
    Directory(#[from] DirectoryRefusal),
}

impl StoreClient {
    /// Whether the policy [`CLUSTER_PAUSED`] is on.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn is_paused(&self, as_of: Freshness) -> Result<bool, StoreError> {
        // A store of an earlier release does not know the policy, and it cannot be set while such a store runs.
        let value = self.read_as(queries::policy(CLUSTER_PAUSED, Scope::Cluster), as_of).await?;
        Ok(value.is_some_and(|(value, _)| value != "false"))
    }

    /// Whether a group has the level for deleted mail.
    #[must_use]
    pub fn supports_deleted_mail(&self, group: GroupId) -> bool {
        self.store().level(group) >= Level::DELETED_MAIL
    }

    pub(crate) fn require_deleted_mail(&self, group: GroupId) -> Result<(), StoreError> {
        let needs_upgrade = || StoreError::NeedsUpgrade { nodes: self.store().levels().outdated().to_vec() };
        self.supports_deleted_mail(group).then_some(()).ok_or_else(needs_upgrade)
    }

    /// Commits one command.
    ///
    /// # Errors
    /// [`DeletedError`], also for a refusal.
    pub async fn deleted(&self, group: GroupId, command: DeletedCommand) -> Result<DeletedReply, DeletedError> {
        self.require_deleted_mail(group)?;
        match self.execute_one(group, Command::Deleted(command)).await?.0 {
            Reply::Deleted(DeletedReply::AccountRefused(refusal)) => Err(refusal.into()),
            Reply::Deleted(DeletedReply::DirectoryRefused(refusal))
            | Reply::Directory(DirectoryReply::Refused(refusal)) => Err(refusal.into()),
            Reply::Deleted(reply) => Ok(reply),
            other => Err(unexpected(other).into()),
        }
    }

    /// Sends a command for these emails until it has handled all, and adds what it has changed to `done`.
    ///
    /// # Errors
    /// [`DeletedError`]; `done` then has the earlier steps.
    pub async fn deleted_in_steps<T: Clone + Sync>(
        &self,
        group: GroupId,
        emails: &[T],
        done: &mut Amount,
        command: impl Fn(Vec<T>) -> DeletedCommand + Send + Sync,
    ) -> Result<(), DeletedError> {
        let mut rest = emails;
        while !rest.is_empty() {
            match self.deleted(group, command(rest.to_vec())).await? {
                DeletedReply::Handled { emails, amount } if (1..=rest.len()).contains(&(emails as usize)) => {
                    *done = done.plus(amount);
                    rest = &rest[emails as usize..];
                }
                other => return Err(unexpected(other).into()),
            }
        }
        Ok(())
    }

    /// Destroys deleted emails, given with their deletion times. Only a store may do this.
    ///
    /// # Errors
    /// [`DeletedError`].
    pub async fn purge_deleted(
        &self,
        group: GroupId,
        account: AccountId,
        emails: &[(EmailId, UnixMillis)],
    ) -> Result<Amount, DeletedError> {
        let mut done = Amount::default();
        self.deleted_in_steps(group, emails, &mut done, |emails| DeletedCommand::Purge { account, emails }).await?;
        Ok(done)
    }

    /// Destroys a removed account, unless it was recovered meanwhile. Only a store may do this.
    ///
    /// # Errors
    /// [`DeletedError`].
    pub async fn purge_account(&self, removed: &RemovedAccount) -> Result<(), DeletedError> {
        let account = removed.account.id;
        self.deleted(GroupId::DIRECTORY, DeletedCommand::ClaimAccount { account, removed: removed.removed }).await?;
        while self.deleted(removed.account.group, DeletedCommand::PurgeAccount(account)).await? == DeletedReply::More {}
        self.deleted(GroupId::DIRECTORY, DeletedCommand::ForgetAccount(account)).await.map(drop)
    }

    /// Makes the mailboxes of an account visible after [`DeletedCommand::RecoverAccount`].
    ///
    /// # Errors
    /// [`DeletedError`].
    pub async fn finish_recovery(&self, account: &Account) -> Result<(), DeletedError> {
        let provision =
            AccountCommand::Provision { tenant: account.tenant, domain: account.domain, quota: account.quota };
        if let AccountReply::Refused(refusal) = self.account(AccountLocation::of(account), provision).await? {
            return Err(refusal.into());
        }
        self.deleted(GroupId::DIRECTORY, DeletedCommand::FinishRecovery(account.id)).await.map(drop)
    }
}
