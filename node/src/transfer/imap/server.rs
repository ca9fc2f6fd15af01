//! The options for the server that an import copies from.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// Arguments of `import` for another server.
#[derive(Debug, Args)]
#[command(next_help_heading = "Copy from an IMAP server")]
pub(crate) struct ImapServer {
    /// Copy the account from this IMAP server: folders, flags, dates and subscriptions. The password is read from the
    /// terminal or from standard input. Default port: 993.
    #[arg(long, value_name = "HOST[:PORT]")]
    pub(crate) imap: Option<String>,
    /// User name on that server. Default: the address of the account.
    #[arg(long, requires = "imap", value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Log in as this master user (administrator) of that server, with its password.
    #[arg(long, requires = "imap", value_name = "NAME", conflicts_with = "xoauth2")]
    pub(crate) master_user: Option<String>,
    /// Log in with an OAuth 2.0 access token (XOAUTH2) instead of a password; it is read in the same way.
    #[arg(long, requires = "imap")]
    pub(crate) xoauth2: bool,
    /// Encryption of the connection. Default: `implicit` on port 993, otherwise `starttls`. Without encryption, only a server
    /// on this machine gets a password unless you set `none`.
    #[arg(long, requires = "imap")]
    pub(crate) tls: Option<ImapTls>,
    /// Accept any certificate, for test servers: others can read the password and the mail.
    #[arg(long, requires = "imap")]
    pub(crate) insecure_certificate: bool,
    /// PEM file with trusted certificates. Default: those of the system.
    #[arg(long, requires = "imap", value_name = "FILE", conflicts_with = "insecure_certificate")]
    pub(crate) ca_file: Option<PathBuf>,
}

/// Encryption of a connection to an IMAP server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum ImapTls {
    /// TLS from the beginning.
    Implicit,
    /// TLS after the command STARTTLS.
    Starttls,
    /// No encryption.
    None,
}
