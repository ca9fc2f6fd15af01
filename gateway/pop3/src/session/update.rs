//! UPDATE state (RFC 1939 6): deletes the marked messages, in one commit unless there are very many. The last commit
//! releases the lock too.

use std::sync::Arc;

use securanet_gateway::{
    model::{
        Command, MailboxId, Reply as StoreReply, StoreError,
        account::{AccountCommand, AccountReply, UidSet},
    },
    store::{
        client::AccountLocation,
        steps::{MESSAGES_PER_STEP, Steps, is_too_large},
    },
};

use super::{ClientConnection, End, Pop3};
use crate::{
    lease::Lease,
    metric,
    reply::{Code, Reply},
};

/// A client that has sent QUIT.
pub(super) struct Update {
    pop3: Arc<Pop3>,
    connection: ClientConnection,
    place: AccountLocation,
    mailbox: MailboxId,
    marked: UidSet,
    lease: Lease,
}

impl Update {
    pub(super) const fn new(
        pop3: Arc<Pop3>,
        connection: ClientConnection,
        place: AccountLocation,
        mailbox: MailboxId,
        marked: UidSet,
        lease: Lease,
    ) -> Self {
        Self { pop3, connection, place, mailbox, marked, lease }
    }

    /// Deletes the messages, replies and closes the connection. `+OK` is sent only after the commit.
    pub(super) async fn run(mut self) -> End {
        let reply = if self.marked.is_empty() { self.unlock().await } else { self.delete().await };
        let sent = self.connection.reply(&reply).await;
        self.connection.close(sent.err().unwrap_or(End::Quit)).await
    }

    /// Nothing was changed, so the reply is always positive.
    async fn unlock(&mut self) -> Reply {
        if let Err(error) = self.pop3.client.account(self.place, self.lease.unlock()).await {
            tracing::debug!(%error, "maildrop lock not released, lease will expire");
        }
        Reply::ok("Logging out.")
    }

    async fn delete(&mut self) -> Reply {
        if let Err(error) = self.lease.renew_if_needed().await {
            tracing::info!(%error, "maildrop lock lost before deletion");
            return Reply::err(Some(Code::InUse), "Mailbox is locked by another POP3 session, no messages deleted.");
        }
        match self.commit().await {
            Ok(deleted) => {
                metric::deleted(deleted as u64);
                tracing::info!(deleted, "messages deleted");
                Reply::ok(format_args!("Logging out, {deleted} messages deleted."))
            }
            Err(error) => {
                tracing::warn!(%error, "messages not deleted");
                Reply::err(Some(Code::SysTemp), "Deletion not confirmed, some messages may remain.")
            }
        }
    }

    /// Deletes in steps. The last one releases the lock.
    async fn commit(&mut self) -> Result<usize, StoreError> {
        let mut pieces = self.marked.pieces(MESSAGES_PER_STEP as u64);
        let last = pieces.pop().unwrap_or_default();
        let mut deleted = self.expunge(pieces).await?;
        let commands = [self.command(last.clone()), self.lease.unlock()];
        let commands = commands.map(|command| Command::Account(self.place.account, command));
        let executed = self.pop3.client.execute(self.place.group, commands.into()).await?;
        match executed.replies.into_iter().next() {
            Some(StoreReply::Account(AccountReply::Expunged(gone))) => deleted += gone.len(),
            // The whole request was refused, so the lock is not released and will expire.
            Some(StoreReply::Account(reply)) if is_too_large(&reply) => deleted += self.expunge(vec![last]).await?,
            other => return Err(unexpected(other)),
        }
        Ok(deleted)
    }

    async fn expunge(&mut self, pieces: Vec<UidSet>) -> Result<usize, StoreError> {
        let mut steps = Steps::new(pieces);
        let mut deleted = 0;
        loop {
            match self.pop3.client.step(self.place, &mut steps, |uids| self.command(uids)).await? {
                Some(AccountReply::Expunged(gone)) => deleted += gone.len(),
                None => return Ok(deleted),
                other => return Err(unexpected(other)),
            }
            // Keeps other sessions out while deleting. If one gets the lock anyway, it loses nothing.
            if let Err(error) = self.lease.renew_if_needed().await {
                tracing::info!(%error, "maildrop lock lost during deletion");
            }
        }
    }

    fn command(&self, uids: UidSet) -> AccountCommand {
        AccountCommand::Expunge { mailbox: self.mailbox, uids, deleted_only: false }
    }
}

fn unexpected(reply: impl std::fmt::Debug) -> StoreError {
    StoreError::Unavailable(format!("unexpected reply from shard: {reply:?}"))
}
