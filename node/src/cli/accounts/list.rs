//! `securanet list`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use super::forward;
use crate::{
    api::{AdminApi, escape},
    terminal::{print_table, say},
};

/// Actions on distribution lists.
#[derive(Debug, Subcommand)]
pub(crate) enum List {
    /// Create a list, or replace its members.
    Set {
        /// Address of the list.
        address: String,
        /// Addresses of the members, local or external.
        #[arg(required = true)]
        members: Vec<String>,
        /// Local address that receives the bounces of the list's mail. Default: the sender of the message.
        #[arg(long, value_name = "ADDRESS")]
        owner: Option<String>,
    },
    /// Show all lists with their members.
    #[command(name = "list")]
    Show,
    /// Remove a list.
    Remove {
        /// Address of the list.
        address: String,
    },
}

/// `securanet list`
pub(crate) async fn list(api: &AdminApi, action: List) -> anyhow::Result<()> {
    match action {
        List::Set { address, members, owner } => {
            let new = json!({ "members": members, "owner": owner });
            api.json(Method::PUT, &format!("/v1/lists/{}", escape(&address)), Some(new)).await?;
            say!("list {address} has {} members", members.len());
            forward::warn_of_external(api, &members).await?;
        }
        List::Show => {
            let columns = [("list", "address"), ("owner", "owner"), ("members", "members")];
            print_table(&columns, &api.rows("/v1/lists").await?);
        }
        List::Remove { address } => {
            api.json(Method::DELETE, &format!("/v1/lists/{}", escape(&address)), None).await?;
            say!("list {address} removed");
        }
    }
    Ok(())
}
