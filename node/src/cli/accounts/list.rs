//! `securanet list`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use super::forward;
use crate::{
    api::{AdminApi, escape},
    cli::domains::domain::postmaster::warn_of_new_postmaster,
    terminal::{items, print_json, print_rows, print_table, say},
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
    /// Add a member to a list; the other members stay.
    AddMember {
        /// Address of the list.
        address: String,
        /// Address of the member, local or external.
        member: String,
    },
    /// Remove a member from a list; the other members stay.
    RemoveMember {
        /// Address of the list.
        address: String,
        /// Address of the member.
        member: String,
    },
    /// Show all lists with their members.
    #[command(name = "list")]
    All {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show one list with its members.
    Show {
        /// Address of the list.
        address: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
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
            api.json(Method::PUT, &path(&address), Some(new)).await?;
            say!("list {address} has {} members", members.len());
            forward::warn_of_external(api, &members).await?;
        }
        List::AddMember { address, member } => {
            api.json(Method::PUT, &member_path(&address, &member), None).await?;
            say!("{member} is a member of list {address}");
            forward::warn_of_external(api, &[member]).await?;
        }
        List::RemoveMember { address, member } => {
            warn_of_new_postmaster(api, api.json(Method::DELETE, &member_path(&address, &member), None)).await?;
            say!("{member} removed from list {address}");
            if items(&api.get(&path(&address)).await?["members"]).is_empty() {
                say!("note: the list has no members now, so no account gets its mail");
            }
        }
        List::All { json } => {
            let columns = [("list", "address"), ("owner", "owner"), ("members", "members")];
            print_rows(&columns, api.rows("/v1/lists").await?, json);
        }
        List::Show { address, json } => {
            let list = api.get(&path(&address)).await?;
            let columns = [("list", "address"), ("owner", "owner"), ("members", "members[]")];
            if json { print_json(&list) } else { print_table(&columns, &[list]) }
        }
        List::Remove { address } => {
            warn_of_new_postmaster(api, api.json(Method::DELETE, &path(&address), None)).await?;
            say!("list {address} removed");
        }
    }
    Ok(())
}

fn path(address: &str) -> String {
    format!("/v1/lists/{}", escape(address))
}

fn member_path(address: &str, member: &str) -> String {
    format!("{}/members/{}", path(address), escape(member))
}
