//! Turns the groups of a restored backup into those of a new cluster.
//!
//! This runs offline on the only copy of the state, so it needs no log commands. Each step is one batch of bounded size.
//! Nothing is durable until the caller flushes the store; after an interruption it begins again with the restored rows.

mod moves;

use std::{collections::BTreeSet, ops::ControlFlow};

use securanet_kv::{Direction, Durability, KeyRange, KeyValue};
use securanet_model::{
    AccountId, Address, Command, GroupId, NodeName, UnixMillis,
    account::{AccountCommand, AccountRef},
    directory::{Account, Cluster, DirectoryCommand},
    level::Level,
    moves::MoveCommand,
    placement::Layout,
    policy::{CLUSTER_PAUSED, Scope},
    queries,
    request::Recover,
};

pub use self::moves::repair_moves;
use crate::{
    EngineError, account, apply_command,
    counter_jump::Jump,
    directory::placement::restored,
    keys::{Space, Table},
    level,
    queue::outbound,
    recent::Kind,
    recover, requests,
    tx::{ReadView, Tx},
};
pub use crate::{directory::placement::restored::Origin, queue::outbound::restore::Stopped};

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

/// The first machine of the new cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FirstStore {
    /// Its name; none for a single node, which cannot have placements with sites.
    pub node: Option<NodeName>,
    /// The shards that other machines restore later.
    pub waiting: Vec<GroupId>,
    /// What those machines must know; none if no shard waits.
    pub origin: Option<Origin>,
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
    renew_first(state, renewal, &FirstStore::default())
}

/// Like [`renew`], for the shards that do not wait. The layout then lists the first store as their only one.
///
/// # Errors
/// [`EngineError`]; the state is then unusable.
pub fn renew_first(state: &dyn KeyValue, renewal: &Renewal, first: &FirstStore) -> Result<Renewed, EngineError> {
    let directory = view(state, GroupId::DIRECTORY);
    let cluster: Option<Cluster> = directory.get_record(&directory.key(Table::Cluster))?;
    let cluster = cluster.ok_or_else(|| EngineError::Inconsistent("the directory has no cluster".to_owned()))?;
    let layout = restored::layout(&directory)?;
    let in_use = layout.shards_in_use().map(|shard| shard.group);
    let shards: Vec<GroupId> = in_use.filter(|group| !first.waiting.contains(group)).collect();
    for &group in [GroupId::DIRECTORY].iter().chain(&shards) {
        step(state, group, |tx| level::raise(tx, Level::NEWEST))?;
    }
    step(state, GroupId::DIRECTORY, |tx| {
        renew_directory(tx, cluster, renewal)?;
        restored::renew(tx, first.node.as_ref(), &first.waiting)?;
        restored::set_origin(tx, first.origin.as_ref())
    })?;
    if first.origin.is_none() {
        repair_moves(state, last_shard(&layout), renewal.now)?;
    }
    check_locations(&directory, &layout)?;
    let directory = Space { group: GroupId::DIRECTORY, generation: 0 };
    renew_shards(state, directory, &shards, (renewal.restored, renewal.now))
}

/// Renews shards, ascending and in generation 0, on a further machine. `directory` is the new cluster's directory group.
///
/// # Errors
/// [`EngineError`]; these shards are then unusable.
pub fn renew_further(
    state: &dyn KeyValue,
    directory: Space,
    shards: &[GroupId],
    now: UnixMillis,
) -> Result<Renewed, EngineError> {
    let origin = origin(state, directory)?;
    let origin = origin.ok_or_else(|| EngineError::Inconsistent("no shard waits for a restore".to_owned()))?;
    let mut now = now.max(origin.renewed);
    for &group in shards {
        now = requests::clock(&view(state, group))?.map_or(now, |clock| clock.max(now));
        step(state, group, |tx| level::raise(tx, Level::NEWEST))?;
    }
    renew_shards(state, directory, shards, (origin.time, now))
}

/// The backup from which the group in this space was restored, if its cluster is restored onto several machines.
///
/// # Errors
/// [`EngineError`].
pub fn origin(state: &dyn KeyValue, space: Space) -> Result<Option<Origin>, EngineError> {
    restored::origin(&ReadView::new(state, space))
}

/// Whether a move began before this shard was restored onto one of several machines. The old cluster may then have
/// served the account here, so its counters must jump when it is activated.
pub(crate) fn precedes_restore(shard: &ReadView<'_>, began: UnixMillis) -> Result<bool, EngineError> {
    Ok(restored::origin(shard)?.is_some_and(|origin| began < origin.renewed))
}

/// Refuses an account that has moved to a shard which the directory group's backup does not have in use yet.
fn check_locations(directory: &ReadView<'_>, layout: &Layout) -> Result<(), EngineError> {
    let in_use: BTreeSet<GroupId> = layout.shards_in_use().map(|shard| shard.group).collect();
    directory.visit_records(&directory.key(Table::Account).range(), Direction::Forward, |_, account: Account| {
        if in_use.contains(&account.group) {
            return Ok(ControlFlow::Continue(()));
        }
        let Account { address, group, .. } = account;
        let why = format!("{address} is in shard {group}, which is newer than the directory: restore an earlier time");
        Err(EngineError::Inconsistent(why))
    })
}

fn last_shard(layout: &Layout) -> u32 {
    layout.shards.last().map_or(0, |shard| shard.group.get())
}

fn renew_shards(
    state: &dyn KeyValue,
    directory: Space,
    shards: &[GroupId],
    (time, now): (UnixMillis, UnixMillis),
) -> Result<Renewed, EngineError> {
    let origin = origin(state, directory)?;
    // The other shard of a move may be on another machine. So moves are repaired online, as after `group recover`.
    let moving = if origin.is_some() { moving_accounts(state, directory)? } else { BTreeSet::new() };
    let directory = ReadView::new(state, directory);
    let last = last_shard(&restored::layout(&directory)?);
    let mut renewed = Renewed::default();
    // Before the counters jump: such an account may have had mail that the backup lacks.
    let is_due = |account: &Account| shards.binary_search(&account.group).is_ok() && !moving.contains(&account.id);
    provision_accounts(state, &directory, now, is_due, &mut renewed)?;
    for &shard in shards {
        stop_outbound(state, shard, now, &mut renewed.outbound)?;
        let jump = Jump::by_clock(requests::clock(&view(state, shard))?.unwrap_or(time), now);
        step(state, shard, |tx| {
            forget_recent(tx, Kind::Unannounced);
            restored::set_origin(tx, origin.as_ref())?;
            recover::apply(tx, now, jump, &Recover::Queues { shards: last })
        })?;
        renew_accounts(state, &directory, shard, (now, jump), &mut renewed.orphans)?;
        if origin.is_some() {
            step(state, shard, |tx| apply_command(tx, now, &Command::Move(MoveCommand::Doubt)))?;
        }
    }
    renewed.orphans.retain(|(_, account)| !moving.contains(account));
    Ok(renewed)
}

/// The accounts of all moves that the directory group has.
fn moving_accounts(state: &dyn KeyValue, directory: Space) -> Result<BTreeSet<AccountId>, EngineError> {
    let mut accounts = BTreeSet::new();
    let mut after = 0;
    loop {
        let typed = queries::moves(after);
        let page = (typed.unpack)(crate::answer(state, directory, &typed.query)?);
        let page = page.map_err(|error| EngineError::Inconsistent(error.to_string()))?;
        let Some(last) = page.last() else { return Ok(accounts) };
        after = last.ticket.id;
        accounts.extend(page.iter().map(|row| row.ticket.account));
    }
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
fn provision_accounts(
    state: &dyn KeyValue,
    directory: &ReadView<'_>,
    now: UnixMillis,
    is_due: impl Fn(&Account) -> bool,
    renewed: &mut Renewed,
) -> Result<(), EngineError> {
    let mut rest: KeyRange = directory.key(Table::Account).range();
    loop {
        let mut page: Vec<Account> = Vec::new();
        directory.visit_records(&rest, Direction::Forward, |_, account| {
            page.push(account);
            Ok(if page.len() < ACCOUNTS_PER_STEP { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        let Some(last) = page.last() else { return Ok(()) };
        rest = rest.after(&directory.key(Table::Account).u64(last.id.get()));
        for Account { id, epoch, tenant, domain, quota, group, address, .. } in page.into_iter().filter(&is_due) {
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
    directory: &ReadView<'_>,
    shard: GroupId,
    (now, jump): (UnixMillis, Jump),
    orphans: &mut Vec<(GroupId, AccountId)>,
) -> Result<(), EngineError> {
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
