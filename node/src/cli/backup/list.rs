//! `securanet backup list`: the restorable periods, gaps and chains of each cluster in the destination.

use std::path::Path;

use anyhow::bail;
use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use securanet_backup::{
    BackupError,
    read::{Chain, Cluster, Repository, Unreadable},
};
use securanet_gateway::model::{GroupId, UnixMillis};
use serde_json::{Value, json};

use super::repository::Selection;
use crate::{
    config::backup::Backup,
    moment,
    terminal::{print_json, print_table, say},
};

/// The first and the last time of a period.
type Times = (UnixMillis, UnixMillis);

/// Arguments of `backup list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Which backups to show; all by default.
    #[command(flatten)]
    selection: Selection,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Prints the backups; fails afterwards if the newest chain of a cluster needs another key or release.
pub(super) fn list(node_file: &Path, arguments: List) -> anyhow::Result<()> {
    let settings = Backup::load(node_file)?;
    let repository = arguments.selection.repository(&settings, &ProgressBar::hidden())?;
    let clusters = chosen(&repository, &arguments.selection)?;
    if arguments.json {
        let clusters: Vec<Value> = clusters.iter().map(cluster_json).collect();
        print_json(&json!({ "clusters": clusters }));
    } else if clusters.is_empty() {
        println!("The destination has no backup.");
    } else {
        clusters.iter().for_each(print_cluster);
    }
    if let Some(error) = clusters.iter().find_map(closed) {
        bail!("{error}");
    }
    Ok(())
}

/// All clusters, unless the selection names a cluster or a chain.
pub(super) fn chosen(repository: &Repository, selection: &Selection) -> Result<Vec<Cluster>, BackupError> {
    match (selection.from.as_deref(), selection.chain.as_deref()) {
        (None, None) => repository.clusters(),
        (from, None) => Ok(vec![repository.cluster(from)?]),
        (from, Some(chain)) => Ok(vec![repository.cluster(from)?.only(chain)?]),
    }
}

/// The fault of a chain that is newer than the readable ones, and needs another key or release.
pub(super) fn closed(cluster: &Cluster) -> Option<&BackupError> {
    let is_newest = |chain: &&Unreadable| cluster.chains.iter().all(|other| other.name().id < chain.name.id);
    let mut faults = cluster.unreadable.iter().filter(is_newest).filter_map(|chain| chain.error.as_ref());
    faults.rfind(|fault| matches!(fault, BackupError::WrongKey { .. } | BackupError::Newer { .. }))
}

fn gaps(restorable: &[Times]) -> Vec<Times> {
    restorable.windows(2).map(|pair| (pair[0].1, pair[1].0)).collect()
}

/// The groups that end before the others, each with its newest restorable time if it has one.
fn behind(cluster: &Cluster) -> Vec<(GroupId, Option<UnixMillis>)> {
    let end = |group: GroupId| (group, cluster.restorable_of(group).last().map(|times| times.1));
    let mut ends: Vec<_> = cluster.expected_groups().into_iter().map(end).collect();
    let newest = ends.iter().filter_map(|(_, until)| *until).max();
    ends.retain(|(_, until)| *until < newest);
    ends
}

/// From the time when a chain has all its groups to its newest time.
fn span(chain: &Chain) -> Option<Times> {
    let periods = || chain.periods().iter().filter_map(|period| Some((period.group, period.times()?)));
    let mut starts: Vec<(GroupId, UnixMillis)> = periods().map(|(group, times)| (group, times.0)).collect();
    starts.dedup_by_key(|(group, _)| *group);
    starts.iter().map(|(_, from)| *from).max().zip(periods().map(|(_, times)| times.1).max())
}

fn reason(chain: &Unreadable) -> String {
    chain.error.as_ref().map_or_else(|| "it has no manifest yet".to_owned(), BackupError::to_string)
}

fn cluster_json(cluster: &Cluster) -> Value {
    let periods = |periods: &[Times]| -> Vec<Value> {
        let row = |(from, until): &Times| json!({ "from_unix_millis": from.get(), "until_unix_millis": until.get() });
        periods.iter().map(row).collect()
    };
    let restorable = cluster.restorable();
    let behind: Vec<Value> = behind(cluster)
        .into_iter()
        .map(|(group, until)| json!({ "group": group.get(), "until_unix_millis": until.map(UnixMillis::get) }))
        .collect();
    let chains: Vec<Value> = cluster.chains.iter().map(|chain| chain_json(chain)).collect();
    let unreadable: Vec<Value> = cluster
        .unreadable
        .iter()
        .map(|chain| json!({ "name": chain.name.to_string(), "store": chain.name.node, "reason": reason(chain) }))
        .collect();
    json!({
        "id": cluster.id,
        "restorable": periods(&restorable),
        "gaps": periods(&gaps(&restorable)),
        "behind": behind,
        "chains": chains,
        "unreadable": unreadable,
    })
}

fn chain_json(chain: &Chain) -> Value {
    let mut snapshots = Vec::new();
    for period in chain.periods() {
        let group = period.group.get();
        snapshots.extend(period.snapshots.iter().map(|mark| json!({ "group": group, "unix_millis": mark.time.get() })));
    }
    let span = span(chain);
    let damage: Vec<String> = chain.skipped().iter().map(BackupError::to_string).collect();
    json!({
        "name": chain.name().to_string(),
        "store": chain.name().node,
        "from_unix_millis": span.map(|times| times.0.get()),
        "until_unix_millis": span.map(|times| times.1.get()),
        "written_unix_millis": chain.written().get(),
        "snapshots": snapshots,
        "size_bytes": chain.stored_bytes(),
        "damage": damage,
    })
}

/// The start of a period in whole seconds, rounded into it so that `--at` accepts it.
fn start_text(from: UnixMillis) -> String {
    moment::format(from.plus_millis(999))
}

/// The ends of a period. They have milliseconds if no whole second is within it, as after the first backup.
fn period_text((from, until): Times) -> [String; 2] {
    if from.plus_millis(999).seconds() <= until.seconds() {
        return [start_text(from), moment::format(until)];
    }
    [from, until].map(|time| moment::format(time).replace('Z', &format!(".{:03}Z", time.get() % 1000)))
}

fn print_cluster(cluster: &Cluster) {
    say!("cluster {}", cluster.id);
    let restorable = cluster.restorable();
    if restorable.is_empty() {
        println!("  no time is restorable for all groups");
    }
    for (at, (from, until)) in restorable.iter().enumerate() {
        say!("  restorable  {}", period_text((*from, *until)).join(" to "));
        if let Some((next, _)) = restorable.get(at + 1) {
            say!("  gap         {} to {}", moment::format(*until), start_text(*next));
        }
    }
    for (group, until) in behind(cluster) {
        match until {
            Some(until) => say!("  behind      group {group} ends at {}", moment::format(until)),
            None => say!("  behind      group {group} has no snapshot yet in this destination"),
        }
    }
    if !cluster.chains.is_empty() {
        let columns = ["store", "chain", "from", "until", "snapshots", "size"].map(|name| (name, name));
        print_table(&columns, &cluster.chains.iter().map(|chain| chain_row(chain)).collect::<Vec<_>>());
    }
    for error in cluster.chains.iter().filter_map(|chain| chain.skipped().first()) {
        say!("  damaged     {error}");
    }
    for chain in &cluster.unreadable {
        say!("  unreadable  {}/{}: {}", chain.name.node, chain.name.id, reason(chain));
    }
}

fn chain_row(chain: &Chain) -> Value {
    let span = span(chain).map(period_text);
    let snapshots = chain.periods().iter().map(|period| period.snapshots.len()).max().unwrap_or_default();
    json!({
        "store": chain.name().node,
        "chain": chain.name().id,
        "from": span.as_ref().map(|[from, _]| from),
        "until": span.as_ref().map(|[_, until]| until),
        "snapshots": snapshots,
        "size": HumanBytes(chain.stored_bytes()).to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_ends_are_within_their_period() {
        for (from, until, expected) in [
            (1001, 3999, ["1970-01-01T00:00:02Z", "1970-01-01T00:00:03Z"]),
            (2000, 2000, ["1970-01-01T00:00:02Z", "1970-01-01T00:00:02Z"]),
            (2005, 2900, ["1970-01-01T00:00:02.005Z", "1970-01-01T00:00:02.900Z"]),
        ] {
            assert_eq!(period_text((UnixMillis::new(from), UnixMillis::new(until))), expected);
        }
    }
}
