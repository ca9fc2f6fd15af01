//! Turns the groups of a restored backup into those of a new cluster.
//!
//! This runs offline on the only copy of the state, so it needs no log commands. Each step is one batch of bounded size.
//! Nothing is durable until the caller flushes the store; after an interruption it begins again with the restored rows.

mod moves;

use std::ops::ControlFlow;

use securanet_kv::{Direction, Durability, KeyRange, KeyValue};
use securanet_model::{
    AccountId, Address, Command, GroupId, UnixMillis,
    account::{AccountCommand, AccountRef},
    directory::{Account, Cluster, DirectoryCommand},
    level::Level,
    policy::{CLUSTER_PAUSED, Scope},
    request::Recover,
};

pub use self::moves::repair_moves;
pub use crate::queue::outbound::restore::Stopped;
use crate::{
    EngineError, account, apply_command,
    counter_jump::Jump,
    keys::{Space, Table},
    level,
    queue::outbound,
    recent::Kind,
    recover, requests,
    tx::{ReadView, Tx},
};

/// Accounts that one step reads or changes.
const ACCOUNTS_PER_STEP: usize = 200;
/// What admits the old nodes. Without the counter, the first store gets replica id 1, as in every new cluster.
const OF_NODES: [Table; 5] = [Table::Node, Table::JoinToken, Table::NodeCounters, Table::Authority, Table::Lifecycle];
/// TLS reports, which the old cluster may have sent already.
const OF_TLS_REPORTS: [Table; 3] = [Table::TlsReport, Table::TlsReportDue, Table::TlsDay];

/// What distinguishes the new cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Renewal {
    /// Its id.
    pub cluster: [u8; 16],
    /// The time that the backup shows.
    pub restored: UnixMillis,
    /// The time from which new numbers are derived; not before [`latest_clock`]. UIDVALIDITYs differ between two restores
    /// of one backup only if this is in different seconds.
    pub now: UnixMillis,
}

/// What the operator should know.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Renewed {
    /// Outbound mail that is not sent.
    pub outbound: Stopped,
    /// Accounts that had no mailboxes in their shard, and have them now.
    pub provisioned: Vec<Address>,
    /// Accounts that cannot get mailboxes, because their shard has begun to purge them.
    pub unusable: Vec<Address>,
    /// Mailboxes of accounts that the directory does not have in that shard. They are left in place.
    pub orphans: Vec<(GroupId, AccountId)>,
}

/// The latest clock of the groups in generation 0; `None` if none has applied an entry.
///
/// # Errors
/// [`EngineError`].
pub fn latest_clock(state: &dyn KeyValue, shards: u32) -> Result<Option<UnixMillis>, EngineError> {
    (0..=shards).try_fold(None, |latest, group| Ok(latest.max(requests::clock(&view(state, GroupId::new(group)))?)))
}

/// Renews all groups in generation 0 of `state`: they get the newest level, forget the old nodes, send no old mail, and
/// issue no number again. Shards without rows start empty.
///
/// # Errors
/// [`EngineError`]; the state is then unusable.
pub fn renew(state: &dyn KeyValue, renewal: &Renewal) -> Result<Renewed, EngineError> {
    let directory = view(state, GroupId::DIRECTORY);
    let cluster: Option<Cluster> = directory.get_record(&directory.key(Table::Cluster))?;
    let cluster = cluster.ok_or_else(|| EngineError::Inconsistent("the directory has no cluster".to_owned()))?;
    let shards = cluster.shards;
    for group in (0..=shards).map(GroupId::new) {
        step(state, group, |tx| level::raise(tx, Level::NEWEST))?;
    }
    step(state, GroupId::DIRECTORY, |tx| renew_directory(tx, cluster, renewal))?;
    repair_moves(state, shards, renewal.now)?;
    let mut renewed = Renewed::default();
    // Before the counters jump: such an account may have had mail that the backup lacks.
    provision_accounts(state, renewal.now, &mut renewed)?;
    for shard in (1..=shards).map(GroupId::new) {
        stop_outbound(state, shard, renewal.now, &mut renewed.outbound)?;
        let jump = jump_of(&view(state, shard), renewal)?;
        step(state, shard, |tx| {
            forget_recent(tx, Kind::Unannounced);
            recover::apply(tx, renewal.now, jump, &Recover::Queues { shards })
        })?;
        renew_accounts(state, shard, renewal.now, jump, &mut renewed.orphans)?;
    }
    Ok(renewed)
}

fn renew_directory(tx: &mut Tx<'_>, cluster: Cluster, renewal: &Renewal) -> Result<(), EngineError> {
    let pause = DirectoryCommand::SetPolicy {
        key: CLUSTER_PAUSED.to_owned(),
        scope: Scope::Cluster,
        value: Some("true".to_owned()),
    };
    let reply = apply_command(tx, renewal.now, &Command::Directory(pause))?;
    if reply.is_refusal() {
        return Err(EngineError::Inconsistent(format!("the cluster cannot be paused: {reply:?}")));
    }
    let jump = jump_of(&tx.view(), renewal)?;
    recover::apply(tx, renewal.now, jump, &Recover::Directory { lost: Vec::new() })?;
    // The keys stay: blobs are named with one, and the addresses of forwarded mail (SRS) are signed with the other.
    tx.put_record(tx.key(Table::Cluster), &Cluster { id: renewal.cluster, ..cluster });
    for table in OF_NODES.into_iter().chain(OF_TLS_REPORTS) {
        tx.delete_range(tx.key(table).range());
    }
    forget_recent(tx, Kind::DmarcReports);
    Ok(())
}

/// Gives mailboxes to the accounts of the directory that have none.
fn provision_accounts(state: &dyn KeyValue, now: UnixMillis, renewed: &mut Renewed) -> Result<(), EngineError> {
    let directory = view(state, GroupId::DIRECTORY);
    let mut rest: KeyRange = directory.key(Table::Account).range();
    loop {
        let mut page: Vec<Account> = Vec::new();
        directory.visit_records(&rest, Direction::Forward, |_, account| {
            page.push(account);
            Ok(if page.len() < ACCOUNTS_PER_STEP { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        let Some(last) = page.last() else { return Ok(()) };
        rest = rest.after(&directory.key(Table::Account).u64(last.id.get()));
        for Account { id, epoch, tenant, domain, quota, group, address, .. } in page {
            let shard = view(state, group);
            if shard.contains(&shard.key(Table::AccountState).u64(id.get()))? {
                continue;
            }
            let provision = AccountCommand::Provision { tenant, domain, quota };
            let command = Command::Account(AccountRef { id, epoch }, provision);
            if step(state, group, |tx| apply_command(tx, now, &command))?.is_refusal() {
                renewed.unusable.push(address);
            } else {
                renewed.provisioned.push(address);
            }
        }
    }
}

/// Holds the open recipients of a shard, and drops its due DSNs and its leases.
pub(crate) fn stop_outbound(
    state: &dyn KeyValue,
    shard: GroupId,
    now: UnixMillis,
    stopped: &mut Stopped,
) -> Result<(), EngineError> {
    let mut next = Some(0);
    while let Some(first) = next {
        next = step(state, shard, |tx| outbound::restore::stop_items(tx, now, first, stopped))?;
    }
    step(state, shard, |tx| outbound::restore::end_leases(tx, now))
}

/// Makes the counters of a shard's accounts jump, and finds the accounts that the directory does not have.
fn renew_accounts(
    state: &dyn KeyValue,
    shard: GroupId,
    now: UnixMillis,
    jump: Jump,
    orphans: &mut Vec<(GroupId, AccountId)>,
) -> Result<(), EngineError> {
    let directory = view(state, GroupId::DIRECTORY);
    let mut next = Some(0);
    while let Some(first) = next.map(AccountId::new) {
        let page = account::ids(&view(state, shard), first, ACCOUNTS_PER_STEP)?;
        let Some(&last) = page.last() else { break };
        step(state, shard, |tx| recover::apply(tx, now, jump, &Recover::Accounts { first, last }))?;
        for id in page {
            let account: Option<Account> = directory.get_record(&directory.key(Table::Account).u64(id.get()))?;
            let is_removed = directory.contains(&directory.key(Table::RemovedAccount).u64(id.get()))?;
            if !is_removed && account.is_none_or(|account| account.group != shard) {
                orphans.push((shard, id));
            }
        }
        next = last.get().checked_add(1);
    }
    Ok(())
}

fn jump_of(view: &ReadView<'_>, renewal: &Renewal) -> Result<Jump, EngineError> {
    Ok(Jump::by_clock(requests::clock(view)?.unwrap_or(renewal.restored), renewal.now))
}

fn forget_recent(tx: &mut Tx<'_>, kind: Kind) {
    tx.delete_range(tx.key(Table::Recent).u8(kind as u8).range());
}

fn view(state: &dyn KeyValue, group: GroupId) -> ReadView<'_> {
    ReadView::new(state, Space { group, generation: 0 })
}

/// Writes the changes of `work` as one batch.
fn step<T>(
    state: &dyn KeyValue,
    group: GroupId,
    work: impl FnOnce(&mut Tx<'_>) -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let mut tx = Tx::new(state, Space { group, generation: 0 });
    let result = work(&mut tx)?;
    let (batch, _) = tx.finish();
    if !batch.is_empty() {
        state.write(batch, Durability::Volatile)?;
    }
    Ok(result)
}

#[cfg(test)]
mod tests;
