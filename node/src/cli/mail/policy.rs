//! `securanet policy`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::{print_json, print_rows, print_table, say, text},
};

/// Actions on policies.
#[derive(Debug, Subcommand)]
pub(crate) enum Policy {
    /// List all policies with their values.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the policies that apply to a message, their values, and the scope that sets each.
    Explain {
        /// Sender of the message; `<>` for bounces.
        #[arg(long)]
        sender: String,
        /// Recipient of the message.
        #[arg(long)]
        recipient: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Set or unset a policy.
    Set {
        /// Key of the policy.
        key: String,
        /// New value; without one, the value of the wider scope applies again.
        value: Option<String>,
        /// Set it only for this domain.
        #[arg(long, conflicts_with = "account")]
        domain: Option<String>,
        /// Set it only for this account.
        #[arg(long)]
        account: Option<String>,
    },
}

/// `securanet policy`
pub(crate) async fn policy(api: &AdminApi, action: Policy) -> anyhow::Result<()> {
    match action {
        Policy::List { json: true } => print_json(&api.get("/v1/policies").await?),
        Policy::List { json: false } => {
            let mut rows = api.rows("/v1/policies").await?;
            for row in &mut rows {
                let set = row["values"].as_array().into_iter().flatten();
                let shown: Vec<_> =
                    set.map(|each| format!("{}={}", text(&each["scope"]), text(&each["value"]))).collect();
                row["set"] = json!(shown);
                let scopes = row["scopes"].as_array().into_iter().flatten().map(text).collect::<Vec<_>>();
                row["scopes"] = json!(scopes.join(", "));
            }
            let columns = [
                ("policy", "key"),
                ("value", "kind"),
                ("unit", "unit"),
                ("default", "default"),
                ("for", "scopes"),
                ("set", "set[]"),
                ("description", "about"),
            ];
            print_table(&columns, &rows);
        }
        Policy::Explain { sender, recipient, json } => {
            let path = format!("/v1/policies/explain?sender={}&recipient={}", escape(&sender), escape(&recipient));
            let columns = [
                ("policy", "key"),
                ("value", "value"),
                ("unit", "unit"),
                ("set by", "scope"),
                ("default", "default"),
                ("depends on", "of"),
            ];
            print_rows(&columns, api.rows(&path).await?, json);
        }
        Policy::Set { key, value, domain, account } => {
            let new = json!({ "value": value, "domain": domain, "account": account });
            api.json(Method::PUT, &format!("/v1/policies/{}", escape(&key)), Some(new)).await?;
            say!("policy {key} set");
        }
    }
    Ok(())
}
