//! `securanet backup restore-cluster`: rebuilds the directory group and all or some shards, as the first store of a new cluster.
//!
//! The certificate authority is created at the first start, as after `create-cluster`.

mod choice;
mod report;
mod shards;

use std::{
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use indicatif::ProgressBar;
use securanet_backup::{
    read::{Cluster, Moment, Plan},
    restore::{Restored, Step, restore},
};
use securanet_engine::restore::{FirstStore, Origin, Renewal, Renewed, latest_clock, renew_first};
use securanet_gateway::{
    clock,
    model::{
        GroupId, ReplicaId, UnixMillis,
        level::Level,
        placement::{Layout, PlacementName},
    },
};

use self::choice::{Choice, check_site};
pub(super) use self::shards::{RestoreShards, restore_shards};
use super::repository::{self, Selection, parse_moment};
use crate::{
    cli::machine::owner,
    cluster::{
        membership::{DataDirectory, Member, check_user},
        restoring::{Restoring, check_empty},
    },
    config::{Config, backup::Backup},
    moment,
    store::damage,
    terminal::{confirm, say},
};

/// The replica id that the directory group gives to the first store.
const FIRST_REPLICA: ReplicaId = ReplicaId::new(1);
/// The restore waits for a clock that is at most this far behind that of the backup.
const CLOCK_BEHIND_MILLIS_MAX: u64 = 30_000;

/// Arguments of `backup restore-cluster`.
#[derive(Debug, Args)]
pub(crate) struct RestoreCluster {
    /// The time to restore: `latest`, a time such as 2027-01-05T09:00:00Z, or an age such as 3h.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    at: Moment,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    choice: Choice,
    /// Also read the destination in `[backup]` of this file, such as that of another region; can be repeated.
    #[arg(long, value_name = "FILE")]
    also: Vec<PathBuf>,
    /// Do not ask, also not before shards that the backup lacks are created empty.
    #[arg(long)]
    yes: bool,
}

/// `securanet backup restore-cluster`
pub(super) async fn restore_cluster(node_file: &Path, arguments: RestoreCluster) -> anyhow::Result<()> {
    let config = Config::load(node_file)?;
    owner::become_owner(&config)?;
    repository::blocking(node_file, move |file| run(file, &config, &arguments)).await
}

fn run(node_file: &Path, config: &Config, arguments: &RestoreCluster) -> anyhow::Result<()> {
    let file = node_file.display();
    let settings =
        config.backup.as_ref().with_context(|| format!("{file}: there is no [backup]; add it with a url"))?;
    let data = config.data_directory.as_deref().context("a gateway has no data: run this on a store")?;
    check_user(data)?;
    Restoring::check(data)?;
    // With the certificate and the node list of the old cluster, the node would not create new ones.
    if let Some(cluster) = &config.cluster {
        check_empty(&cluster.folder(config)?)?;
    }
    let bar = repository::progress("reading the backup")?;
    let cluster = read_backups(&arguments.selection, settings, &arguments.also, &bar)?;
    let work = Work::of(config, &cluster, arguments)?;
    let plan = &work.plan;
    check_clock(plan.time())?;
    bar.suspend(|| {
        report::print_plan(&cluster.id, plan, data);
        if !work.first.waiting.is_empty() {
            say!("waiting  shards {}: for other machines", report::numbers(&work.first.waiting));
        }
        if arguments.yes { Ok(()) } else { ask(plan) }
    })?;
    let rebuilt = rebuild(config, data, &work, &bar);
    bar.finish_and_clear();
    let (restored, renewed) = rebuilt?;
    report::print_result(&restored, &renewed);
    report::print_next_steps(node_file, config, &renewed, &work.first.waiting);
    report::check_losses(plan, &restored, &renewed)
}

/// The chains of one cluster in this node's destination, and in those of further files.
fn read_backups(selection: &Selection, own: &Backup, also: &[PathBuf], bar: &ProgressBar) -> anyhow::Result<Cluster> {
    if also.is_empty() {
        return selection.cluster(own, bar);
    }
    let mut whole = Selection { chain: None, ..selection.clone() };
    let mut cluster = whole.cluster(own, bar)?;
    whole.from = Some(cluster.id.clone());
    for file in also {
        cluster = cluster.with(whole.cluster(&Backup::load(file)?, bar).with_context(|| file.display().to_string())?);
    }
    Ok(match &selection.chain {
        Some(chain) => cluster.only(chain)?,
        None => cluster,
    })
}

/// What the first machine restores.
struct Work {
    layout: Layout,
    /// Its shards, ascending.
    shards: Vec<GroupId>,
    first: FirstStore,
    plan: Plan,
}

impl Work {
    fn of(config: &Config, cluster: &Cluster, arguments: &RestoreCluster) -> anyhow::Result<Self> {
        let choice = &arguments.choice;
        // Several machines need one time.
        let common = cluster.common_end().filter(|_| !choice.is_all() && arguments.at == Moment::Latest);
        let moment = common.map_or(arguments.at, Moment::At);
        let layout = cluster.layout(moment)?;
        choice.check(&layout)?;
        // Each store has the shards of a placement without sites.
        let (shards, waiting): (Vec<_>, Vec<_>) =
            layout.shards_in_use().partition(|shard| shard.replicas.is_none() || choice.includes(shard));
        let [shards, waiting] = [shards, waiting].map(|list| Vec::from_iter(list.iter().map(|shard| shard.group)));
        match &config.cluster {
            Some(own) => check_site(&layout, &shards, &own.site)?,
            None => ensure!(
                layout.placements.values().all(|placement| placement.sites.is_empty()),
                "the backup has placements with sites: add [cluster] with this machine's node and site"
            ),
        }
        let groups: Vec<GroupId> = [GroupId::DIRECTORY].into_iter().chain(shards.iter().copied()).collect();
        let plan = match common {
            Some(time) => cluster.plan_until(&groups, time)?,
            None => cluster.plan_of(&groups, moment)?,
        };
        let plan = Plan { shards: last_shard(&layout), ..plan };
        let is_restricted = |group: &&GroupId| layout.placement_of(**group).is_some_and(|one| one.is_restricted);
        if let Some(group) = plan.missing.iter().find(is_restricted) {
            anyhow::bail!(
                "the destination has no backup of the restricted shard {group}; nothing was changed. Name its \
                 destination with --also, or leave it to another machine with --placement or --shards"
            );
        }
        let origin = (!waiting.is_empty()).then(|| Origin {
            cluster: cluster.id.clone(),
            time: plan.time(),
            written_before: arguments.selection.written_before,
            renewed: clock::now(),
        });
        let node = config.cluster.as_ref().map(|own| own.node.clone());
        Ok(Self { layout, shards, first: FirstStore { node, waiting, origin }, plan })
    }
}

fn last_shard(layout: &Layout) -> u32 {
    layout.shards.last().map_or(0, |shard| shard.group.get())
}

/// Those of these shards whose replicas the layout lists, with their placements.
fn listed(layout: &Layout, shards: &[GroupId]) -> Vec<(GroupId, PlacementName)> {
    let listed = shards.iter().filter_map(|group| layout.shard(*group)).filter(|shard| shard.replicas.is_some());
    listed.map(|shard| (shard.group, shard.placement.clone())).collect()
}

fn show(bar: &ProgressBar, plan: &Plan, step: Step) {
    match step {
        Step::State(group) => bar.set_message(format!("group {group} of {}: mailboxes", plan.shards)),
        Step::Blobs(group) => bar.set_message(format!("group {group} of {}: attachments", plan.shards)),
    }
}

fn ask(plan: &Plan) -> anyhow::Result<()> {
    if !plan.missing.is_empty() {
        let question = "The accounts of the missing shards will have no mail. Create these shards empty?";
        ensure!(confirm(question)?, "not confirmed; nothing was changed");
    }
    let question = "All nodes of the old cluster must stay off, or two clusters accept and send mail. Restore?";
    ensure!(confirm(question)?, "not confirmed; nothing was changed. Scripts give --yes");
    Ok(())
}

/// New ids follow the clock, and the clock of a group never goes back.
fn check_clock(of_backup: UnixMillis) -> anyhow::Result<()> {
    let now = clock::now();
    ensure!(
        of_backup <= now.plus_millis(CLOCK_BEHIND_MILLIS_MAX),
        "the backup has changes of {}, but the clock of this machine shows {}: set the clock, or restore an earlier time",
        moment::format(of_backup),
        moment::format(now)
    );
    Ok(())
}

fn rebuild(config: &Config, data: &Path, work: &Work, bar: &ProgressBar) -> anyhow::Result<(Restored, Renewed)> {
    let plan = &work.plan;
    let started = clock::now();
    let restoring = Restoring::begin(data)?;
    let stores = damage::open_stores(data, config)?;
    let restored = restore(plan, &stores.state, &stores.blobs, started, &|step| show(bar, plan, step))
        .context("the restore is incomplete; repeat it, if need be with another --at or --chain")?;

    bar.set_message("creating the new cluster");
    let now = latest_clock(&*stores.state, plan.shards)?.map_or(started, |latest| latest.max(started));
    check_clock(now)?;
    let mut cluster = [0; 16];
    aws_lc_rs::rand::fill(&mut cluster).map_err(|_| anyhow!("the system's random number generator failed"))?;
    let renewed = renew_first(&*stores.state, &Renewal { cluster, restored: plan.time(), now }, &work.first)?;
    let node = config.cluster.as_ref().map(|cluster| cluster.node.clone());
    let name = node.as_ref().map_or_else(|| config.hostname.to_string(), ToString::to_string);
    // The first shards are on every store, unless `default` has sites.
    let everywhere = work.layout.shards.iter().filter(|shard| shard.replicas.is_none());
    let everywhere = everywhere.map(|shard| shard.group.get()).max().unwrap_or(0);
    securanet_raft::restore::adopt(&stores, everywhere, FIRST_REPLICA, &name)?;
    securanet_raft::restore::adopt_listed(&stores, &listed(&work.layout, &work.shards), &name)?;
    drop(stores);

    // UIDVALIDITY counts seconds: the next restore must begin in a later one.
    while clock::now().seconds() <= now.seconds() {
        sleep(Duration::from_millis(20));
    }
    let member = node.map(|node| Member { node, replica: FIRST_REPLICA, founder: true });
    restoring.finish(&DataDirectory::new(everywhere, member).with_level(Level::NEWEST))?;
    Ok((restored, renewed))
}
