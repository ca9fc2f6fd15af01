//! `securanet held`

use clap::Subcommand;
use hyper::Method;
use serde_json::{Value, json};

use crate::{
    api::{AdminApi, escape},
    terminal::{format_times, print_rows, say, text},
};

/// Actions on accepted mail that could not be stored in a mailbox.
#[derive(Debug, Subcommand)]
pub(crate) enum Held {
    /// List held mail with its recipients and the reason.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Try to store a message again.
    Release {
        /// Id of the message, as `held list` shows it.
        id: String,
        /// Deliver it to this account instead.
        #[arg(long, value_name = "ADDRESS")]
        to: Option<String>,
    },
    /// Delete a message for this recipient, without a bounce.
    Discard {
        /// Id of the message, as `held list` shows it.
        id: String,
    },
}

/// `securanet held`
pub(crate) async fn held(api: &AdminApi, action: Held) -> anyhow::Result<()> {
    match action {
        Held::List { json } => {
            let mut rows = all_held(api).await?;
            if !json {
                format_times(&mut rows, &["since_unix_millis", "queued_unix_millis"]);
            }
            let columns = [
                ("id", "id"),
                ("account", "account"),
                ("address", "address"),
                ("reason", "refusal"),
                ("since", "since_unix_millis"),
                ("accepted", "queued_unix_millis"),
                ("from", "sender"),
                ("bytes", "size_bytes"),
            ];
            print_rows(&columns, rows, json);
        }
        Held::Release { id, to } => {
            let path = format!("/v1/held/{}/release", escape(&id));
            api.json(Method::POST, &path, Some(json!({ "to": to }))).await?;
            say!("{id} released for another attempt; if that fails, `held list` shows it with a new id");
        }
        Held::Discard { id } => {
            api.json(Method::DELETE, &format!("/v1/held/{}", escape(&id)), None).await?;
            say!("{id} discarded");
        }
    }
    Ok(())
}

async fn all_held(api: &AdminApi) -> anyhow::Result<Vec<Value>> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let after = all.last().map(|row| format!("?after={}", escape(&text(&row["id"])))).unwrap_or_default();
        let rows = api.rows(&format!("/v1/held{after}")).await?;
        if rows.is_empty() {
            return Ok(all);
        }
        all.extend(rows);
    }
}
