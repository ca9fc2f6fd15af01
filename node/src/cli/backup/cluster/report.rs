//! What `restore-cluster` prints before and after its work.

use std::{collections::BTreeMap, path::Path};

use anyhow::ensure;
use securanet_backup::{read::Plan, restore::Restored};
use securanet_engine::restore::Renewed;
use securanet_gateway::model::GroupId;

use crate::{config::Config, moment, terminal::say};

/// Accounts or blobs that one list names.
const LISTED_MAX: usize = 20;

/// A list for `--shards`.
pub(super) fn numbers(groups: &[GroupId]) -> String {
    groups.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

pub(super) fn print_plan(cluster: &str, plan: &Plan, data: &Path) {
    say!("cluster  {cluster}, {} shards", plan.shards);
    say!("time     {}", moment::format(plan.time()));
    say!("into     {}", data.display());
    let mut chains: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for source in &plan.groups {
        chains.entry(source.chain.name().to_string()).or_default().push(source.period.group.to_string());
    }
    for (chain, groups) in chains {
        say!("chain    {chain}: groups {}", groups.join(", "));
    }
    for source in plan.behind() {
        let (group, until) = (source.period.group, source.until());
        if until.seconds() == plan.time().seconds() {
            say!("behind   group {group}: by {} ms", plan.time().millis_since(until));
        } else {
            say!("behind   group {group}: only until {}", moment::format(until));
        }
    }
    for group in &plan.missing {
        say!("missing  group {group}: no chain has it");
    }
}

pub(super) fn print_result(restored: &Restored, renewed: &Renewed) {
    let outbound = renewed.outbound;
    println!("\nRestored. Outbound recipients on hold: {}; DSNs dropped: {}.", outbound.held, outbound.dropped_reports);
    print_list("Accounts whose shard had no mailboxes for them", &renewed.provisioned, ToString::to_string);
    print_list("Accounts that were being purged; remove them", &renewed.unusable, ToString::to_string);
    print_list("Mailboxes without an account", &renewed.orphans, |(shard, id)| format!("id {id} in group {shard}"));
    print_list("Lost message parts", &restored.lost_blobs, |lost| format!("{}: {}", lost.blob, lost.why));
    for (group, count) in &restored.lost_deliveries {
        say!("Deliveries to group {group} after the end of its backup, which are lost: {count}");
    }
}

fn print_list<T>(title: &str, items: &[T], describe: impl Fn(&T) -> String) {
    if items.is_empty() {
        return;
    }
    say!("{title}: {}", items.len());
    for item in items.iter().take(LISTED_MAX) {
        say!("  {}", describe(item));
    }
    if items.len() > LISTED_MAX {
        say!("  and {} more", items.len() - LISTED_MAX);
    }
}

pub(super) fn print_next_steps(node_file: &Path, config: &Config, renewed: &Renewed, waiting: &[GroupId]) {
    println!("\nNext steps:");
    say!("- Start this node: `systemctl start securanet`, or `securanet run --config {}`", node_file.display());
    if config.enrolment.is_some() {
        println!("- Start the other nodes with empty data directories; they join by themselves");
    } else if config.cluster.is_some() {
        println!("- Let the other nodes join with empty data directories: `securanet node token`, `securanet join`");
    }
    if !waiting.is_empty() {
        let shards = numbers(waiting);
        say!("- Stop a store that has joined, and restore some or all of the waiting shards there:");
        say!("  `securanet backup restore-shards --shards {shards}`");
    }
    println!("- Repeat later changes of accounts, above all revoked passwords");
    if renewed.outbound.held > 0 {
        println!(
            "- Check `securanet queue list`, whose mail may have been sent already: `securanet queue release --all`"
        );
    }
    println!("- When the mail is as you expect it, end the pause of purging and backup: `securanet backup resume`");
}

/// Fails if something is lost that the plan did not announce.
pub(super) fn check_losses(plan: &Plan, restored: &Restored, renewed: &Renewed) -> anyhow::Result<()> {
    let is_announced =
        |group: &GroupId| plan.missing.contains(group) || plan.behind().any(|source| source.period.group == *group);
    ensure!(
        restored.lost_blobs.is_empty()
            && renewed.unusable.is_empty()
            && restored.lost_deliveries.keys().all(is_announced),
        "the node can start, but the data that is listed above is lost; another --chain or an earlier --at may have it"
    );
    Ok(())
}
