//! `securanet alias`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use super::forward;
use crate::{
    api::{AdminApi, escape},
    terminal::{print_table, say, text},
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
    List,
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
        Alias::List => {
            print_table(&[("alias", "address"), ("delivers to", "target")], &api.rows("/v1/aliases").await?);
        }
        Alias::Remove { address } => {
            api.json(Method::DELETE, &format!("/v1/aliases/{}", escape(&address)), None).await?;
            say!("alias {address} removed");
        }
    }
    Ok(())
}
