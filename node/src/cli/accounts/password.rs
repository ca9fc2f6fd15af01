//! `securanet password`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use super::account::account_path;
use crate::{
    api::AdminApi,
    terminal::{format_times, print_rows, read_password, say, text},
};

/// Actions on passwords.
#[derive(Debug, Subcommand)]
pub(crate) enum Password {
    /// Set the password of an account and end its open sessions. Read from the terminal or from standard input.
    Set {
        /// Address of the account.
        address: String,
    },
    /// Remove the password of an account, so that it cannot be used to log in. Its app passwords remain.
    Remove {
        /// Address of the account.
        address: String,
    },
    /// Create an app password for one device or program, and show it once.
    AppAdd {
        /// Address of the account.
        address: String,
        /// Label to recognise it by.
        label: String,
        /// Accept it only for these protocols: imap, pop3, smtp, carddav, ldap. Default: all.
        #[arg(long, value_delimiter = ',')]
        protocol: Vec<String>,
        /// Let it expire after so many days. Default: never.
        #[arg(long, value_name = "DAYS")]
        expires_in_days: Option<u32>,
    },
    /// List the app passwords of an account.
    AppList {
        /// Address of the account.
        address: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove an app password.
    AppRemove {
        /// Address of the account.
        address: String,
        /// Number of the app password, as `app-list` shows it.
        id: u32,
    },
}

/// `securanet password`
pub(crate) async fn password(api: &AdminApi, action: Password) -> anyhow::Result<()> {
    match action {
        Password::Set { address } => {
            let new = json!({ "password": read_password()? });
            api.json(Method::PUT, &format!("{}/password", account_path(&address)), Some(new)).await?;
            say!("password of {address} set");
        }
        Password::Remove { address } => {
            let new = json!({ "password": null });
            api.json(Method::PUT, &format!("{}/password", account_path(&address)), Some(new)).await?;
            say!("password of {address} removed");
            say!("its app passwords remain: see `securanet password app-list {address}` and `app-remove`");
        }
        Password::AppAdd { address, label, protocol, expires_in_days } => {
            let path = format!("{}/app-passwords", account_path(&address));
            // Nodes of earlier releases refuse the other fields.
            let new = match protocol.is_empty() && expires_in_days.is_none() {
                true => json!({ "label": label }),
                false => json!({ "label": label, "protocols": protocol, "expires_in_days": expires_in_days }),
            };
            let made = api.json(Method::POST, &path, Some(new)).await?;
            say!("app password {} of {address}, shown only once: {}", text(&made["id"]), text(&made["password"]));
        }
        Password::AppList { address, json } => {
            let mut rows = api.rows(&format!("{}/app-passwords", account_path(&address))).await?;
            if !json {
                format_times(&mut rows, &["created_unix_millis", "expires_unix_millis", "last_used_unix_millis"]);
            }
            let columns = [
                ("number", "id"),
                ("label", "label"),
                ("created", "created_unix_millis"),
                ("only for", "protocols"),
                ("expires", "expires_unix_millis"),
                ("last used", "last_used_unix_millis"),
            ];
            print_rows(&columns, rows, json);
        }
        Password::AppRemove { address, id } => {
            api.json(Method::DELETE, &format!("{}/app-passwords/{id}", account_path(&address)), None).await?;
            say!("app password {id} of {address} removed");
        }
    }
    Ok(())
}
