//! `securanet source`

mod authority;
pub(crate) mod command;
mod publish;
mod routing;

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// Actions on sources.
#[derive(Debug, Subcommand)]
pub(crate) enum Source {
    /// Add a source after a test of its servers. The password of the service account is read from the terminal or from
    /// standard input.
    #[command(mut_arg("kind", |arg| arg.required(true)), mut_arg("server", |arg| arg.required(true)))]
    #[command(mut_arg("reader", |arg| arg.required(true)), mut_arg("authority", |arg| arg.required(true)))]
    Add(Box<SourceSettings>),
    /// Change a source. A repeatable option replaces all earlier values; an empty value removes an optional setting.
    Set(Box<SourceSettings>),
    /// List the sources.
    List,
    /// Show a source, its problems and its conflicts.
    Show {
        /// Name of the source.
        name: String,
    },
    /// Show each step of a login. With a user, the password is read; an empty one skips that step.
    Test {
        /// Name of the source.
        name: String,
        /// Address or login name of a user.
        user: Option<String>,
    },
    /// Create and change accounts, aliases and lists from the source, now and continuously.
    Sync {
        /// Name of the source.
        name: String,
        /// Only show what would change.
        #[arg(long)]
        dry_run: bool,
        /// Allow this run to deactivate any number of accounts.
        #[arg(long, conflicts_with = "dry_run")]
        allow_removals: bool,
    },
    /// Write the accounts that are not in the source as mail contacts into an OU, for Exchange's address list. Without
    /// --yes, only show the changes and the set-up on the Windows side.
    Publish(Publish),
    /// Link an existing account to a user of the source. Its own password is removed.
    Link {
        /// Name of the source.
        name: String,
        /// Address of the account.
        address: String,
        /// Address or login name of the user in the source. Default: the address of the account.
        #[arg(long)]
        user: Option<String>,
    },
    /// Remove the link of an account. It keeps its aliases and mail, and has no password.
    Unlink {
        /// Address of the account.
        address: String,
    },
    /// Print the PowerShell commands that make Exchange share the domains with this server.
    Routing {
        /// Name of the source.
        name: String,
    },
    /// Remove a source with its lists, contacts and addresses on Exchange. Accounts stay, without a password.
    Remove {
        /// Name of the source.
        name: String,
        /// Confirm the removal.
        #[arg(long, required = true)]
        yes: bool,
    },
}

/// Arguments of `source publish`.
#[derive(Debug, Args)]
pub(crate) struct Publish {
    /// Name of the source.
    pub(crate) name: String,
    /// DN of the OU, which must exist: OU=SecuraNET,DC=corp,DC=example.
    #[arg(long, value_name = "DN", required_unless_present = "stop")]
    pub(crate) ou: Option<String>,
    /// Make the changes, now and continuously.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Write the changes to this file instead, for ldifde.
    #[arg(long, value_name = "FILE", conflicts_with = "yes")]
    pub(crate) ldif: Option<PathBuf>,
    /// Allow this run to remove any number of contacts, and to deactivate any number of accounts.
    #[arg(long)]
    pub(crate) allow_removals: bool,
    /// End the publication. The contacts stay.
    #[arg(long, conflicts_with_all = ["ou", "yes", "ldif", "allow_removals"])]
    stop: bool,
}

/// Settings of a source.
#[derive(Debug, Args)]
pub(crate) struct SourceSettings {
    /// Name of the source: corp.
    pub(crate) name: String,
    /// `ad` for Active Directory, `ldap` for OpenLDAP, 389DS and others.
    #[arg(long)]
    pub(crate) kind: Option<String>,
    /// A server: HOST or HOST:PORT for LDAPS, ldap://HOST for StartTLS. With SITE= before it, gateways of that site try it
    /// first. Repeat for several.
    #[arg(long)]
    pub(crate) server: Option<Vec<String>>,
    /// Bind name of the service account: svc-mail@corp.example, or a DN. Its password is read.
    #[arg(long, value_name = "NAME")]
    pub(crate) reader: Option<String>,
    /// File with the certificate of the CA that has issued the servers' certificates, as PEM or DER.
    #[arg(long, value_name = "FILE")]
    pub(crate) authority: Option<PathBuf>,
    /// Search base. Default: the whole domain.
    #[arg(long, value_name = "DN")]
    pub(crate) base: Option<String>,
    /// Search filter for users, groups and contacts, instead of the preset.
    #[arg(long)]
    pub(crate) filter: Option<String>,
    /// Only direct and indirect members of this group get accounts.
    #[arg(long, value_name = "DN")]
    pub(crate) member_of: Option<String>,
    /// Read a field from another attribute: login=employeeID. Repeat for several.
    #[arg(long, value_name = "FIELD=ATTRIBUTE")]
    pub(crate) attribute: Option<Vec<String>>,
    /// Route to Exchange, from delivery.routing.routes of each node.
    #[arg(long)]
    pub(crate) route: Option<String>,
    /// Second route to Exchange, only for mail that was submitted here; "" removes it.
    #[arg(long, value_name = "ROUTE")]
    pub(crate) trusted_route: Option<String>,
    /// Network from which Exchange connects: 192.0.2.0/28. Repeat for several.
    #[arg(long, value_name = "NETWORK")]
    pub(crate) exchange_network: Option<Vec<String>>,
    /// SHA-256 fingerprint of Exchange's TLS client certificate. Needs an smtp listener with `client_certificates = true`.
    /// Repeat for several.
    #[arg(long, value_name = "FINGERPRINT")]
    pub(crate) exchange_certificate: Option<Vec<String>>,
    /// Domain in the targetAddress of users whose mailbox is here: here.corp.example, or here.example=corp.example if it
    /// is no subdomain. Repeat for several.
    #[arg(long, value_name = "DOMAIN")]
    pub(crate) second_name: Option<Vec<String>>,
}
