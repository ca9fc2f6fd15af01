//! Limits the cost of a request before it is proposed: a request that is too large is refused, and large ones are
//! proposed one after another.
//!
//! An entry occupies its group for as long as it takes to apply it. With one large request in the log at a time, a
//! small one waits for at most that one, however many clients change whole mailboxes.
//!
//! Mail is never refused for its cost. A message whose copies are too much for one entry is delivered to some
//! recipients at a time. The request itself comes last and finds that they already have the message, by their duplicate
//! keys.

use securanet_engine::{Admission, delivery_rows};
use securanet_model::{
    Command, Execute, RequestId, StoreError,
    account::{AccountCommand, UidSet},
    delivery::{Deliver, DeliverTo},
};

use crate::{RaftError, batch::Outcome, group::Group, runtime};

/// Rows that the copies of a message touch at most in one entry.
const DELIVERY_ROWS_MAX: u64 = 100_000;
/// Rows of a recipient that already has the message.
const REPEAT_ROWS: u64 = 2;
/// The cost of a command for more UIDs than this is computed on a blocking thread.
const INLINE_UIDS_MAX: u64 = 100;

impl Group {
    /// Commits a request in a group that this replica leads, or refuses it.
    pub(crate) async fn admit(&self, request: Execute) -> Outcome {
        if let Some(rows) = self.deliver_in_parts(&request).await? {
            return self.propose(request, rows).await;
        }
        let mut admission = self.weigh(&request).await?;
        let _turn = match &admission {
            Admission::Admitted { in_turn: true, .. } => {
                let turn = self.turns.acquire().await.map_err(|_| self.stopped())?;
                // Earlier requests have changed the state.
                admission = self.weigh(&request).await?;
                Some(turn)
            }
            _ => None,
        };
        match admission {
            Admission::Admitted { rows, .. } => self.propose(request, rows).await,
            Admission::Refused(replies) => Ok((replies, self.replica.applied().map_or(0, |id| id.index))),
        }
    }

    async fn propose(&self, request: Execute, rows: u64) -> Outcome {
        let _pending = self.batcher.pacer().request();
        self.batcher.submit(request, rows)?.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    /// Delivers what is too much for one entry, some recipients at a time; returns the rows that the request still
    /// touches.
    async fn deliver_in_parts(&self, request: &Execute) -> Result<Option<u64>, StoreError> {
        let mut rows = None;
        for command in &request.commands {
            let Command::Deliver(deliver) = command else { continue };
            let rows_each = delivery_rows(&deliver.message);
            if rows_each.saturating_mul(deliver.to.len() as u64) <= DELIVERY_ROWS_MAX {
                continue;
            }
            let recipients_max = usize::try_from(DELIVERY_ROWS_MAX / rows_each).unwrap_or(usize::MAX).max(1);
            // Without a duplicate key, a stored copy would be stored again.
            let known: Vec<&DeliverTo> = deliver.to.iter().filter(|to| to.duplicate_key.is_some()).collect();
            for part in known.chunks(recipients_max) {
                let to = part.iter().map(|&to| to.clone()).collect();
                let part = Deliver { key: None, message: deliver.message.clone(), to, quota: deliver.quota };
                let request = Execute {
                    request: RequestId::new(runtime::fresh_id()),
                    commands: vec![Command::Deliver(part)],
                    ..*request
                };
                let _turn = self.turns.acquire().await.map_err(|_| self.stopped())?;
                let (replies, _) = self.propose(request, DELIVERY_ROWS_MAX).await?;
                if matches!(replies[..], [securanet_model::Reply::Move(_)]) {
                    return Err(StoreError::Unavailable("an account of the delivery is being moved".to_owned()));
                }
            }
            let unknown = (deliver.to.len() - known.len()) as u64;
            *rows.get_or_insert(0) += REPEAT_ROWS * known.len() as u64 + rows_each * unknown;
        }
        Ok(rows)
    }

    async fn weigh(&self, request: &Execute) -> Result<Admission, StoreError> {
        let replica = self.replica.clone();
        let weigh = move |request: &Execute| {
            let admission = securanet_engine::admit(&**replica.kv(), replica.space(), request);
            admission.map_err(|error| RaftError::Engine { group: replica.group(), error }.into())
        };
        if !request.commands.iter().any(reads_much) {
            return weigh(request);
        }
        let request = request.clone();
        let weighed = runtime::spawn_blocking(move || weigh(&request)).await;
        weighed.map_err(|error| StoreError::Internal(error.to_string()))?
    }
}

/// Whether computing the cost may read so many rows that it would delay other tasks of the thread.
fn reads_much(command: &Command) -> bool {
    let Command::Account(_, command) = command else { return false };
    let is_long = |uids: &UidSet| uids.count() > INLINE_UIDS_MAX;
    match command {
        AccountCommand::Copy { uids, .. }
        | AccountCommand::Move { uids, .. }
        | AccountCommand::StoreFlags { uids, .. }
        | AccountCommand::Expunge { uids, .. } => is_long(uids),
        AccountCommand::DeleteMailbox { .. } | AccountCommand::RenameMailbox { .. } | AccountCommand::Remove => true,
        _ => false,
    }
}
