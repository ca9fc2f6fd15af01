//! `securanet relay`

use clap::Subcommand;
use hyper::Method;
use serde_json::json;

use crate::{
    api::{AdminApi, escape},
    terminal::{print_rows, say, text},
};

/// Actions on permissions to submit mail without authentication.
#[derive(Debug, Subcommand)]
pub(crate) enum Relay {
    /// Create a relay permission, or replace one.
    Set {
        /// Name of the permission: printers.
        name: String,
        /// Network of the devices: 192.0.2.0/24. Repeat for several.
        #[arg(long, required_unless_present = "certificate")]
        network: Vec<String>,
        /// SHA-256 fingerprint of the devices' TLS client certificate, as `openssl x509 -in FILE -noout -fingerprint
        /// -sha256` prints it. With it, devices may connect from any network. Needs a listener with `client_certificates =
        /// true`. Repeat for several.
        #[arg(long, value_name = "FINGERPRINT")]
        certificate: Vec<String>,
        /// Local address that the devices send from, or `*@domain` for all of a local domain. Repeat for several.
        #[arg(long, required = true, value_name = "ADDRESS")]
        sender: Vec<String>,
        /// External domain to which the devices may send; local domains are always allowed. Repeat for several.
        #[arg(long, value_name = "DOMAIN", required_unless_present = "to_anybody", conflicts_with = "to_anybody")]
        to: Vec<String>,
        /// Allow all recipients.
        #[arg(long)]
        to_anybody: bool,
        /// Maximum number of recipients in an hour, for all devices together.
        #[arg(long, default_value_t = 100)]
        recipients_per_hour: u32,
    },
    /// List all relay permissions.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Remove a relay permission.
    Remove {
        /// Name of the permission.
        name: String,
    },
}

/// `securanet relay`
pub(crate) async fn relay(api: &AdminApi, action: Relay) -> anyhow::Result<()> {
    match action {
        Relay::Set { name, network, certificate, sender, to, to_anybody, recipients_per_hour } => {
            let new = json!({
                "networks": network,
                "certificates": certificate,
                "senders": sender,
                "recipient_domains": (!to_anybody).then_some(to),
                "recipients_per_hour": recipients_per_hour,
            });
            let set = api.json(Method::PUT, &format!("/v1/relays/{}", escape(&name)), Some(new)).await?;
            say!("relay {name} set: its devices may submit mail without authentication");
            for warning in set["warnings"].as_array().into_iter().flatten() {
                eprintln!("warning: {}", text(warning));
            }
        }
        Relay::List { json } => {
            let columns = [
                ("relay", "name"),
                ("from", "networks"),
                ("certificates", "certificates"),
                ("as", "senders"),
                ("to (-: all)", "recipient_domains"),
                ("recipients per hour", "recipients_per_hour"),
            ];
            print_rows(&columns, api.rows("/v1/relays").await?, json);
        }
        Relay::Remove { name } => {
            api.json(Method::DELETE, &format!("/v1/relays/{}", escape(&name)), None).await?;
            say!("relay {name} removed");
        }
    }
    Ok(())
}
