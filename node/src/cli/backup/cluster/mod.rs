//! `securanet backup restore-cluster`: rebuilds all groups from a backup, as the first store of a new cluster.
//!
//! The certificate authority is created at the first start, as after `create-cluster`.

mod report;

use std::{path::Path, thread::sleep, time::Duration};

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use indicatif::ProgressBar;
use securanet_backup::{
    read::{Moment, Plan},
    restore::{Restored, Step, restore},
};
use securanet_engine::restore::{Renewal, Renewed, latest_clock, renew};
use securanet_gateway::{
    clock,
    model::{ReplicaId, UnixMillis, level::Level},
};

use super::repository::{self, Selection, parse_moment};
use crate::{
    cli::machine::owner,
    cluster::{
        membership::{DataDirectory, Member, check_user},
        restoring::{Restoring, check_empty},
    },
    config::Config,
    moment,
    store::damage,
    terminal::confirm,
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
    let cluster = arguments.selection.cluster(settings, &bar)?;
    let plan = cluster.plan(arguments.at)?;
    check_clock(plan.time())?;
    bar.suspend(|| {
        report::print_plan(&cluster.id, &plan, data);
        if arguments.yes { Ok(()) } else { ask(&plan) }
    })?;
    let rebuilt = rebuild(config, data, &plan, &bar);
    bar.finish_and_clear();
    let (restored, renewed) = rebuilt?;
    report::print_result(&restored, &renewed);
    report::print_next_steps(node_file, config, &renewed);
    report::check_losses(&plan, &restored, &renewed)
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

fn rebuild(config: &Config, data: &Path, plan: &Plan, bar: &ProgressBar) -> anyhow::Result<(Restored, Renewed)> {
    let started = clock::now();
    let restoring = Restoring::begin(data)?;
    let stores = damage::open_stores(data, config)?;
    let show = |step| match step {
        Step::State(group) => bar.set_message(format!("group {group} of {}: mailboxes", plan.shards)),
        Step::Blobs(group) => bar.set_message(format!("group {group} of {}: attachments", plan.shards)),
    };
    let restored = restore(plan, &stores.state, &stores.blobs, started, &show)
        .context("the restore is incomplete; repeat it, if need be with another --at or --chain")?;

    bar.set_message("creating the new cluster");
    let now = latest_clock(&*stores.state, plan.shards)?.map_or(started, |latest| latest.max(started));
    check_clock(now)?;
    let mut cluster = [0; 16];
    aws_lc_rs::rand::fill(&mut cluster).map_err(|_| anyhow!("the system's random number generator failed"))?;
    let renewed = renew(&*stores.state, &Renewal { cluster, restored: plan.time(), now })?;
    let node = config.cluster.as_ref().map(|cluster| cluster.node.clone());
    let name = node.as_ref().map_or_else(|| config.hostname.to_string(), ToString::to_string);
    securanet_raft::restore::adopt(&stores, plan.shards, FIRST_REPLICA, &name)?;
    drop(stores);

    // UIDVALIDITY counts seconds: the next restore must begin in a later one.
    while clock::now().seconds() <= now.seconds() {
        sleep(Duration::from_millis(20));
    }
    let member = node.map(|node| Member { node, replica: FIRST_REPLICA, founder: true });
    restoring.finish(&DataDirectory::new(plan.shards, member).with_level(Level::NEWEST))?;
    Ok((restored, renewed))
}
