//! `securanet alias`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use super::forward;
use crate::{
    api::{AdminApi, escape},
    cli::domains::domain::postmaster::warn_of_new_postmaster,
    terminal::{print_rows, say, text},
};

/// Actions on aliases.
#[derive(Debug, Subcommand)]
pub(crate) enum Alias {
    /// Add an alias.
    Add {
        /// Address of the alias.
        address: String,
        /// Address that receives its mail, local or external.
        target: String,
    },
    /// List all aliases.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove an alias.
    Remove {
        /// Address of the alias.
        address: String,
    },
}

/// `securanet alias`
pub(crate) async fn alias(api: &AdminApi, action: Alias) -> anyhow::Result<()> {
    match action {
        Alias::Add { address, target } => {
            let new = json!({ "address": address, "target": target });
            let made = api.json(Method::POST, "/v1/aliases", Some(new)).await?;
            say!("alias {} delivers to {}", text(&made["address"]), text(&made["target"]));
            forward::warn_of_external(api, std::slice::from_ref(&target)).await?;
        }
        Alias::List { json } => {
            print_rows(&[("alias", "address"), ("delivers to", "target")], api.rows("/v1/aliases").await?, json);
        }
        Alias::Remove { address } => {
            let path = format!("/v1/aliases/{}", escape(&address));
            warn_of_new_postmaster(api, api.json(Method::DELETE, &path, None)).await?;
            say!("alias {address} removed");
        }
    }
    Ok(())
}
