//! `securanet relay`

use clap::Subcommand;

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
    List,
    /// Remove a relay permission.
    Remove {
        /// Name of the permission.
        name: String,
    },
}
