//! `securanet account move` and `securanet move`. Both print page by page, so their memory stays small.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, ensure};
use clap::{ArgGroup, Args, Subcommand};
use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::account::account_path;
use crate::{
    api::{AdminApi, Refusal},
    cli::cluster::{
        placement::{ask, warn},
        status::size,
    },
    terminal::{format_times, items, print_json, print_table, say, text},
};

const POLL_PAUSE: Duration = Duration::from_millis(200);

/// The accounts to move, and where to.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("accounts").required(true).args(["address", "misplaced", "shard"])))]
pub(crate) struct MoveAccounts {
    /// Address of the account.
    address: Option<String>,
    /// All accounts that are not in the placement of their policy or source rule.
    #[arg(long, conflicts_with_all = ["to", "to_shard"])]
    misplaced: bool,
    /// The accounts of this shard. Without a target, they go to the other shards of its placement.
    #[arg(long, value_name = "NUMBER")]
    shard: Option<u32>,
    /// At most this many accounts.
    #[arg(long, conflicts_with = "address", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// The placement; its smallest open shards get the accounts. Default: where an account belongs.
    #[arg(long, value_name = "PLACEMENT", conflicts_with = "to_shard")]
    to: Option<String>,
    /// The shard.
    #[arg(long, value_name = "NUMBER")]
    to_shard: Option<u32>,
    /// Only show what would move.
    #[arg(long)]
    dry_run: bool,
    /// Wait until the accounts have moved. If this command is interrupted, the moves continue.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Actions on the moves of accounts.
#[derive(Debug, Subcommand)]
pub(crate) enum Move {
    /// List the moves that are not complete, with their progress or why they wait.
    List {
        /// Also complete moves whose source still has the rows.
        #[arg(long)]
        all: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Cancel a move; the account stays where it is.
    Cancel {
        /// Number of the move.
        id: u64,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// `securanet move`
pub(crate) async fn run(api: &AdminApi, action: Move) -> anyhow::Result<()> {
    match action {
        Move::List { all, json } => list(api, all, json).await?,
        Move::Cancel { id, json } => {
            api.json(Method::DELETE, &format!("/v1/moves/{id}"), None).await?;
            if json {
                print_json(&json!({ "id": id, "state": "cancelling" }));
            } else {
                println!("move {id} is cancelled; it still completes if the account has already left its shard");
            }
        }
    }
    Ok(())
}

/// Prints `{"moves":[...]}` row by row. After an error the document is incomplete.
#[derive(Default)]
struct JsonRows {
    has_begun: bool,
}

impl JsonRows {
    fn print(&mut self, row: &Value) {
        print!("{}\n{row}", if self.has_begun { "," } else { "{\"moves\":[" });
        self.has_begun = true;
    }

    fn end(self) {
        println!("{}]}}", if self.has_begun { "\n" } else { "{\"moves\":[" });
    }
}

async fn list(api: &AdminApi, all: bool, as_json: bool) -> anyhow::Result<()> {
    let mut printer = JsonRows::default();
    let mut is_empty = true;
    let mut next = Some(0);
    while let Some(after) = next {
        let page = api.get(&format!("/v1/moves?after={after}&all={all}")).await?;
        next = page["next"].as_u64();
        let rows = items(&page["moves"]);
        is_empty &= rows.is_empty();
        if as_json {
            rows.iter().for_each(|row| printer.print(row));
        } else if !rows.is_empty() {
            print_moves(rows.to_vec());
        }
    }
    if as_json {
        printer.end();
    } else if is_empty {
        println!("no account is being moved");
    }
    Ok(())
}

fn print_moves(mut rows: Vec<Value>) {
    format_times(&mut rows, &["changed_unix_millis"]);
    for row in rows.iter_mut().filter(|row| row["messages"] != 0) {
        row["progress"] = json!(format!("{} of {}", row["copied_messages"], row["messages"]));
    }
    let first = ["id", "account", "from", "to", "state"].map(|field| (field, field));
    let last = [("messages", "progress"), ("changed", "changed_unix_millis"), ("reason", "reason")];
    print_table(&[&first[..], &last[..]].concat(), &rows);
}

/// The sums of all pages of a request.
#[derive(Default)]
struct Summary {
    accounts: u64,
    size_bytes: u64,
    unsized_accounts: u64,
    refused: u64,
    /// Each different warning, with its first account and the number of accounts.
    warnings: BTreeMap<String, (String, u64)>,
    /// Only with `--wait`.
    awaited: Vec<Awaited>,
}

struct Awaited {
    id: u64,
    address: String,
    target: u64,
}

impl Summary {
    fn add(&mut self, row: &Value, is_awaited: bool) {
        if !row["refusal"].is_null() {
            self.refused += 1;
            return;
        }
        self.accounts += 1;
        match row["size_bytes"].as_u64() {
            Some(bytes) => self.size_bytes += bytes,
            None => self.unsized_accounts += 1,
        }
        let address = row["account"].as_str().unwrap_or_default();
        if let Some(warning) = row["warning"].as_str() {
            self.warnings.entry(warning.to_owned()).or_insert_with(|| (address.to_owned(), 0)).1 += 1;
        }
        if is_awaited && let (Some(id), Some(target)) = (row["id"].as_u64(), row["to"].as_u64()) {
            self.awaited.push(Awaited { id, address: address.to_owned(), target });
        }
    }

    fn amount(&self) -> String {
        let noun = if self.accounts == 1 { "account" } else { "accounts" };
        let bound = if self.unsized_accounts > 0 { "at least " } else { "" };
        format!("{} {noun} with {bound}{}", self.accounts, size(self.size_bytes))
    }

    fn warnings(&self) -> Value {
        let line = |(warning, (first, count)): (&String, &(String, u64))| match count - 1 {
            0 => format!("{first}: {warning}"),
            others => format!("{first} and {others} more: {warning}"),
        };
        self.warnings.iter().map(line).collect()
    }
}

/// `securanet account move`
pub(super) async fn request(api: &AdminApi, arguments: &MoveAccounts) -> anyhow::Result<()> {
    let asks = !arguments.yes && !arguments.dry_run;
    if asks {
        let planned = pages(api, arguments, true, |_| {}).await?;
        if planned.accounts > 0 {
            ask(&planned.warnings(), &format!("move {}? Sessions reconnect once.", planned.amount()))?;
        }
    }
    let mut printer = JsonRows::default();
    let print = |row: &Value| if arguments.json { printer.print(row) } else { println!("{}", line(row)) };
    let summary = pages(api, arguments, arguments.dry_run, print).await?;
    if !asks {
        warn(&summary.warnings());
    }
    if arguments.json {
        printer.end();
    } else if summary.accounts + summary.refused == 0 {
        say!("{}", nothing_to_move(arguments));
    } else if arguments.dry_run {
        println!("dry run: {} would move", summary.amount());
    } else if summary.accounts > 0 {
        println!("moving {}; `securanet move list` shows the progress", summary.amount());
    }
    let mut stayed = summary.refused;
    for one in &summary.awaited {
        stayed += u64::from(!wait(api, one).await?);
    }
    ensure!(stayed == 0, "accounts that do not move: {stayed}");
    if !summary.awaited.is_empty() && !arguments.json {
        println!("moved {}", summary.amount());
    }
    Ok(())
}

fn nothing_to_move(arguments: &MoveAccounts) -> String {
    match (&arguments.address, arguments.shard) {
        (Some(address), _) if arguments.to_shard.is_some() => format!("{address} is already in that shard"),
        (Some(address), _) if arguments.to.is_some() => {
            format!("{address} is already in that placement; --to-shard moves it within it")
        }
        (Some(address), _) => format!("{address} is in the placement in which it belongs; give --to or --to-shard"),
        (None, Some(shard)) => format!("shard {shard} has no accounts"),
        (None, None) => "no account is misplaced".to_owned(),
    }
}

fn line(row: &Value) -> String {
    let account = text(&row["account"]);
    if !row["refusal"].is_null() {
        return format!("!! {account}: {}", text(&row["refusal"]));
    }
    let id = row["id"].as_u64().map(|id| format!("move {id}: ")).unwrap_or_default();
    let size = row["size_bytes"].as_u64().map_or_else(|| "size unknown".to_owned(), size);
    format!("{id}{account} from shard {} to shard {}, {size}", row["from"], row["to"])
}

/// Sends the request for each page of accounts.
async fn pages(
    api: &AdminApi,
    arguments: &MoveAccounts,
    dry_run: bool,
    mut each: impl FnMut(&Value),
) -> anyhow::Result<Summary> {
    let mut body = json!({
        "address": arguments.address, "misplaced": arguments.misplaced, "shard": arguments.shard,
        "count": arguments.count, "to": arguments.to, "to_shard": arguments.to_shard, "dry_run": dry_run
    });
    let mut summary = Summary::default();
    loop {
        let mut page = match api.json(Method::POST, "/v1/moves", Some(body.clone())).await {
            Err(error) if !dry_run && summary.accounts > 0 => {
                return Err(error).context("only some moves were requested; repeat the command");
            }
            result => result?,
        };
        for row in items(&page["moves"]) {
            each(row);
            summary.add(row, arguments.wait);
        }
        if page["next"].is_null() {
            return Ok(summary);
        }
        body["after"] = page["next"].take();
    }
}

/// A response, or none if the object does not exist. Waits while the cluster is unavailable.
async fn poll(api: &AdminApi, path: &str) -> anyhow::Result<Option<Value>> {
    let mut is_reported = false;
    loop {
        let error = match api.get(path).await {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error,
        };
        match error.downcast_ref::<Refusal>().map(|refusal| refusal.status) {
            Some(StatusCode::NOT_FOUND) => return Ok(None),
            Some(StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT) => {}
            _ => return Err(error).context("the moves continue; see `securanet move list`"),
        }
        if !std::mem::replace(&mut is_reported, true) {
            eprintln!("waiting: {error}");
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

/// Waits for the end of a move, and returns whether the account has moved.
async fn wait(api: &AdminApi, one: &Awaited) -> anyhow::Result<bool> {
    let path = format!("/v1/moves/{}", one.id);
    let mut reason = Value::Null;
    while let Some(mut row) = poll(api, &path).await? {
        if row["state"] == "moved" {
            return Ok(true);
        }
        if !row["reason"].is_null() && row["reason"] != reason {
            reason = row["reason"].take();
            eprintln!("move {} waits: {}", one.id, text(&reason));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    // The row is gone after a cancellation, but also once the source has deleted its rows.
    let account = poll(api, &account_path(&one.address)).await?;
    let has_moved = account.is_some_and(|account| account["group"] == one.target);
    if !has_moved {
        eprintln!("move {} was cancelled, or its account was removed", one.id);
    }
    Ok(has_moved)
}
