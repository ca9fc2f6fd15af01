//! `securanet status`: problems first, then the losses that the cluster survives, warnings, nodes, waiting mail,
//! groups, capacity, backups and postmasters.
//!
//! It fits one screen of 100 columns; `--all` shows all columns.

mod backup;
mod capacity;
mod postmasters;

use securanet_gateway::clock;
use serde_json::{Value, json};

use crate::{
    api::AdminApi,
    status::overview::numbers,
    terminal::{items as rows, table, text},
};

const NODES: [(&str, &str); 9] = [
    ("node", "name"),
    ("site", "site"),
    ("roles", "roles"),
    ("state", "state"),
    ("responds", "answers"),
    ("leads", "leads"),
    ("votes", "votes"),
    ("disk free", "disk_free_bytes"),
    ("fetching", "blobs_awaited"),
];
const MORE_OF_NODES: [(&str, &str); 2] = [("reserve", "disk_reserve_bytes"), ("to fetch", "blobs_awaited_bytes")];

const GROUPS: [(&str, &str); 10] = [
    ("group", "group"),
    ("leader", "leader"),
    ("voters", "voters_responding"),
    ("lag", "lag_entries"),
    ("pending", "pending"),
    ("since", "pending_age"),
    ("held", "held"),
    ("to send", "outbound.waiting"),
    ("oldest", "oldest_age"),
    ("overdue", "overdue"),
];
const MORE_OF_GROUPS: [(&str, &str); 16] = [
    ("level", "level"),
    ("voting", "voters"),
    ("learners", "learners"),
    ("missing blobs", "hollow"),
    ("term", "term"),
    ("log", "last_log_index"),
    ("applied", "applied_index"),
    ("accounts", "accounts"),
    ("messages", "messages"),
    ("size", "bytes"),
    ("duplicates", "repeats_suppressed"),
    ("trying", "outbound.taken"),
    ("on hold", "outbound.held"),
    ("sent", "outbound.delivered"),
    ("failed", "outbound.failed"),
    ("uncertain", "outbound.uncertain"),
];

/// `securanet status`
pub(crate) async fn status(api: &AdminApi, all: bool, as_json: bool) -> anyhow::Result<()> {
    let status = api.get("/v1/status").await?;
    if as_json {
        println!("{}", serde_json::to_string_pretty(&status)?);
    } else {
        println!("{}", screen(&status, all, clock::now().get()));
    }
    Ok(())
}

fn screen(status: &Value, all: bool, now_millis: u64) -> String {
    let mut lines: Vec<String> = rows(&status["problems"]).iter().map(|each| format!("!! {}", text(each))).collect();
    if lines.is_empty() {
        lines.push("no problems".to_owned());
    }
    let nodes = rows(&status["nodes"]);
    let groups = rows(&status["groups"]);
    if !nodes.is_empty() {
        lines.extend(survival(&status["survives"], nodes));
    }
    lines.extend(rows(&status["warnings"]).iter().map(|each| format!("warning: {}", text(each))));
    if !nodes.is_empty() {
        lines.extend([String::new(), nodes_table(nodes, all)]);
    }
    // A gateway that reaches no store knows no groups.
    if !groups.is_empty() {
        let is_silent = |name: &Value| nodes.iter().any(|node| node["name"] == *name && node["answers"] == false);
        let shown: Vec<Value> = groups.iter().map(|group| group_row(group, is_silent, now_millis)).collect();
        let columns = [&GROUPS[..], if all { &MORE_OF_GROUPS } else { &[] }].concat();
        lines.extend([String::new(), mail(groups, now_millis), String::new(), table(&columns, &shown).to_string()]);
    }
    lines.push(String::new());
    lines.extend(capacity::lines(&status["capacity"], all));
    lines.extend(backup::lines(&status["backup"], now_millis));
    let role_addresses = rows(&status["postmasters"]);
    lines.extend(if all { postmasters::each(role_addresses) } else { postmasters::summary(role_addresses) });
    lines.extend(deleted(&status["deleted"]));
    lines.extend(node(status));
    lines.join("\n")
}

/// The losses that the stores survive, and those that would stop mail.
fn survival(survives: &Value, nodes: &[Value]) -> Vec<String> {
    if survives.is_null() {
        return vec!["which losses the cluster survives is not known: no store responds".to_owned()];
    }
    let may = |what: &str| if survives[what] == json!(true) { "yes" } else { "NO" };
    let first = format!("survives the loss of any node: {}, of any site: {}", may("any_node"), may("any_site"));
    let not = rows(&survives["not"]).iter().map(text).map(|loss| match loss.strip_prefix("any further loss: ") {
        // Such a group may still have a leader.
        Some(groups) => format!("   {groups} of replicas that are known to be complete and current"),
        None => format!("   without {loss}"),
    });
    let last_gateway = only_gateway(nodes).filter(|_| survives["any_node"] == true);
    let last_gateway = last_gateway
        .map(|name| format!("   but node {name} is the only gateway: without it no mail is received, read or sent"));
    [first].into_iter().chain(not).chain(last_gateway).collect()
}

/// The name of the gateway that may run, if there is no other.
fn only_gateway(nodes: &[Value]) -> Option<String> {
    let is_gateway = |node: &Value| node["roles"].as_str().is_some_and(|roles| roles.ends_with("gateway"));
    let mut running =
        nodes.iter().filter(|node| is_gateway(node) && node["state"] != "removed" && node["answers"] != false);
    running.next().filter(|_| running.next().is_none()).map(|node| text(&node["name"]))
}

/// The nodes, those that do not respond first.
fn nodes_table(nodes: &[Value], all: bool) -> String {
    let mut rows = nodes.to_vec();
    rows.sort_by_key(|node| node["answers"] != false);
    for node in &mut rows {
        node["answers"] = json!(match node["answers"].as_bool() {
            Some(true) => "yes",
            Some(false) => "NO",
            None => "-",
        });
        node["leads"] = json!(shard_numbers(&node["leads"]));
        for field in ["disk_free_bytes", "disk_reserve_bytes", "blobs_awaited_bytes"] {
            node[field] = json!(node[field].as_u64().map(size));
        }
    }
    table(&[&NODES[..], if all { &MORE_OF_NODES } else { &[] }].concat(), &rows).to_string()
}

/// A group with ages instead of times, and the number of its voters that respond.
fn group_row(group: &Value, is_silent: impl Fn(&Value) -> bool, now_millis: u64) -> Value {
    let mut row = group.clone();
    let voters = rows(&group["voters"]);
    let responding = voters.iter().filter(|voter| !is_silent(voter)).count();
    row["voters_responding"] = json!(if responding < voters.len() {
        format!("{responding} of {}", voters.len())
    } else {
        responding.to_string()
    });
    row["pending_age"] = json!(age(&group["pending_since_unix_millis"], now_millis));
    row["oldest_age"] = json!(age(&group["outbound"]["oldest_unix_millis"], now_millis));
    row["overdue"] = json!(group["outbound"]["oldest_due_seconds"].as_u64().filter(|due| *due > 0).map(span));
    row["bytes"] = json!(group["bytes"].as_u64().map(size));
    row
}

/// Sum of the waiting mail of all groups.
fn mail(groups: &[Value], now_millis: u64) -> String {
    let sum = |of: &dyn Fn(&Value) -> &Value| groups.iter().filter_map(|group| of(group).as_u64()).sum::<u64>();
    let oldest = |of: &dyn Fn(&Value) -> &Value| {
        let first = groups.iter().filter_map(|group| of(group).as_u64()).min();
        first.map(|first| format!(", oldest {}", span(now_millis.saturating_sub(first) / 1000)))
    };
    let pending = sum(&|group| &group["pending"]);
    let since = oldest(&|group| &group["pending_since_unix_millis"]).unwrap_or_default();
    let leaving = sum(&|group| &group["outbound"]["waiting"]) + sum(&|group| &group["outbound"]["taken"]);
    let came = oldest(&|group| &group["outbound"]["oldest_unix_millis"]).unwrap_or_default();
    format!("waiting mail: {pending} for local mailboxes{since}; {leaving} outbound{came}")
}

/// The size of the mail that can be recovered, if it is known.
fn deleted(usage: &Value) -> Option<String> {
    let size = size(usage["bytes"].as_u64()?);
    Some(format!(
        "deleted mail: {size}; messages: {}, removed accounts: {}",
        usage["messages"], usage["removed_accounts"]
    ))
}

/// The node that sent the status, and its disk if it has one.
fn node(status: &Value) -> Vec<String> {
    let words = ["hostname", "version", "cluster"].map(|field| text(&status[field]));
    let source = format!("reported by {} {}, cluster {}", words[0], words[1], words[2]);
    let [data, free, reserve] =
        ["data_bytes", "disk_free_bytes", "disk_reserve_bytes"].map(|field| status[field].as_u64().unwrap_or_default());
    let disk = format!("disk: {} used by the store, {} free, reserve {}", size(data), size(free), size(reserve));
    [source].into_iter().chain((data > 0).then_some(disk)).collect()
}

fn age(since_unix_millis: &Value, now_millis: u64) -> Option<String> {
    since_unix_millis.as_u64().map(|since| span(now_millis.saturating_sub(since) / 1000))
}

/// A time span in the largest unit of which it has at least two.
fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} d", seconds / 86_400),
    }
}

/// A JSON array of groups as a short text with ranges.
pub(crate) fn shard_numbers(groups: &Value) -> String {
    numbers(&rows(groups).iter().filter_map(|group| u32::try_from(group.as_u64()?).ok()).collect::<Vec<_>>())
}

/// A size in the largest unit of which it has at least ten.
pub(crate) fn size(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let unit = units.into_iter().find(|(_, bits)| bytes >> bits >= 10);
    unit.map_or_else(|| format!("{bytes} B"), |(unit, bits)| format!("{} {unit}", bytes >> bits))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000_000_000;

    fn cluster() -> Value {
        let node = |name: &str, roles: &str, answers: bool| {
            json!({
                "name": name, "site": name, "roles": roles, "state": "active", "answers": answers, "leads": [0, 1, 2, 3],
                "votes": 9, "disk_free_bytes": 85_000_000_000_u64, "disk_reserve_bytes": 1 << 30, "blobs_awaited": 0,
                "blobs_awaited_bytes": 0
            })
        };
        let group = |number: u32| {
            json!({
                "group": number, "leader": "frankfurt", "voters": ["frankfurt", "hamburg", "wien"], "lag_entries": 0,
                "pending": 2, "pending_since_unix_millis": NOW - 5_000, "held": 0, "bytes": 5_000_000,
                "outbound": { "waiting": 3, "taken": 1, "oldest_unix_millis": NOW - 7_200_000, "oldest_due_seconds": 700 }
            })
        };
        json!({
            "hostname": "frankfurt.example.org", "version": "0.1.0", "cluster": "0123456789abcdef0123456789abcdef",
            "problems": ["node wien at site wien does not respond"], "data_bytes": 50_000_000,
            "disk_free_bytes": 85_000_000_000_u64, "disk_reserve_bytes": 1 << 30,
            "survives": { "any_node": false, "any_site": false, "not": ["node hamburg: groups 0-8 would stop"] },
            "nodes": [
                node("frankfurt", "store and gateway", true), node("hamburg", "store and gateway", true),
                node("wien", "store and gateway", false)
            ],
            "groups": (0..9).map(group).collect::<Vec<_>>()
        })
    }

    #[test]
    fn status_shows_problems_first_and_fits_100_columns() {
        let screen = screen(&cluster(), false, NOW);
        let lines: Vec<&str> = screen.lines().map(str::trim).collect();
        assert_eq!(lines[0], "!! node wien at site wien does not respond");
        assert_eq!(lines[1], "survives the loss of any node: NO, of any site: NO");
        let row = |at: usize| lines[at].split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect::<Vec<_>>();
        assert_eq!(
            row(5),
            ["wien", "wien", "store and gateway", "active", "NO", "0-3", "9", "79 GiB", "0"],
            "{screen}"
        );
        let mail = "waiting mail: 18 for local mailboxes, oldest 5 s; 36 outbound, oldest 2 h";
        assert!(lines.contains(&mail), "{screen}");
        assert_eq!(row(12), ["0", "frankfurt", "2 of 3", "0", "2", "5 s", "0", "3", "2 h", "11 min"], "{screen}");
        assert!(screen.lines().all(|line| line.chars().count() <= 100), "{screen}");
        assert!(screen.lines().count() <= 24, "{screen}");
    }

    #[test]
    fn status_of_healthy_single_node_has_no_problems() {
        let mut status = cluster();
        (status["problems"], status["nodes"], status["survives"]) = (json!([]), json!([]), Value::Null);
        let screen = screen(&status, true, NOW);
        assert!(screen.starts_with("no problems\n\nwaiting mail"), "{screen}");
        assert!(screen.contains("accounts") && screen.contains("4882 KiB"), "{screen}");
    }

    #[test]
    fn losses_do_not_contradict_the_line_above_them() {
        let lines = |survives: Value, nodes: Value| survival(&survives, rows(&nodes));
        let not = ["any further loss: groups 2 have no majority", "node a: groups 1 would stop"];
        assert_eq!(
            lines(json!({ "any_node": false, "any_site": false, "not": not }), json!([]))[1..],
            [
                "   groups 2 have no majority of replicas that are known to be complete and current",
                "   without node a: groups 1 would stop"
            ]
        );
        assert_eq!(
            lines(Value::Null, json!([])),
            ["which losses the cluster survives is not known: no store responds"]
        );
        let whole = json!({ "any_node": true, "any_site": true, "not": [] });
        let gateway = |name: &str, answers| json!({ "name": name, "roles": "gateway", "answers": answers });
        assert_eq!(lines(whole.clone(), json!([gateway("g", true), gateway("h", true)])).len(), 1);
        assert_eq!(
            lines(whole, json!([gateway("g", false), gateway("h", true)]))[1],
            "   but node h is the only gateway: without it no mail is received, read or sent"
        );
    }

    #[test]
    fn warnings_are_no_problems() {
        let mut status = cluster();
        status["problems"] = json!([]);
        status["warnings"] = json!(["choose a postmaster"]);
        let screen = screen(&status, false, NOW);
        assert!(screen.starts_with("no problems\nsurvives"), "{screen}");
        assert!(screen.contains("would stop\nwarning: choose a postmaster\n\n"), "{screen}");
    }

    #[test]
    fn time_spans_and_sizes_have_units() {
        assert_eq!([0, 119, 120, 7_199, 7_200, 172_800].map(span), ["0 s", "119 s", "2 min", "119 min", "2 h", "2 d"]);
        assert_eq!([0, 10_239, 10_240, 10 << 40].map(size), ["0 B", "10239 B", "10 KiB", "10 TiB"]);
    }
}
