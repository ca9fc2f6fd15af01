//! Which tables move with an account, and where its rows are.

use std::ops::ControlFlow;

use securanet_kv::{Direction, KeyRange};
use securanet_model::AccountId;

use crate::{EngineError, keys::Table, tx::ReadView};

/// What a move does with the rows of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// They are copied in pages; the account is at this offset in the fields of the key.
    Copied(usize),
    /// Release takes the account's row, and Activate writes it.
    Head,
    /// Both shards update their own rows.
    Recounted,
    /// They belong to the group.
    Stays,
}

/// Declares each table once. The match has no catch-all, so a new table does not compile until it is listed.
macro_rules! declare {
    (copied: $($copied:ident at $offset:literal),*; head: $($head:ident),*; recounted: $($recounted:ident),*;
     stays: $($stays:ident),*;) => {
        /// The tables that are copied in pages, ascending.
        pub(super) const COPIED: &[Table] = &[$(Table::$copied),*];

        pub(super) const fn fate(table: Table) -> Fate {
            match table {
                $(Table::$copied => Fate::Copied($offset),)*
                $(Table::$head)|* => Fate::Head,
                $(Table::$recounted)|* => Fate::Recounted,
                $(Table::$stays)|* => Fate::Stays,
            }
        }
    };
}

// Holds of forwarded mail share a table with the sender's hold, but are set in every shard. Outbound items and
// training jobs finish in the source.
declare! {
    copied: Mailbox at 0, MailboxCounters at 0, MailboxKeywords at 0, MailboxByName at 0, Subscription at 0,
        Instance at 0, InstanceByModSeq at 0, Tombstones at 0, Email at 0, EmailContent at 0, EmailBlobs at 0,
        EmailInstance at 0, ThreadKey at 0, ChangeLog at 0, MaildropLock at 0, DuplicateDelivery at 4, SentCopy at 0,
        Copy at 0, Contacts at 0, AttachedContent at 0, DeletedEmail at 0, DeletedByTime at 0;
    head: AccountState, DeletedTotals, HeldSender;
    recounted: BlobReachability, DomainUsage, Retained;
    stays: Clock, Requests, RequestsFar, Level, Recent, Cluster, DirectoryCounters, Domain, DomainByName, Account,
        Credentials, Address, Alias, List, Referrer, Policy, DkimKey, SendingGrant, RelayGrant, StsPolicy,
        StsPolicyByEnd, StsCounters, TlsReport, TlsReportDue, TlsDay, Forwarding, Node, JoinToken, NodeCounters,
        Authority, Lifecycle, Source, Restrictions, Changes, QueueCounters, QueueItem, QueueItemState, QueueTarget,
        QueuePending, QueueHeld, OutboundFields, FanInSource, FanInKey, Quarantine, AccountsGroup, RetiredAccount,
        RemovedAccount, Placement, Move, OutboundCounters, OutboundItem, OutboundItemState, OutboundContent,
        OutboundRecipient, OutboundAttempt, OutboundWaiting, OutboundUnreached, OutboundDestination, OutboundTimeline,
        OutboundLease, OutboundTaken, OutboundSender, OutboundMessageId, OutboundDuplicate, OutboundDeliveryTime;
}

/// If a key without its space is of a copied table and of this account: the table, and the key up to the account.
pub(super) fn of_account(key: &[u8], account: AccountId) -> Option<(Table, &[u8])> {
    let byte = *key.first()?;
    let table = *COPIED.iter().find(|table| **table as u8 == byte)?;
    let Fate::Copied(offset) = fate(table) else { return None };
    let prefix = key.get(..1 + offset + 8)?;
    prefix.ends_with(&account.get().to_be_bytes()).then_some((table, prefix))
}

/// Whether the rows of the table are counted or refer to blobs. Only the removal of an account deletes them as a range.
pub(super) const fn is_counted(table: Table) -> bool {
    matches!(table, Table::Email | Table::EmailBlobs)
}

/// The ranges with the copied rows of an account, ascending.
pub(super) fn ranges(view: &ReadView<'_>, account: AccountId) -> Result<Vec<KeyRange>, EngineError> {
    let mut ranges = Vec::new();
    for &table in COPIED {
        if table == Table::DuplicateDelivery {
            ranges.extend(days(view)?.into_iter().map(|day| view.key(table).u32(day).u64(account.get()).range()));
        } else {
            ranges.push(view.key(table).u64(account.get()).range());
        }
    }
    Ok(ranges)
}

/// The few days for which the shard has duplicate keys.
fn days(view: &ReadView<'_>) -> Result<Vec<u32>, EngineError> {
    let table = view.key(Table::DuplicateDelivery);
    let mut days = Vec::new();
    let mut from = Some(0);
    while let Some(first) = from.take() {
        let rest = KeyRange { start: table.clone().u32(first).into(), end: table.range().end };
        view.visit(&rest, Direction::Forward, |mut fields, _| {
            let day = fields.u32()?;
            days.push(day);
            from = day.checked_add(1);
            Ok(ControlFlow::Break(()))
        })?;
    }
    Ok(days)
}
