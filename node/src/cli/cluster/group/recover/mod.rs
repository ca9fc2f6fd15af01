//! `securanet group recover`: rebuilds Raft groups from this store's replicas after a permanent loss of their majority.
//!
//! The store must be stopped; the lock of its data directory ensures that. The command first asks all other stores for their
//! state: a store that responds is not lost and may have newer data. [`assess`] then decides for each group, without I/O. The
//! operator confirms with a phrase that names the nodes to remove.
//!
//! A store whose log has lost its end ([`damage`]) or was restored from a backup is recovered only if no other store has the
//! data. A node that runs alone has no other store ([`alone`]).

mod alone;
mod elsewhere;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    io::{BufRead, IsTerminal},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, bail};
use clap::Args;
use securanet_gateway::{
    clock,
    link::Link,
    model::{
        GroupId,
        report::{GroupReport, LogPosition},
    },
};
use securanet_raft::{
    LostWrites, Stores,
    placement::layout_on_disk,
    recover::{Consent, ReplicaSummary, groups_on_disk, survey},
};
use serde_json::{Value, json};

use crate::{
    cluster::{
        joining::join::Files,
        membership::{DataDirectory, check_user},
        node_list::{LinkPeers, NodeList},
        reports::{self, Reports},
    },
    config::Config,
    store::damage,
    terminal::{print_table, time},
};

/// Arguments of `group recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Recover only this group; 0 is the directory group. Repeat for several. Default: all groups that need it.
    #[arg(long, value_name = "NUMBER")]
    pub(crate) group: Vec<u32>,
    /// Confirmation phrase, for scripts: "remove" and the names of all nodes that do not respond.
    #[arg(long, value_name = "PHRASE")]
    pub(crate) consent: Option<String>,
    /// The data directory was restored from a backup: make sure that no UID or id that was assigned since then is used again.
    #[arg(long, conflicts_with = "group")]
    pub(crate) restored: bool,
}

/// Whether and where a group can be recovered.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Assessment {
    /// It has a leader on this node and needs no recovery.
    Led(String),
    /// A majority of its voters responds: it needs no recovery.
    Majority,
    /// This other node must recover it, because its replica is newer or takes precedence.
    Elsewhere(String),
    /// This store's replica is not a member of the group.
    NoMember,
    /// This store can recover it.
    Here(Consent),
}

/// Decides for one group, from this store's replica (`own` is its node) and the reports of the other stores.
fn assess(holding: &ReplicaSummary, own: &str, reports: &Reports) -> Assessment {
    let answers = |node: &str| node == own || reports.get(node).is_some_and(Option::is_some);
    let replicas = || {
        let answered = reports.iter().filter_map(|(node, report)| Some((node, report.as_ref()?)));
        answered
            .flat_map(|(node, report)| report.groups.iter().map(move |group| (node, group)))
            .filter(|(_, group)| group.group == holding.group)
    };
    if let Some((node, _)) = replicas().find(|(_, group)| group.is_led()) {
        return Assessment::Led(node.clone());
    }
    if !holding.members.iter().any(|(replica, node, _)| *replica == holding.replica && node == own) {
        return Assessment::NoMember;
    }
    let voters = holding.voters();
    // A replica that may have forgotten votes does not count.
    let has_replica = |node: &str| replicas().any(|(other, _)| other == node);
    let can_vote = |node: &&&str| if **node == own { !holding.has_lost_writes } else { has_replica(node) };
    if voters.iter().filter(can_vote).count() * 2 > voters.len() {
        return Assessment::Majority;
    }
    // The replica with the longest log has every entry that any of them may have applied. Between equal logs, a replica with
    // all its blobs takes precedence, then the older replica.
    let rank = |last: Option<LogPosition>, lacks_blobs: bool, replica| (last, !lacks_blobs, std::cmp::Reverse(replica));
    let here = rank(holding.last, holding.is_missing_blobs, holding.replica);
    let member = |node: &str| holding.members.iter().any(|(_, member, _)| member == node);
    // A replica that was added after this one's last entry is a member by its own log.
    let is_newer = |group: &GroupReport| {
        group.last > holding.last && group.members.iter().any(|member| member.replica == group.replica)
    };
    let others = replicas().filter(|(node, group)| member(node) || is_newer(group));
    let others: Vec<_> =
        others.map(|(node, group)| (rank(group.last, group.is_missing_blobs, group.replica), node)).collect();
    let precedes = |other| holding.has_lost_writes || other > here;
    if let Some((_, node)) = others.iter().filter(|(other, _)| precedes(*other)).max_by_key(|(other, _)| *other) {
        return Assessment::Elsewhere((*node).clone());
    }
    let lost = holding.members.iter().map(|(_, node, _)| node).filter(|node| !answers(node)).cloned().collect();
    Assessment::Here(Consent {
        group: holding.group,
        lost,
        accept_lost_blobs: holding.is_missing_blobs && others.is_empty(),
    })
}

/// `securanet group recover`
pub(crate) async fn recover(config_file: &Path, arguments: &Recover) -> anyhow::Result<()> {
    let config = Config::load(config_file)?;
    let Some(cluster) = &config.cluster else {
        return alone::recover(config_file, &config, arguments).await;
    };
    let data = config.data_directory.as_deref().context("a gateway has no data: run this on a store")?;
    check_user(data)?;
    let made = DataDirectory::read(data)?.filter(|made| made.member.is_some());
    let made = made.with_context(|| format!("{}: not the data directory of a cluster member", data.display()))?;
    let stores = open_stopped(data, &config)?;
    let folder = cluster.folder(&config)?;
    let node_list = Arc::new(NodeList::load(&folder, cluster.reach.clone())?);
    let mut holdings = survey(&stores, groups_on_disk(&stores)?)?;
    for holding in &mut holdings {
        holding.has_lost_writes |= arguments.restored;
    }
    let own = cluster.node.as_str();
    let others: BTreeSet<String> =
        holdings.iter().flat_map(|holding| &holding.members).map(|(_, node, _)| node.clone()).collect();
    let credentials = Files::in_directory(&folder).credentials()?;
    if credentials.left_seconds() <= 0 && others.iter().any(|node| node != own) {
        bail!(
            "this store's certificate has expired, so other stores would not respond and all would seem lost. Start the store, \
             which renews the certificate at once, stop it, and run this command again"
        );
    }
    let link = Link::new(credentials);
    let peers = LinkPeers::new(cluster.site.clone(), node_list.clone());
    peers.set_link(link.clone());

    let reports = reports::request(&peers, others.into_iter().filter(|node| node != own)).await;
    let assessments: Vec<Assessment> = holdings.iter().map(|holding| assess(holding, own, &reports)).collect();
    println!("node {own} at site {} of cluster {}", cluster.site, link.identity().cluster);
    print_nodes(own, &reports);
    print_groups(&stores, &holdings, &assessments, &reports)?;
    let lost_writes = stores.lost_writes();
    if lost_writes.is_some() || arguments.restored {
        check_damaged(&assessments, arguments, own)?;
    }

    let chosen = |consent: &&Consent| arguments.group.is_empty() || arguments.group.contains(&consent.group.get());
    let here =
        assessments.iter().filter_map(|found| if let Assessment::Here(consent) = found { Some(consent) } else { None });
    let mut consents: Vec<Consent> = here.filter(chosen).cloned().collect();
    if consents.is_empty() {
        return nothing_to_recover(arguments.consent.as_deref(), &node_list);
    }
    // The directory group records the removal of all lost nodes, whichever groups they were in.
    let lost: BTreeSet<String> = consents.iter().flat_map(|consent| consent.lost.clone()).collect();
    let directory = consents.iter_mut().find(|consent| consent.group == GroupId::DIRECTORY);
    let has_directory = directory.map(|directory| directory.lost.clone_from(&lost)).is_some();
    print_losses(&holdings, &consents, &lost, lost_writes);
    // A restore has lost its changes already.
    if !arguments.restored || !lost.is_empty() || lost_writes.is_some() {
        check_consent(arguments.consent.as_deref(), &lost.iter().cloned().collect::<Vec<_>>().join(" "))?;
    }

    // This comes first: from here on this store refuses the lost nodes, even if the recovery is interrupted or a directory
    // group that still had its majority lists them.
    node_list.remove_lost(&lost)?;
    write(&stores, &consents, made.shards).await?;
    print_next_steps(config_file, &consents, &lost, has_directory);
    print_checks(&config);
    if arguments.restored {
        print_unknown_nodes();
    }
    Ok(())
}

/// Writes the recovery. UIDVALIDITY counts seconds, so this returns only in the next one: a later recovery of the same copy then
/// assigns greater values.
async fn write(stores: &Stores, consents: &[Consent], shards: u32) -> anyhow::Result<()> {
    let now = clock::now();
    securanet_raft::recover::recover(stores, consents, shards, now)?;
    tokio::time::sleep(Duration::from_millis(1000 - now.get() % 1000)).await;
    Ok(())
}

/// Succeeds only if this consent was given before, and its recovery is complete: a script or a container may run again.
fn nothing_to_recover(consent: Option<&str>, node_list: &NodeList) -> anyhow::Result<()> {
    let removed: Vec<String> = node_list.removed_by_recovery().into_iter().map(String::from).collect();
    if removed.is_empty() || consent.is_none_or(|given| check_consent(Some(given), &removed.join(" ")).is_err()) {
        bail!("no group can or must be recovered here; nothing was changed");
    }
    println!("This store is recovered already, and nodes {} are removed. Start it.", removed.join(", "));
    Ok(())
}

/// Refuses to recover a store with a damaged or restored log if other stores have the data, or only some of its groups:
/// the others would run again with what is left of their logs.
fn check_damaged(assessments: &[Assessment], arguments: &Recover, own: &str) -> anyhow::Result<()> {
    if assessments.iter().any(|found| !matches!(found, Assessment::Here(_))) {
        let state = if arguments.restored { "restored from a backup" } else { "damaged" };
        bail!(
            "the log of this store is {state}, and other stores have the data; nothing was changed. {}",
            damage::replacement(own)
        );
    }
    if !arguments.group.is_empty() {
        bail!("the log of this store is damaged: all its groups must be recovered together, without --group");
    }
    Ok(())
}

/// Opens the databases of a node that does not run.
fn open_stopped(data: &Path, config: &Config) -> anyhow::Result<Stores> {
    Stores::open(data, config.store.cache_bytes).with_context(|| {
        format!("{}: cannot open it: stop this node first (`systemctl stop securanet`)", data.display())
    })
}

const COLUMNS: [(&str, &str); 7] = [
    ("group", "group"),
    ("voters", "voters"),
    ("last entry", "last"),
    ("applied", "applied"),
    ("last contact", "heard"),
    ("missing blobs", "lacks_blobs"),
    ("recovery", "what"),
];

/// Prints this store's groups, and where to recover those that it lacks.
fn print_groups(
    stores: &Stores,
    holdings: &[ReplicaSummary],
    assessments: &[Assessment],
    reports: &Reports,
) -> anyhow::Result<()> {
    let rows: Vec<Value> = holdings.iter().zip(assessments).map(|(holding, found)| row(holding, found)).collect();
    print_table(&COLUMNS, &rows);
    let held: Vec<GroupId> = holdings.iter().map(|holding| holding.group).collect();
    for line in elsewhere::advice(layout_on_disk(stores)?.as_ref(), &held, reports) {
        println!("!! {line}");
    }
    Ok(())
}

fn row(holding: &ReplicaSummary, assessment: &Assessment) -> Value {
    let what = match assessment {
        Assessment::Led(node) => format!("not needed: node {node} is its leader"),
        Assessment::Majority if holding.has_lost_writes => {
            "not needed: a majority responds without this store".to_owned()
        }
        Assessment::Majority => "not needed: a majority responds; start this node and wait".to_owned(),
        Assessment::Elsewhere(node) if holding.has_lost_writes => format!("on node {node}, whose log is complete"),
        Assessment::Elsewhere(node) => format!("on node {node}, which has newer data"),
        Assessment::NoMember => "not here: this store is not a member".to_owned(),
        Assessment::Here(_) => "possible here".to_owned(),
    };
    json!({
        "group": holding.group.get(),
        "voters": holding.voters(),
        "last": holding.last.map(|last| format!("{} (term {})", last.index, last.term)),
        "applied": holding.applied,
        "heard": time(holding.last_heard.map(|heard| heard.get())),
        "lacks_blobs": holding.is_missing_blobs,
        "what": what,
    })
}

fn print_nodes(own: &str, reports: &Reports) {
    println!("node {own}: this store, stopped");
    for (node, report) in reports {
        match report {
            Some(_) => println!("node {node}: responds"),
            None => println!(
                "!! node {node}: no response. If it still exists, cancel and start it; otherwise it is removed"
            ),
        }
    }
    println!();
}

fn print_losses(
    holdings: &[ReplicaSummary],
    consents: &[Consent],
    lost: &BTreeSet<String>,
    lost_writes: Option<LostWrites>,
) {
    let lost = lost.iter().cloned().collect::<Vec<_>>().join(", ");
    println!();
    println!("Possible losses:");
    if !lost.is_empty() {
        println!(
            "  Changes that nodes {lost} acknowledged and did not replicate to this store. Their number is unknown."
        );
    }
    if let Some(writes) = lost_writes {
        let last = time(Some(writes.last.get()));
        println!("  Changes that this store acknowledged until {last} and that its damaged log lacks.");
    }
    for consent in consents {
        let Some(holding) = holdings.iter().find(|holding| holding.group == consent.group) else { continue };
        let index = holding.last.map_or(0, |last| last.index);
        let heard = time(holding.last_heard.map(|heard| heard.get()));
        println!("  group {}: everything after log entry {index}, received at {heard}", consent.group);
        if holding.unapplied() > 0 && !lost.is_empty() {
            println!(
                "      its last {} log entries are applied although they may never have been acknowledged",
                holding.unapplied()
            );
        }
        if consent.accept_lost_blobs {
            println!("      message parts that neither this nor another store has; `securanet scrub` lists them later");
        }
    }
    println!("Other effects:");
    println!("  All mailboxes of these groups get a new UIDVALIDITY: mail clients download them again.");
    println!("  Outbound mail that was delivered shortly before may be sent twice.");
    if !lost.is_empty() {
        println!("  Nodes {lost} are removed for good. They can join again with an empty data directory.");
    }
    println!();
}

/// Checks the phrase that names the nodes to remove, or accepts the loss if there are none. `give up` instead of `remove` is valid for scripts of earlier releases.
fn check_consent(given: Option<&str>, lost: &str) -> anyhow::Result<()> {
    let phrase = if lost.is_empty() { "accept the loss".to_owned() } else { format!("remove {lost}") };
    let typed = match given {
        Some(given) => given.to_owned(),
        None if std::io::stdin().is_terminal() => {
            println!("To continue, type: {phrase}");
            let mut line = String::new();
            std::io::stdin().lock().read_line(&mut line)?;
            line
        }
        None => bail!("no terminal for the confirmation; nothing was changed. In a script, use --consent \"{phrase}\""),
    };
    if ![phrase.as_str(), &format!("give up {lost}")].contains(&typed.trim()) {
        bail!("that is not \"{phrase}\"; nothing was changed");
    }
    Ok(())
}

fn print_next_steps(config_file: &Path, consents: &[Consent], lost: &BTreeSet<String>, has_directory: bool) {
    let groups = consents.iter().map(|consent| consent.group.to_string()).collect::<Vec<_>>().join(", ");
    println!("Recovered groups: {groups}. This store is their only voter until other stores join.");
    println!("  securanet run --config {}", config_file.display());
    if !has_directory {
        let lost = lost.iter().cloned().collect::<Vec<_>>().join(", ");
        println!(
            "The directory group (group 0) still has its majority: this store removes nodes {lost} from it when it runs."
        );
    }
}

fn print_checks(config: &Config) {
    let how = if config.enrolment.is_some() { "with empty data directories" } else { "(`securanet node token`)" };
    println!("Then add stores {how} until `securanet status` shows that the cluster survives any node.");
    println!("Recent changes of accounts may be lost: check `securanet account list`.");
}

/// A backup knows only the nodes of its time, so a cluster that has grown since then may still run without this store.
fn print_unknown_nodes() {
    println!(
        "!! Stores that joined after the backup are unknown here and were not contacted. If one still runs, do not start this \
         store: both would accept mail. Replace its disk instead (`securanet node replace`)."
    );
    println!(
        "Then check `securanet node list`: gateways that it lacks must join again, and removed nodes may be back."
    );
}
