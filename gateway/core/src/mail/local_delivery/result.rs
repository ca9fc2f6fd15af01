//! What the store's reply means for a copy of a message.

use securanet_model::{
    GroupId, Reply, StoreError,
    account::AccountRefusal,
    delivery::{DeliverReply, Delivered, QueueReply},
    outbound::OutboundReply,
};

/// Delivery result of one copy. If a recipient has several copies, the worst result decides its reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CopyResult {
    /// Stored in the mailbox.
    Stored {
        /// It was stored already.
        duplicate: bool,
    },
    /// Accepted by the queue.
    Queued {
        /// It was queued already.
        duplicate: bool,
    },
    /// The account is over its quota.
    OverQuota,
    /// The shard does not have the account that the directory named: it was moved or deleted.
    AccountMoved,
    /// The queue of a group is full, or the shard refuses for another temporary reason.
    Deferred(Deferral),
    /// The shard refuses for a reason that should not apply to deliveries.
    Refused(AccountRefusal),
    /// The store failed, or the result is unknown.
    Failed(StoreError),
}

/// Why a copy has to be delivered later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Deferral {
    /// The mailbox has used all its UIDs.
    NoUidsLeft,
    /// Too many deliveries to this group are pending.
    WindowFull(GroupId),
}

impl CopyResult {
    /// Whether the copy was stored or queued.
    #[must_use]
    pub const fn is_accepted(&self) -> bool {
        matches!(self, Self::Stored { .. } | Self::Queued { .. })
    }

    /// Severity; the highest one decides the reply.
    #[must_use]
    pub const fn severity(&self) -> u8 {
        match self {
            Self::Stored { .. } => 0,
            Self::Queued { .. } => 1,
            Self::OverQuota => 2,
            Self::Deferred(_) => 3,
            Self::AccountMoved => 4,
            Self::Refused(_) | Self::Failed(_) => 5,
        }
    }
}

/// The result of the copy at `place` of a command, from the store's reply.
#[must_use]
pub fn copy_result(reply: Option<&Reply>, place: usize) -> CopyResult {
    let unexpected = |what: String| CopyResult::Failed(StoreError::Internal(what));
    match reply {
        Some(Reply::Deliver(DeliverReply::Outcomes(outcomes))) => match outcomes.get(place) {
            Some(Delivered::Stored { .. } | Delivered::Redirected) => CopyResult::Stored { duplicate: false },
            Some(Delivered::Duplicate) => CopyResult::Stored { duplicate: true },
            Some(Delivered::Refused(AccountRefusal::OverQuota)) => CopyResult::OverQuota,
            Some(Delivered::Refused(AccountRefusal::NoAccount | AccountRefusal::WrongEpoch(_))) => {
                CopyResult::AccountMoved
            }
            Some(Delivered::Refused(AccountRefusal::NoUidsLeft)) => CopyResult::Deferred(Deferral::NoUidsLeft),
            Some(Delivered::Refused(other)) => CopyResult::Refused(other.clone()),
            None => unexpected("missing outcome".to_owned()),
        },
        Some(Reply::Queue(QueueReply::Queued(_))) => CopyResult::Queued { duplicate: false },
        Some(Reply::Outbound(OutboundReply::Accepted(items))) => {
            CopyResult::Queued { duplicate: !items.is_empty() && items.iter().all(|item| item.repeat) }
        }
        Some(Reply::Queue(QueueReply::WindowFull(group)) | Reply::Outbound(OutboundReply::WindowFull(group))) => {
            CopyResult::Deferred(Deferral::WindowFull(*group))
        }
        Some(Reply::Unknown) => {
            CopyResult::Failed(StoreError::Unavailable("the result of the commit is unknown".to_owned()))
        }
        other => unexpected(format!("unexpected reply from store: {other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use securanet_model::{EmailId, Epoch, MailboxId, Uid};

    use super::*;

    #[test]
    fn store_replies_map_to_copy_results() {
        let outcome = |delivered| Some(Reply::Deliver(DeliverReply::Outcomes(vec![delivered])));
        let stored = Delivered::Stored { mailbox: MailboxId::new(1), uid: Uid::new(1), email: EmailId::new(1) };
        let refused = |refusal| outcome(Delivered::Refused(refusal));
        let severity = |reply: Option<Reply>| copy_result(reply.as_ref(), 0).severity();
        assert_eq!(copy_result(outcome(stored).as_ref(), 0), CopyResult::Stored { duplicate: false });
        assert_eq!(copy_result(outcome(Delivered::Duplicate).as_ref(), 0), CopyResult::Stored { duplicate: true });
        assert_eq!(copy_result(Some(&Reply::Queue(QueueReply::Queued(1))), 0), CopyResult::Queued { duplicate: false });
        assert_eq!(copy_result(refused(AccountRefusal::OverQuota).as_ref(), 0), CopyResult::OverQuota);
        assert_eq!(copy_result(refused(AccountRefusal::NoAccount).as_ref(), 0), CopyResult::AccountMoved);
        assert_eq!(
            copy_result(refused(AccountRefusal::WrongEpoch(Epoch::new(2))).as_ref(), 0),
            CopyResult::AccountMoved
        );
        assert_eq!(severity(Some(Reply::Queue(QueueReply::WindowFull(GroupId::new(1))))), 3);
        assert_eq!(severity(Some(Reply::Unknown)), 5);
        assert_eq!(severity(Some(Reply::WrongGroup)), 5);
        assert_eq!(severity(None), 5);
        assert_eq!(copy_result(outcome(Delivered::Duplicate).as_ref(), 1).severity(), 5);
    }
}
