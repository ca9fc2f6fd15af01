//! `securanet forward`: forwarding of accounts' mail.

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::{print_json, print_rows, print_table, say},
};

/// Actions on the forwarding of accounts' mail.
#[derive(Debug, Subcommand)]
pub(crate) enum Forward {
    /// Forward the mail of an account; replaces its previous forwarding addresses.
    Set {
        /// Address of the account.
        address: String,
        /// Address to forward to, local or external. Repeat for several.
        #[arg(long, required = true, value_name = "ADDRESS")]
        to: Vec<String>,
        /// Do not store a copy in the account.
        #[arg(long)]
        no_copy: bool,
    },
    /// Show the forwarding addresses of an account.
    Show {
        /// Address of the account.
        address: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List all accounts that forward mail.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Stop forwarding the mail of an account.
    Remove {
        /// Address of the account.
        address: String,
    },
}

const COLUMNS: [(&str, &str); 3] = [("account", "address"), ("forwarded to", "to"), ("keeps a copy", "keep")];

/// `securanet forward`
pub(crate) async fn forward(api: &AdminApi, action: Forward) -> anyhow::Result<()> {
    let path = |address: &str| format!("/v1/accounts/{}/forwarding", escape(address));
    match action {
        Forward::Set { address, to, no_copy } => {
            let new = json!({ "to": to, "keep": !no_copy });
            api.json(Method::PUT, &path(&address), Some(new)).await?;
            let copy = if no_copy { "no copy is kept" } else { "a copy is kept" };
            say!("mail for {address} is forwarded to {}; {copy}", to.join(", "));
            warn_of_external(api, &to).await?;
        }
        Forward::Show { address, json } => {
            let shown = api.json(Method::GET, &path(&address), None).await?;
            if json { print_json(&shown) } else { print_table(&COLUMNS, &[shown]) }
        }
        Forward::List { json } => print_rows(&COLUMNS, api.rows("/v1/forwardings").await?, json),
        Forward::Remove { address } => {
            api.json(Method::DELETE, &path(&address), None).await?;
            say!("mail for {address} is no longer forwarded");
        }
    }
    Ok(())
}

/// Names the external ones of these addresses: mail to them leaves these servers.
pub(crate) async fn warn_of_external(api: &AdminApi, addresses: &[String]) -> anyhow::Result<()> {
    let domains = api.rows("/v1/domains").await?;
    let is_local = |address: &str| {
        let domain = address.rsplit('@').next().unwrap_or_default();
        domains.iter().any(|row| row["name"].as_str().is_some_and(|name| name.eq_ignore_ascii_case(domain)))
    };
    let external: Vec<&str> = addresses.iter().map(String::as_str).filter(|address| !is_local(address)).collect();
    if !external.is_empty() {
        say!("note: mail will be sent to external addresses: {}", external.join(", "));
    }
    Ok(())
}
