//! `securanet mailbox`

use std::io::IsTerminal;

use anyhow::ensure;
use clap::Subcommand;
use hyper::Method;
use securanet_gateway::model::MailboxName;
use serde_json::json;

use super::account::account_path;
use crate::{
    api::{AdminApi, escape},
    terminal::{confirm, print_rows, say},
};

/// Actions on the mailboxes of an account.
#[derive(Debug, Subcommand)]
pub(crate) enum Mailbox {
    /// List the mailboxes of an account.
    List {
        /// Address of the account.
        address: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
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
    /// Delete a mailbox and its messages. `deleted recover` brings them back. On a terminal, asks first if it has any.
    Delete {
        /// Address of the account.
        address: String,
        /// Name of the mailbox.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// `securanet mailbox`
pub(crate) async fn mailbox(api: &AdminApi, action: Mailbox) -> anyhow::Result<()> {
    match action {
        Mailbox::List { address, json } => {
            let columns = [
                ("mailbox", "name"),
                ("use", "special_use"),
                ("messages", "messages"),
                ("unseen", "unseen"),
                ("bytes", "size_bytes"),
            ];
            print_rows(&columns, api.rows(&format!("{}/mailboxes", account_path(&address))).await?, json);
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
        Mailbox::Delete { address, name, yes } => {
            if !yes && std::io::stdin().is_terminal() {
                confirm_deletion(api, &address, &name).await?;
            }
            let path = format!("{}/mailboxes/{}", account_path(&address), escape(&name));
            api.json(Method::DELETE, &path, None).await?;
            say!("mailbox {name} deleted");
        }
    }
    Ok(())
}

/// Asks, unless the mailbox is empty or missing.
async fn confirm_deletion(api: &AdminApi, address: &str, name: &str) -> anyhow::Result<()> {
    let name = MailboxName::parse(name)?.to_string();
    let mailboxes = api.rows(&format!("{}/mailboxes", account_path(address))).await?;
    let Some(mailbox) = mailboxes.iter().find(|row| row["name"] == name && row["messages"] != 0) else {
        return Ok(());
    };
    let messages = &mailbox["messages"];
    let noun = if messages == 1 { "message" } else { "messages" };
    let question = format!("delete mailbox {name} of {address} and its {messages} {noun}?");
    ensure!(confirm(&question)?, "not confirmed; nothing was changed");
    Ok(())
}
