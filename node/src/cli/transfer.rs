//! `securanet import` and `securanet export`

use std::{io::IsTerminal, path::PathBuf};

use anyhow::ensure;
use clap::Args;

use super::Target;
use crate::{
    api::AdminApi,
    transfer::{self, Source, imap::server::ImapServer, local::LocalSource, prefix::Prefix},
};

/// The path that stands for standard input or output.
const STREAM: &str = "-";

/// Arguments of `import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Address of the account to import into.
    pub(crate) address: String,
    /// Maildir, tar archive of a Maildir, or mbox file to import. `-` reads an archive from standard input.
    #[arg(required_unless_present = "imap", conflicts_with = "imap")]
    pub(crate) source: Option<PathBuf>,
    /// Mailbox for the messages of an mbox file, or of the Maildir's top level.
    #[arg(long, default_value = "INBOX", conflicts_with = "imap")]
    pub(crate) mailbox: String,
    /// Sort the messages of a Gmail Takeout into mailboxes by their labels, instead of one mailbox.
    #[arg(long, conflicts_with_all = ["imap", "mailbox"])]
    pub(crate) by_label: bool,
    /// Put all mailboxes below this one, also INBOX and Sent, and contacts into address books of their own.
    #[arg(long, value_name = "MAILBOX", value_parser = Prefix::parse)]
    pub(crate) prefix: Option<Prefix>,
    /// The node that gets the request.
    #[command(flatten)]
    pub(crate) target: Target,
    /// The server to copy from.
    #[command(flatten)]
    pub(crate) server: ImapServer,
}

/// Arguments of `export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Address of the account to export.
    pub(crate) address: String,
    /// Maildir to write. Messages that it contains already are skipped. `-` writes a tar archive to standard output.
    pub(crate) destination: PathBuf,
    /// The node that gets the request.
    #[command(flatten)]
    pub(crate) target: Target,
}

/// `securanet import`
pub(crate) async fn import(import: Import) -> anyhow::Result<()> {
    let api = AdminApi::of_node(&import.target.config)?;
    let source = match (&import.source, &import.server.imap) {
        (Some(path), _) if path.as_os_str() == STREAM => {
            ensure!(
                !std::io::stdin().is_terminal(),
                "standard input is a terminal: redirect an archive to it; with kubectl or docker, use -i without -t"
            );
            Source::Input { mailbox: &import.mailbox }
        }
        (Some(path), _) => Source::Local(LocalSource { path, mailbox: &import.mailbox, by_label: import.by_label }),
        (None, Some(host)) => Source::Imap { host, options: &import.server },
        (None, None) => anyhow::bail!("name a Maildir or mbox file, or another server with --imap"),
    };
    transfer::import(&api, &import.address, source, import.prefix.clone()).await
}

/// `securanet export`
pub(crate) async fn export(export: Export) -> anyhow::Result<()> {
    let api = AdminApi::of_node(&export.target.config)?;
    if export.destination.as_os_str() == STREAM {
        transfer::archive::export(&api, &export.address).await
    } else {
        transfer::export(&api, &export.address, &export.destination).await
    }
}
