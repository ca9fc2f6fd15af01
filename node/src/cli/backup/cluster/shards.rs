//! `securanet backup restore-shards`: restores waiting shards on a stopped store of the new cluster.
//!
//! Cluster and time come from the store's replica of the directory group. When the store starts, it registers the shards.

use std::path::Path;

use anyhow::{Context, ensure};
use clap::Args;
use indicatif::ProgressBar;
use securanet_backup::{
    read::{Moment, Plan},
    restore::restore,
};
use securanet_engine::restore::{Origin, origin, renew_further};
use securanet_gateway::{
    clock,
    model::{GroupId, placement::Layout},
};
use securanet_raft::{
    Stores,
    placement::layout_on_disk,
    restore::{adopt_listed, directory_space, discard, has_replica},
};

use super::{
    check_clock,
    choice::{Choice, check_site},
    listed, read_backups, report, show,
};
use crate::{
    cli::{
        backup::repository::{self, Selection},
        machine::owner,
    },
    cluster::{
        membership::{DataDirectory, check_user},
        restoring::mark_shards,
    },
    config::Config,
    store::damage,
    terminal::{confirm, say},
};

const JOIN_FIRST: &str = "join the restored cluster, start this store until it is ready, and stop it again";

/// Arguments of `backup restore-shards`.
#[derive(Debug, Args)]
pub(crate) struct RestoreShards {
    #[command(flatten)]
    choice: Choice,
    /// Start these shards without mail, because their backup is lost.
    #[arg(long)]
    empty: bool,
    /// Use only this chain, or only the chains of this store.
    #[arg(long, conflicts_with = "empty")]
    chain: Option<String>,
    /// Also read the destination in `[backup]` of this file; can be repeated.
    #[arg(long, value_name = "FILE", conflicts_with = "empty")]
    also: Vec<std::path::PathBuf>,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
}

/// `securanet backup restore-shards`
pub(crate) async fn restore_shards(node_file: &Path, arguments: RestoreShards) -> anyhow::Result<()> {
    let config = Config::load(node_file)?;
    owner::become_owner(&config)?;
    repository::blocking(node_file, move |_| run(&config, &arguments)).await
}

fn run(config: &Config, arguments: &RestoreShards) -> anyhow::Result<()> {
    let data = config.data_directory.as_deref().context("a gateway has no data: run this on a store")?;
    check_user(data)?;
    let unjoined = || format!("this is no store of a cluster: {JOIN_FIRST}");
    let member = DataDirectory::read(data)?.and_then(|made| made.member).with_context(unjoined)?;
    let site = &config.cluster.as_ref().with_context(unjoined)?.site;
    let stores = damage::open_stores(data, config)?;
    let layout = layout_on_disk(&stores)?.with_context(|| format!("this store has no directory yet: {JOIN_FIRST}"))?;
    let directory = directory_space(&stores)?;
    let origin = origin(&*stores.state, directory)?.context("no shard waits for a restore")?;
    layout.shards.iter().filter(|shard| shard.is_waiting()).try_for_each(|shard| discard(&stores, shard.group))?;
    mark_shards(data, false)?;

    let shards = choose(&stores, &layout, &arguments.choice)?;
    check_site(&layout, &shards, site)?;
    check_clock(origin.renewed)?;
    let bar = repository::progress("reading the backup")?;
    let plan = Plan { shards: super::last_shard(&layout), ..plan(config, arguments, &origin, &shards, &bar)? };
    bar.suspend(|| {
        report::print_plan(&origin.cluster, &plan, data);
        let question = if arguments.empty { "Their accounts will have no mail. Start them empty?" } else { "Restore?" };
        ensure!(arguments.yes || confirm(question)?, "not confirmed; nothing was changed. Scripts give --yes");
        anyhow::Ok(())
    })?;

    mark_shards(data, true)?;
    let restored = restore(&plan, &stores.state, &stores.blobs, clock::now(), &|step| show(&bar, &plan, step));
    bar.finish_and_clear();
    let restored = restored.context("the restore is incomplete; repeat it, if need be with another --chain")?;
    let renewed = renew_further(&*stores.state, directory, &shards, clock::now())?;
    adopt_listed(&stores, &listed(&layout, &shards), member.node.as_str())?;
    mark_shards(data, false)?;
    report::print_result(&restored, &renewed);
    say!("Start this node; it registers the shards. `securanet status` names those that still wait.");
    report::check_losses(&plan, &restored, &renewed)
}

/// The chosen shards that wait; a shard that is named by its number must wait.
fn choose(stores: &Stores, layout: &Layout, choice: &Choice) -> anyhow::Result<Vec<GroupId>> {
    choice.check(layout)?;
    let mut shards = Vec::new();
    for shard in layout.shards_in_use().filter(|shard| choice.includes(shard)) {
        let group = shard.group;
        if shard.is_waiting() && !has_replica(stores, group)? {
            shards.push(group);
        } else {
            ensure!(!choice.names(group), "shard {group} is restored already; nothing was changed. Start this node");
        }
    }
    ensure!(!shards.is_empty(), "these shards are restored already; nothing was changed. Start this node");
    Ok(shards)
}

fn plan(
    config: &Config,
    arguments: &RestoreShards,
    origin: &Origin,
    shards: &[GroupId],
    bar: &ProgressBar,
) -> anyhow::Result<Plan> {
    if arguments.empty {
        ensure!(!arguments.choice.is_all(), "name the shards that start empty, with --shards or --placement");
        return Ok(Plan { moment: Moment::At(origin.time), shards: 0, groups: Vec::new(), missing: shards.to_vec() });
    }
    let settings =
        config.backup.as_ref().context("there is no [backup]; add it with the url of these shards' backup")?;
    let from = Some(origin.cluster.clone());
    let selection = Selection { from, chain: arguments.chain.clone(), written_before: origin.written_before };
    let plan = read_backups(&selection, settings, &arguments.also, bar)?.plan_until(shards, origin.time)?;
    ensure!(
        plan.missing.is_empty(),
        "the destination has no backup of shard {} for that time; nothing was changed. Name another destination with \
         --also, or if the backup is lost, start the shard with --empty",
        report::numbers(&plan.missing)
    );
    Ok(plan)
}
