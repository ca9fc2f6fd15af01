//! `securanet quarantine`, and the decisions of the checks in `securanet trace`.

use anyhow::ensure;
use clap::Subcommand;
use hyper::Method;
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    terminal::{items, print_json, print_table, say, text, time},
};

/// Actions on quarantined messages.
#[derive(Debug, Subcommand)]
pub(crate) enum Quarantine {
    /// List quarantined messages, oldest first.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the origin, the recipients and the reasons of a message.
    Show {
        /// Id of the message, as `quarantine list` and the recipient's notice show it.
        id: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Deliver a message unchanged to its recipients.
    Release {
        /// Id of the message.
        id: String,
    },
    /// Delete a message, without a bounce.
    Delete {
        /// Id of the message.
        id: String,
    },
}

/// `securanet quarantine`
pub(crate) async fn run(api: &AdminApi, action: Quarantine) -> anyhow::Result<()> {
    let path = |id: &str| format!("/v1/quarantine/{}", escape(id));
    match action {
        Quarantine::List { json } => list(api, json).await?,
        Quarantine::Show { id, json: true } => print_json(&api.get(&path(&id)).await?),
        Quarantine::Show { id, json: false } => {
            let message = api.get(&path(&id)).await?;
            let [from, subject, size] = ["from", "subject", "size_bytes"].map(|field| text(&message[field]));
            println!("From: {from}\nSubject: {subject}\n{size} bytes");
            show_record(&message);
        }
        Quarantine::Release { id } => {
            let done = api.json(Method::POST, &format!("{}/release", path(&id)), None).await?;
            let [received, accounts, outbound] = ["received", "accounts", "outbound"].map(|field| text(&done[field]));
            match done["received"].is_null() {
                true => say!("{id} released; its delivery to {accounts} accounts is pending: see `securanet status`"),
                false => say!("{id} released: {received} of {accounts} accounts have received it"),
            }
            if done["outbound"] != 0 {
                say!("queued for {outbound} other recipients");
            }
            ensure!(done["held"] == 0, "{} accounts have refused it: see `securanet held list`", done["held"]);
        }
        Quarantine::Delete { id } => {
            api.json(Method::DELETE, &path(&id), None).await?;
            say!("{id} deleted");
        }
    }
    Ok(())
}

/// Prints what the checks did with a message.
pub(crate) fn show_record(record: &Value) {
    let [id, sender, client, log_id] = ["message_id", "sender", "client", "trace_id"].map(|field| text(&record[field]));
    let at = time(record["received_unix_millis"].as_u64());
    println!("message {id}\n  received {at} from {sender} at {client}, log id {log_id}");
    for decision in items(&record["decisions"]) {
        let [action, check, result, policy] =
            ["action", "check", "result", "policy"].map(|field| text(&decision[field]));
        println!("  {action} for {}\n    {check}: {result}\n    by {policy}", recipients(decision));
    }
}

async fn list(api: &AdminApi, as_json: bool) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    let mut after = "0".to_owned();
    loop {
        let page = api.get(&format!("/v1/quarantine?after={after}")).await?;
        if items(&page["messages"]).is_empty() {
            break;
        }
        rows.extend_from_slice(items(&page["messages"]));
        after = text(&page["next"]);
    }
    if as_json {
        print_json(&Value::Array(rows));
        return Ok(());
    }
    for row in &mut rows {
        let first = row["decisions"][0].clone();
        row["received"] = json!(time(row["received_unix_millis"].as_u64()));
        (row["to"], row["reason"]) = (json!(recipients(&first)), first["result"].clone());
    }
    print_table(&["id", "received", "from", "to", "subject", "reason"].map(|field| (field, field)), &rows);
    Ok(())
}

fn recipients(decision: &Value) -> String {
    let named = items(&decision["recipients"]).len() as u64;
    match decision["count"].as_u64().unwrap_or(0).saturating_sub(named) {
        _ if named == 0 => "all recipients".to_owned(),
        0 => text(&decision["recipients"]),
        more => format!("{} and {more} more", text(&decision["recipients"])),
    }
}
