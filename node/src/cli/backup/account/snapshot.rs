//! Finds the account of an address in the directory group's snapshot, and opens the snapshot of its shard.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, anyhow, bail, ensure};
use indicatif::ProgressBar;
use securanet_backup::read::{Cluster, SnapshotView};
use securanet_engine::inventory::{Absent, Inventory, Message};
use securanet_gateway::{
    contacts::SETTINGS_BOOK,
    mail::name,
    model::{Address, GroupId, Query, UnixMillis, contacts::Book, directory::Account, placement::Layout, queries},
};

use super::Origin;
use crate::{
    config::{Config, backup::Backup},
    moment,
};

/// An account in a snapshot.
pub(super) struct Snapshot {
    cluster: Cluster,
    /// The snapshot of its shard.
    pub(super) view: SnapshotView,
    /// When the directory group's snapshot was taken.
    pub(super) directory_time: UnixMillis,
    /// The layout in that snapshot.
    layout: Option<Layout>,
    pub(super) account: Account,
    /// When it was removed.
    pub(super) removed: Option<UnixMillis>,
    /// The other accounts that have had the address.
    others: Vec<Lifetime>,
}

/// An account that has had the address.
#[derive(Clone, Copy, Debug)]
struct Lifetime {
    id: u64,
    created: UnixMillis,
    removed: Option<UnixMillis>,
}

impl Snapshot {
    /// Bytes that are read advance the bar.
    pub(super) fn open(node_file: &Path, origin: &Origin, bar: &ProgressBar) -> anyhow::Result<Self> {
        let typed = origin.address.trim_start_matches('\u{feff}').trim();
        // Earlier releases stored addresses as they were typed.
        let forms: Vec<Address> = Address::parse(typed).into_iter().chain(name::new_address(typed)).collect();
        if forms.is_empty() {
            Address::parse(typed).with_context(|| format!("{typed:?} is not an address"))?;
        }
        let settings = Backup::load(node_file)?;
        let cluster = origin.backups.cluster(&settings, bar)?;
        let directory = cluster.snapshot(GroupId::DIRECTORY, origin.time())?;
        let mut accounts = accounts(&directory, &forms)?;
        // The address of an employee who has left is often an alias of another one, whose mail is not meant.
        let owner = accounts.pop_if(|(account, _)| !forms.contains(&account.address));
        if accounts.is_empty() {
            let time = moment::format(directory.time());
            let alias = owner.map(|(account, _)| format!(", only an alias of {}", account.address)).unwrap_or_default();
            bail!("the snapshot of {time} has no account {typed}{alias}{}", advice(&cluster, &directory));
        }
        let lifetime = |(account, removed): &(Account, Option<UnixMillis>)| Lifetime {
            id: account.id.get(),
            created: account.created,
            removed: *removed,
        };
        let mut others: Vec<Lifetime> = accounts.iter().map(lifetime).collect();
        let chosen = choose(&others, origin.time(), origin.account_id)
            .with_context(|| format!("choose the account of {typed} with --account-id: {}", describe(&others)))?;
        others.remove(chosen);
        let (account, removed) = accounts.remove(chosen);
        let view = find(&cluster, &account, origin.time())?;
        let layout = directory.layout()?;
        let placement = layout.as_ref().and_then(|layout| layout.placement_of(view.space().group));
        if let Some(placement) = placement.filter(|placement| placement.is_restricted) {
            // A file with only [backup] counts as being at the destination's site.
            let own = Config::load(node_file).ok().and_then(|config| Some(config.cluster?.site));
            ensure!(
                own.or(settings.site).is_some_and(|site| placement.allows(&site)),
                "the mail of {} is restricted to the sites of placement {}: run this on a node at one of them",
                account.address,
                placement.name
            );
        }
        Ok(Self { directory_time: directory.time(), cluster, view, layout, account, removed, others })
    }

    /// Refuses a shard that would store restricted mail at other sites, or that the snapshot does not know.
    pub(super) fn check_target(&self, shard: Option<GroupId>) -> anyhow::Result<()> {
        let of = |group: GroupId| self.layout.as_ref()?.placement_of(group);
        let Some(own) = of(self.view.space().group).filter(|own| own.is_restricted) else { return Ok(()) };
        ensure!(
            shard
                .and_then(of)
                .is_some_and(|other| other.is_restricted && other.all_sites().all(|site| own.allows(site))),
            "this mail is restricted to placement {0}, and the account that would get it is not known to be there: move \
             it with `securanet account move ADDRESS --to {0}`, or name another account with --to",
            own.name
        );
        Ok(())
    }

    /// The mailboxes, messages and contacts.
    pub(super) fn inventory(&self) -> anyhow::Result<Inventory<'_>> {
        Inventory::open(&self.view, self.view.space(), self.account.id)?.map_err(|absent| {
            let cause = match absent {
                Absent::Unknown => "it was created, moved or purged at about that time",
                Absent::Purging => "it was being purged",
            };
            let time = moment::format(self.view.time());
            let advice = advice(&self.cluster, &self.view);
            anyhow!("the snapshot of {time} lacks the mail of {}: {cause}{advice}", self.account.address)
        })
    }

    /// Says what is read, and what it cannot contain.
    pub(super) fn description(&self, time: Option<UnixMillis>) -> Vec<String> {
        let taken = moment::format(self.view.time());
        let Account { address, id, created, .. } = &self.account;
        let removed = self.removed.map(|time| format!(", removed {}", moment::format(time))).unwrap_or_default();
        let chain = self.view.chain().name();
        let mut lines = vec![format!("{address} (account {id}{removed}) in the snapshot of {taken}, chain {chain}")];
        match time.filter(|time| *time <= self.view.time()) {
            None => lines.push(format!("this is the newest snapshot: mail that arrived after {taken} is not included")),
            Some(time) => {
                let asked = moment::format(time);
                lines.push(format!("present: the messages that the account had at {asked}, also those deleted since"));
                if time < *created {
                    lines.push(format!("the account was created later, at {}", moment::format(*created)));
                } else if earlier(&self.cluster, self.view.space().group, self.view.time()).is_none() {
                    lines.push("this is the oldest snapshot: mail that was purged before it is not included".into());
                }
            }
        }
        if !self.others.is_empty() {
            lines.push(format!("other accounts with this address, for --account-id: {}", describe(&self.others)));
        }
        lines
    }
}

/// The first snapshot after a time that has the account, else the newest. One that has moved may be in any shard.
fn find(cluster: &Cluster, account: &Account, time: Option<UnixMillis>) -> anyhow::Result<SnapshotView> {
    let has_account = |view: &SnapshotView| anyhow::Ok(Inventory::open(view, view.space(), account.id)?.is_ok());
    let own = cluster.snapshot(account.group, time);
    if let Ok(view) = &own
        && account.epoch.get() == 0
        && has_account(view)?
    {
        return Ok(own?);
    }
    let mut marks = Vec::new();
    for chain in &cluster.chains {
        for period in chain.periods().iter().filter(|period| period.group != GroupId::DIRECTORY) {
            marks.extend(period.snapshots.iter().map(|mark| (chain, period.group, mark)));
        }
    }
    let is_after = |mark: UnixMillis| time.is_some_and(|time| mark >= time);
    marks.sort_by_key(|(_, _, mark)| if is_after(mark.time) { (0, mark.time.get()) } else { (1, !mark.time.get()) });
    // Two of each shard: the first ones of source and target may both have missed the move.
    let mut tried: BTreeMap<(GroupId, bool), u8> = BTreeMap::new();
    for (chain, group, mark) in marks {
        let count = tried.entry((group, is_after(mark.time))).or_default();
        if *count < 2 {
            *count += 1;
            let view = SnapshotView::open(chain, group, mark)?;
            if has_account(&view)? {
                // Otherwise it was purged, and an older snapshot is not what was asked for.
                let has_moved = account.epoch.get() > 0 || group != account.group;
                return Ok(if has_moved { view } else { own? });
            }
        }
    }
    Ok(own?)
}

/// Calls `each` with all messages, ascending by id.
pub(super) fn for_messages(
    inventory: &Inventory<'_>,
    mut each: impl FnMut(&Message) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut after = None;
    loop {
        let page = inventory.messages(after)?;
        let Some(last) = page.last() else { return Ok(()) };
        after = Some(last.email);
        page.iter().try_for_each(&mut each)?;
    }
}

/// The address books that clients see.
pub(super) fn books(inventory: &Inventory<'_>) -> anyhow::Result<Vec<Book>> {
    let mut books = inventory.books()?;
    books.retain(|book| book.name != SETTINGS_BOOK);
    Ok(books)
}

/// The removed accounts with one of these addresses, with the times of their removal; then the one that has it now.
fn accounts(directory: &SnapshotView, forms: &[Address]) -> anyhow::Result<Vec<(Account, Option<UnixMillis>)>> {
    let answer = |query: Query| securanet_engine::answer(directory, directory.space(), &query);
    let mut found = Vec::new();
    let mut after = None;
    loop {
        let typed = queries::removed_accounts(after);
        let page = (typed.unpack)(answer(typed.query)?)?;
        let Some(last) = page.last() else { break };
        after = Some(last.account.id);
        let named = page.into_iter().filter(|removed| forms.contains(&removed.account.address));
        found.extend(named.map(|removed| (removed.account, Some(removed.removed))));
    }
    for address in forms {
        let typed = queries::account_by_address(address.clone());
        if let Some(account) = (typed.unpack)(answer(Query::Directory(typed.query))?)? {
            // During its recovery an account has both records.
            found.retain(|(other, _)| other.id != account.id);
            found.push((account, None));
            break;
        }
    }
    Ok(found)
}

/// The position of the account that is meant.
fn choose(accounts: &[Lifetime], time: Option<UnixMillis>, id: Option<u64>) -> Option<usize> {
    if let Some(id) = id {
        return accounts.iter().position(|account| account.id == id);
    }
    let existed = |account: &Lifetime| match time {
        Some(time) => account.created <= time && account.removed.is_none_or(|removed| time <= removed),
        None => account.removed.is_none(),
    };
    accounts.iter().position(existed).or((accounts.len() == 1).then_some(0))
}

fn describe(accounts: &[Lifetime]) -> String {
    let one = |account: &Lifetime| {
        let end = account.removed.map(|time| format!(", removed {}", moment::format(time))).unwrap_or_default();
        format!("{} (created {}{end})", account.id, moment::format(account.created))
    };
    accounts.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// The time of a group's last snapshot before this time.
fn earlier(cluster: &Cluster, group: GroupId, time: UnixMillis) -> Option<UnixMillis> {
    let periods = cluster.chains.iter().flat_map(|chain| chain.periods()).filter(|period| period.group == group);
    periods.flat_map(|period| &period.snapshots).map(|mark| mark.time).filter(|other| *other < time).max()
}

fn advice(cluster: &Cluster, view: &SnapshotView) -> String {
    match earlier(cluster, view.space().group, view.time()) {
        Some(time) => format!("; try another time, such as the snapshot before it: --at {}", moment::format(time)),
        None => "; the backup has no earlier snapshot, so try a later time".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_that_existed_at_the_time_is_chosen() {
        let account = |id, created, removed: Option<u64>| Lifetime {
            id,
            created: UnixMillis::new(created),
            removed: removed.map(UnixMillis::new),
        };
        let all = [account(1, 10, Some(20)), account(2, 30, Some(40)), account(3, 50, None)];
        for (count, time, id, expected) in [
            (3, None, None, Some(2)),
            (3, Some(15), None, Some(0)),
            (3, Some(35), None, Some(1)),
            (3, Some(25), None, None),
            (3, Some(15), Some(2), Some(1)),
            (3, None, Some(4), None),
            (2, None, None, None),
            (1, None, None, Some(0)),
        ] {
            assert_eq!(choose(&all[..count], time.map(UnixMillis::new), id), expected, "{count} {time:?} {id:?}");
        }
    }
}
