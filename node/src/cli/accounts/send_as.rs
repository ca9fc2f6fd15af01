//! `securanet send-as`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::{print_rows, say},
};

/// Actions on permissions to send from other addresses.
#[derive(Debug, Subcommand)]
pub(crate) enum SendAs {
    /// Allow an account to send from another address.
    Add {
        /// Address of the account.
        account: String,
        /// Local address to send from; `*@domain` allows all addresses of a local domain.
        address: String,
        /// Send on behalf of the address: the Sender field names the account.
        #[arg(long)]
        on_behalf: bool,
    },
    /// List the addresses that an account may send from.
    List {
        /// Address of the account.
        account: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove a permission.
    Remove {
        /// Address of the account.
        account: String,
        /// Address that it may send from.
        address: String,
        /// Remove the permission to send on behalf of the address.
        #[arg(long)]
        on_behalf: bool,
    },
}

/// `securanet send-as`
pub(crate) async fn send_as(api: &AdminApi, action: SendAs) -> anyhow::Result<()> {
    let path = |account: &str| format!("/v1/accounts/{}/grants", escape(account));
    let kind = |on_behalf: bool| if on_behalf { "on-behalf" } else { "send-as" };
    match action {
        SendAs::Add { account, address, on_behalf } => {
            let new = json!({ "address": address, "kind": kind(on_behalf) });
            api.json(Method::POST, &path(&account), Some(new)).await?;
            say!("{account} may send {}{address}", if on_behalf { "on behalf of " } else { "as " });
        }
        SendAs::List { account, json } => {
            print_rows(&[("address", "address"), ("kind", "kind")], api.rows(&path(&account)).await?, json);
        }
        SendAs::Remove { account, address, on_behalf } => {
            let permission = format!("{}/{}/{}", path(&account), kind(on_behalf), escape(&address));
            api.json(Method::DELETE, &permission, None).await?;
            say!("{account} may no longer send {}{address}", if on_behalf { "on behalf of " } else { "as " });
        }
    }
    Ok(())
}
