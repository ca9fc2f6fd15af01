//! `securanet placement` and `securanet shard`: where mail is stored.

use anyhow::ensure;
use clap::{Args, Subcommand};
use hyper::Method;
use serde_json::{Value, json};

use super::status::{shard_numbers, size};
use crate::{
    api::{AdminApi, escape},
    terminal::{confirm, items, print_json, print_table, say, table, text},
};

/// Actions on placements.
#[derive(Debug, Subcommand)]
pub(crate) enum Placement {
    /// List the placements.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Add a placement. Accounts get into it by the policy account.placement, or by `account move`.
    #[command(mut_arg("sites", |arg| arg.required(true)))]
    Add(Settings),
    /// Change a placement; its replicas follow. Options that are not given stay unchanged.
    Set(Settings),
    /// Check that the mail of a placement is stored only at its sites; the exit status is 1 if it is not, or not known.
    Check {
        /// Name of the placement.
        name: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Settings of a placement.
#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// Name of the placement: europe.
    name: String,
    /// Three or five sites with voters: fra,ams,par. The first is the home.
    #[arg(long, num_args = 1..)]
    sites: Option<Vec<String>>,
    /// Voters of each shard: 3 or 5.
    #[arg(long)]
    voters: Option<u8>,
    /// Further sites, each with a replica that does not vote. Replaces the earlier ones.
    #[arg(long, num_args = 1.., value_name = "SITES")]
    copies: Option<Vec<String>>,
    /// Remove all copies.
    #[arg(long, conflicts_with = "copies")]
    no_copies: bool,
    /// Write its mail to disk only at its sites, also while it is queued.
    #[arg(long)]
    restricted: bool,
    /// Lift the restriction.
    #[arg(long, conflicts_with = "restricted")]
    unrestricted: bool,
    /// Only show the bytes that each link and each store would get.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Actions on shards.
#[derive(Debug, Subcommand)]
pub(crate) enum Shard {
    /// List the shards with placement, stores, leader and size.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// `securanet placement`
pub(crate) async fn placement(api: &AdminApi, action: Placement) -> anyhow::Result<()> {
    match action {
        Placement::List { json: true } => print_json(&api.get("/v1/placements").await?),
        Placement::List { json: false } => print_placements(items(&api.get("/v1/placements").await?["placements"])),
        Placement::Add(settings) => put(api, Method::POST, &settings).await?,
        Placement::Set(settings) => put(api, Method::PATCH, &settings).await?,
        Placement::Check { name, json } => check(api, &name, json).await?,
    }
    Ok(())
}

fn path(name: &str) -> anyhow::Result<String> {
    ensure!(!name.trim().is_empty(), "the name of the placement is empty");
    Ok(format!("/v1/placements/{}", escape(name)))
}

fn print_placements(placements: &[Value]) {
    let mut rows = placements.to_vec();
    for row in &mut rows {
        if items(&row["sites"]).is_empty() {
            row["sites"] = json!("each store");
        }
        row["shards"] = json!(shard_numbers(&row["shards"]));
    }
    let columns = ["sites", "voters", "copies", "restricted", "shards"].map(|field| (field, field));
    print_table(&[&[("placement", "name")][..], &columns[..]].concat(), &rows);
}

async fn put(api: &AdminApi, method: Method, settings: &Settings) -> anyhow::Result<()> {
    let path = path(&settings.name)?;
    let copies = if settings.no_copies { Some(Vec::new()) } else { settings.copies.clone() };
    let restricted = (settings.restricted || settings.unrestricted).then_some(settings.restricted);
    ensure!(
        settings.sites.is_some() || settings.voters.is_some() || copies.is_some() || restricted.is_some(),
        "nothing to change: give --sites, --voters, --copies, --no-copies, --restricted or --unrestricted"
    );
    let body = |dry_run: bool| {
        json!({
            "sites": settings.sites, "voters": settings.voters, "copies": copies, "restricted": restricted,
            "dry_run": dry_run
        })
    };
    let mut is_warned = false;
    if method == Method::PATCH && !settings.yes && !settings.dry_run {
        let planned = api.json(method.clone(), &path, Some(body(true))).await?;
        if planned["moves_data"] == true || !items(&planned["warnings"]).is_empty() {
            eprintln!("{}", preview(&planned["preview"]));
            ask(&planned["warnings"], "change the placement?")?;
            is_warned = true;
        }
    }
    let outcome = api.json(method.clone(), &path, Some(body(settings.dry_run))).await?;
    if settings.json {
        print_json(&outcome);
        return Ok(());
    }
    if !is_warned {
        warn(&outcome["warnings"]);
    }
    let name = text(&outcome["placement"]["name"]);
    if settings.dry_run {
        println!("{}\ndry run: nothing was changed", preview(&outcome["preview"]));
    } else if method == Method::POST {
        say!("placement {name} added; it gets accounts once `securanet shard list` shows an open shard of it");
    } else if outcome["is_changed"] == true {
        say!("placement {name} changed; `securanet shard list` shows its replicas");
    } else {
        say!("placement {name} has these settings already");
    }
    Ok(())
}

/// Prints warnings on standard error.
pub(crate) fn warn(warnings: &Value) {
    items(warnings).iter().for_each(|warning| eprintln!("warning: {}", text(warning)));
}

/// Prints the warnings, and fails unless the operator agrees.
pub(crate) fn ask(warnings: &Value, question: &str) -> anyhow::Result<()> {
    warn(warnings);
    ensure!(confirm(question)?, "nothing was changed; --yes confirms without a question");
    Ok(())
}

/// Rows with these fields as sizes with units.
fn with_sizes(rows: &Value, fields: &[&str]) -> Vec<Value> {
    let mut rows = items(rows).to_vec();
    for row in &mut rows {
        for field in fields {
            row[*field] = json!(row[*field].as_u64().map(size));
        }
    }
    rows
}

fn preview(preview: &Value) -> String {
    let mut parts = Vec::new();
    let links = with_sizes(&preview["links"], &["bytes"]);
    if !links.is_empty() {
        parts.push(table(&[("from site", "from"), ("to site", "to"), ("size", "bytes")], &links).to_string());
    }
    let stores = with_sizes(&preview["stores"], &["added_bytes", "removed_bytes"]);
    let columns = [
        ("store", "node"),
        ("gets replicas", "replicas_added"),
        ("size", "added_bytes"),
        ("deletes replicas", "replicas_removed"),
        ("size", "removed_bytes"),
    ];
    parts.push(if stores.is_empty() {
        "no replica would be copied or deleted".to_owned()
    } else {
        format!("{}\nsizes are before compression and deduplication", table(&columns, &stores))
    });
    parts.extend(items(&preview["problems"]).iter().map(|problem| format!("!! {}", text(problem))));
    parts.join("\n")
}

async fn check(api: &AdminApi, name: &str, as_json: bool) -> anyhow::Result<()> {
    let result = api.get(&format!("{}/check", path(name)?)).await?;
    let is_passed = result["passed"] == true;
    if as_json {
        print_json(&result);
    } else {
        items(&result["findings"]).iter().for_each(|finding| println!("!! {}", text(finding)));
        items(&result["notes"]).iter().for_each(|note| println!("note: {}", text(note)));
        if is_passed {
            say!("no mail of placement {} was found elsewhere", name.trim());
        }
    }
    ensure!(is_passed, "mail of the placement is or may be stored elsewhere");
    Ok(())
}

/// `securanet shard`
pub(crate) async fn shard(api: &AdminApi, action: Shard) -> anyhow::Result<()> {
    let Shard::List { json } = action;
    let list = api.get("/v1/shards").await?;
    if json {
        print_json(&list);
        return Ok(());
    }
    let mut rows = with_sizes(&list["shards"], &["size_bytes"]);
    for row in &mut rows {
        row["replicas"] = items(&row["replicas"]).iter().map(replica).collect();
    }
    let columns = ["shard", "placement", "state", "home", "leader", "accounts"].map(|field| (field, field));
    print_table(&[&columns[..], &[("size", "size_bytes"), ("stores", "replicas")][..]].concat(), &rows);
    Ok(())
}

/// The store of a replica, with its state unless it is a voting member that responds.
fn replica(replica: &Value) -> String {
    let node = text(&replica["node"]);
    match (replica["state"].as_str(), replica["voter"].as_bool()) {
        (Some("member"), _) if replica["responds"] == false => format!("{node} (no response)"),
        (Some("member"), Some(true)) => node,
        (Some("member"), Some(false)) => format!("{node} (copy)"),
        (Some("member"), None) => format!("{node} (unknown)"),
        _ => format!("{node} ({})", text(&replica["state"])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_on_a_silent_store_is_marked() {
        let shown =
            |responds: bool| replica(&json!({ "node": "a", "state": "member", "voter": true, "responds": responds }));
        assert_eq!([true, false].map(shown), ["a", "a (no response)"]);
    }
}
