//! `securanet deleted`

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use hyper::{Method, StatusCode};
use indicatif::{ProgressBar, ProgressStyle};
use securanet_gateway::{clock, model::UnixMillis};
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, Refusal, escape},
    cli::accounts::{account::account_path, removed},
    moment,
    terminal::{confirm, format_times, items, print_json, print_table, say, time},
};

/// Actions on the deleted mail of an account.
#[derive(Debug, Subcommand)]
pub(crate) enum Deleted {
    /// List the deleted messages that can be recovered.
    List {
        /// The messages.
        #[command(flatten)]
        selection: Selection,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Put deleted messages back into their mailboxes. Missing mailboxes are created. Safe to repeat.
    Recover {
        /// The messages.
        #[command(flatten)]
        selection: Selection,
        /// Put all messages into this mailbox instead.
        #[arg(long, value_name = "MAILBOX")]
        into: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Destroy deleted messages now. Without a filter, also removed accounts that had the address. Asks first.
    Purge {
        /// The messages.
        #[command(flatten)]
        selection: Selection,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

/// An account, and the conditions that its deleted messages must meet.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Address of the account.
    address: String,
    /// Only messages deleted since then: a duration such as 2d, or a time such as "2027-01-05 09:00".
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<UnixMillis>,
    /// Only messages deleted from this mailbox or one below it.
    #[arg(long)]
    mailbox: Option<String>,
    /// Only the messages with these ids, which `deleted list` shows.
    #[arg(long, value_delimiter = ',', value_parser = parse_id)]
    id: Vec<u64>,
}

fn parse_time(text: &str) -> Result<UnixMillis, String> {
    let now = clock::now();
    let time = moment::parse(text, now)?;
    if time > now { Err(format!("{} is in the future", moment::format(time))) } else { Ok(time) }
}

fn parse_id(text: &str) -> Result<u64, String> {
    text.trim().parse().map_err(|_| "an id is a number from the first column of `securanet deleted list`".to_owned())
}

impl Selection {
    fn is_everything(&self) -> bool {
        self.since.is_none() && self.mailbox.is_none() && self.id.is_empty()
    }

    fn path(&self) -> String {
        format!("{}/deleted", account_path(&self.address))
    }

    fn query(&self) -> String {
        let ids = self.id.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
        let conditions = [
            self.since.map(|since| format!("&since_unix_millis={since}")),
            self.mailbox.as_deref().map(|mailbox| format!("&mailbox={}", escape(mailbox))),
            (!ids.is_empty()).then(|| format!("&ids={ids}")),
        ];
        conditions.into_iter().flatten().collect()
    }

    fn body(&self) -> Value {
        let ids = (!self.id.is_empty()).then_some(&self.id);
        json!({ "since_unix_millis": self.since, "mailbox": self.mailbox, "ids": ids })
    }

    /// Why there may be no message.
    fn nothing_found(&self) -> String {
        let hint = |name: &String| format!("; \"{name}\" must be the exact name at the deletion, in the same case");
        let hint = self.mailbox.as_ref().map(hint).unwrap_or_default();
        match self.is_everything() {
            true => format!("{} has no deleted mail", self.address),
            false => format!("no deleted message of {} matches{hint}", self.address),
        }
    }
}

/// What a command has recovered or purged.
#[derive(Default)]
struct Done {
    messages: u64,
    bytes: u64,
}

/// `securanet deleted`
pub(crate) async fn run(api: &AdminApi, action: Deleted) -> anyhow::Result<()> {
    match action {
        Deleted::List { selection, json } => {
            require_account(api, &selection.address).await?;
            list(api, &selection, json).await
        }
        Deleted::Recover { selection, into, json } => {
            require_account(api, &selection.address).await?;
            recover(api, &selection, into, json).await
        }
        Deleted::Purge { selection, yes, json } => purge(api, &selection, yes, json).await,
    }
}

/// Refuses an address without an account, and says so if it was removed.
async fn require_account(api: &AdminApi, address: &str) -> anyhow::Result<()> {
    match api.get(&account_path(address)).await {
        Err(error) if is_not_found(&error) && !removed::with_address(api, address).await?.is_empty() => {
            bail!("account {address} was removed: recover it first with `securanet account recover {address}`")
        }
        found => found.map(drop),
    }
}

fn is_not_found(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.status == StatusCode::NOT_FOUND)
}

/// Calls `each` with the pages of the selected messages.
async fn read(api: &AdminApi, selection: &Selection, mut each: impl FnMut(&[Value])) -> anyhow::Result<()> {
    let bar = progress("read")?;
    let mut next = Some(0);
    while let Some(after) = next {
        let page = api.get(&format!("{}?after={after}{}", selection.path(), selection.query())).await?;
        each(items(&page["messages"]));
        bar.inc(items(&page["messages"]).len() as u64);
        next = page["next"].as_u64();
    }
    bar.finish_and_clear();
    Ok(())
}

async fn list(api: &AdminApi, selection: &Selection, as_json: bool) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    read(api, selection, |page| rows.extend_from_slice(page)).await?;
    if as_json {
        print_json(&Value::Array(rows));
    } else if rows.is_empty() {
        say!("{}", selection.nothing_found());
    } else {
        format_times(&mut rows, &["deleted_unix_millis"]);
        let columns = [
            ("id", "id"),
            ("deleted", "deleted_unix_millis"),
            ("mailbox", "mailbox"),
            ("bytes", "size_bytes"),
            ("from", "from"),
            ("subject", "subject"),
        ];
        print_table(&columns, &rows);
    }
    Ok(())
}

async fn recover(api: &AdminApi, selection: &Selection, into: Option<String>, as_json: bool) -> anyhow::Result<()> {
    let mut body = selection.body();
    if let Some(typed) = into {
        let mailboxes = api.rows(&format!("{}/mailboxes", account_path(&selection.address))).await?;
        body["into"] = json!(typed_mailbox(&mailboxes, &typed));
    }
    let done = change(api, &format!("{}/recover", selection.path()), body, "recovered").await?;
    if as_json {
        print_json(&json!({ "messages": done.messages, "bytes": done.bytes }));
    } else if done.messages == 0 {
        say!("nothing recovered: {}", selection.nothing_found());
    } else {
        say!("{} of {} recovered", messages(done.messages), selection.address);
    }
    let named = selection.id.iter().collect::<std::collections::BTreeSet<_>>().len() as u64;
    let missing = named.saturating_sub(done.messages);
    ensure!(missing == 0, "{missing} of the ids are not among the selected deleted mail: see `securanet deleted list`");
    Ok(())
}

/// The existing mailbox that a typed name means, possibly in another case; otherwise the name for a new one.
fn typed_mailbox<'a>(mailboxes: &'a [Value], typed: &'a str) -> &'a str {
    let clean = typed.trim_start_matches('\u{feff}').trim().trim_end_matches('/');
    let names = mailboxes.iter().filter_map(|row| row["name"].as_str());
    let similar = names.filter(|name| *name == typed || name.to_lowercase() == clean.to_lowercase());
    similar.max_by_key(|name| (*name == typed, *name == clean)).unwrap_or(clean)
}

async fn purge(api: &AdminApi, selection: &Selection, yes: bool, as_json: bool) -> anyhow::Result<()> {
    let address = &selection.address;
    let mut accounts = Vec::new();
    if selection.is_everything() {
        accounts = removed::with_address(api, address).await?;
        accounts.retain(|account| account["state"] != "recovering");
    } else {
        require_account(api, address).await?;
    }
    let mut count = 0;
    match read(api, selection, |page| count += page.len() as u64).await {
        Err(error) if is_not_found(&error) && !accounts.is_empty() => {}
        read => read?,
    }
    let mut what = Vec::from_iter((count > 0).then(|| format!("the deleted mail of {address} ({})", messages(count))));
    what.extend(accounts.iter().map(|account| {
        let when = time(account["removed_unix_millis"].as_u64());
        let size = messages(account["used_messages"].as_u64().unwrap_or(0));
        format!("the account {address} that was removed at {when} ({size})")
    }));
    let what = what.join(" and ");
    let is_confirmed = yes || what.is_empty() || confirm(&format!("destroy {what} for good?"))?;
    ensure!(is_confirmed, "not confirmed; nothing was changed");
    let mut done = Done::default();
    if count > 0 {
        done = change(api, &format!("{}/purge", selection.path()), selection.body(), "purged").await?;
    }
    for account in &accounts {
        api.json(Method::DELETE, &format!("/v1/removed-accounts/{}", account["id"]), None).await?;
    }
    if as_json {
        print_json(&json!({ "messages": done.messages, "bytes": done.bytes, "removed_accounts": accounts.len() }));
    } else if what.is_empty() {
        say!("nothing purged: {}", selection.nothing_found());
    } else {
        say!("purged {what}");
    }
    Ok(())
}

/// Repeats a request until it has handled the last page.
async fn change(api: &AdminApi, path: &str, mut body: Value, verb: &'static str) -> anyhow::Result<Done> {
    let bar = progress(verb)?;
    let mut done = Done::default();
    loop {
        let step = match api.json(Method::POST, path, Some(body.clone())).await {
            Err(error) if done.messages > 0 => {
                return Err(
                    error.context(format!("{} {verb}; repeat the command for the rest", messages(done.messages)))
                );
            }
            step => step?,
        };
        done.messages += step["messages"].as_u64().unwrap_or(0);
        done.bytes += step["bytes"].as_u64().unwrap_or(0);
        bar.set_position(done.messages);
        if step["next"].is_null() {
            bar.finish_and_clear();
            return Ok(done);
        }
        body["after"] = step["next"].clone();
    }
}

fn progress(verb: &'static str) -> anyhow::Result<ProgressBar> {
    let style = ProgressStyle::with_template("{spinner} {pos} messages {msg}, {per_sec}")?;
    Ok(ProgressBar::no_length().with_style(style).with_message(verb))
}

fn messages(count: u64) -> String {
    format!("{count} {}", if count == 1 { "message" } else { "messages" })
}
