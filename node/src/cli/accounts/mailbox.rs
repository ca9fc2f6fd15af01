//! `securanet mailbox`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use super::account::account_path;
use crate::{
    api::{AdminApi, escape},
    terminal::{print_table, say},
};

/// Actions on the mailboxes of an account.
#[derive(Debug, Subcommand)]
pub(crate) enum Mailbox {
    /// List the mailboxes of an account.
    List {
        /// Address of the account.
        address: String,
    },
    /// Create a mailbox.
    Create {
        /// Address of the account.
        address: String,
        /// Name of the mailbox, levels separated by `/`.
        name: String,
    },
    /// Rename a mailbox and those below it.
    Rename {
        /// Address of the account.
        address: String,
        /// Current name.
        from: String,
        /// New name.
        to: String,
    },
    /// Delete a mailbox and its messages.
    Delete {
        /// Address of the account.
        address: String,
        /// Name of the mailbox.
        name: String,
    },
}

/// `securanet mailbox`
pub(crate) async fn mailbox(api: &AdminApi, action: Mailbox) -> anyhow::Result<()> {
    match action {
        Mailbox::List { address } => {
            let columns = [
                ("mailbox", "name"),
                ("use", "special_use"),
                ("messages", "messages"),
                ("unseen", "unseen"),
                ("bytes", "size_bytes"),
            ];
            print_table(&columns, &api.rows(&format!("{}/mailboxes", account_path(&address))).await?);
        }
        Mailbox::Create { address, name } => {
            let path = format!("{}/mailboxes", account_path(&address));
            api.json(Method::POST, &path, Some(json!({ "name": name }))).await?;
            say!("mailbox {name} created");
        }
        Mailbox::Rename { address, from, to } => {
            let path = format!("{}/mailboxes/{}", account_path(&address), escape(&from));
            api.json(Method::PATCH, &path, Some(json!({ "name": to }))).await?;
            say!("mailbox {from} renamed to {to}");
        }
        Mailbox::Delete { address, name } => {
            let path = format!("{}/mailboxes/{}", account_path(&address), escape(&name));
            api.json(Method::DELETE, &path, None).await?;
            say!("mailbox {name} deleted");
        }
    }
    Ok(())
}
