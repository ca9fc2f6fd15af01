//! `securanet import` and `securanet export`: transfer of whole accounts through the admin API, one message at a time.
//!
//! Both can be interrupted and repeated. An import compares the source with what the account holds and adds only what is
//! missing. An export skips messages that are in the Maildir already.

pub(crate) mod account;
pub(crate) mod archive;
mod books;
pub(crate) mod cards;
mod content;
pub(crate) mod export;
mod flags;
mod folder_names;
mod held;
pub(crate) mod imap;
pub(crate) mod local;
mod maildir;
mod mbox;
pub(crate) mod prefix;
pub(crate) mod restore;
mod state;
mod summary;
mod target;

use indicatif::{ProgressBar, ProgressStyle};

pub(crate) use self::export::export;
use self::{account::Account, imap::server::ImapServer, local::LocalSource, prefix::Prefix, target::Target};
use crate::api::AdminApi;

/// Limits the output; the total is printed too.
const PROBLEMS_SHOWN_MAX: usize = 20;

/// A bar for a number of messages on standard error, if that is a terminal.
pub(crate) fn progress(total: u64, what: &str) -> anyhow::Result<ProgressBar> {
    let style = ProgressStyle::with_template("{msg} {bar:40} {pos}/{len} {per_sec} {eta} left")?;
    Ok(ProgressBar::new(total).with_style(style).with_message(what.to_owned()))
}

/// What an import reads.
pub(crate) enum Source<'a> {
    /// A Maildir, an archive or an mbox file.
    Local(LocalSource<'a>),
    /// An archive on standard input, and the mailbox for the top level of its Maildir.
    Input { mailbox: &'a str },
    /// An account on another server; `host` may have a port.
    Imap { host: &'a str, options: &'a ImapServer },
}

/// Adds to the account with this address what it lacks of the source.
pub(crate) async fn import(
    api: &AdminApi,
    address: &str,
    source: Source<'_>,
    prefix: Option<Prefix>,
) -> anyhow::Result<()> {
    let account = Account::new(api.clone(), address);
    let _lock = state::lock(address)?;
    let mut target = Target::open(account, prefix).await?;
    let done = match &source {
        Source::Local(source) => local::import(source, &mut target).await,
        Source::Input { mailbox } => archive::import(Box::new(std::io::stdin()), mailbox, &mut target).await,
        Source::Imap { host, options } => imap::import(address, host, options, &mut target).await,
    };
    if done.is_err() && target.summary.is_empty() {
        return done;
    }
    target.show_prefix().await?;
    // Also when the import ends early, the user sees what was done.
    let printed = target.summary.print();
    done?;
    if let Source::Local(source) = source {
        books::import(&target, source.path).await?;
    }
    printed
}
