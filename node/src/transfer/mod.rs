//! `securanet import` and `securanet export`: transfer of whole accounts through the admin API, one message at a time.
//!
//! Both can be interrupted and repeated. An import compares the source with what the account holds and adds only what is
//! missing. An export skips messages that are in the Maildir already.

pub(crate) mod account;
mod books;
mod content;
pub(crate) mod export;
mod flags;
mod folder_names;
mod held;
mod imap;
mod local;
mod maildir;
mod mbox;
mod state;
mod summary;
mod target;

use indicatif::{ProgressBar, ProgressStyle};

pub(crate) use self::export::export;
use self::{account::Account, target::Target};
use crate::{api::AdminApi, cli::Import};

/// Limits the output; the total is printed too.
const PROBLEMS_SHOWN_MAX: usize = 20;

fn progress(total: u64, what: &str) -> anyhow::Result<ProgressBar> {
    let style = ProgressStyle::with_template("{msg} {bar:40} {pos}/{len} {per_sec} {eta} left")?;
    Ok(ProgressBar::new(total).with_style(style).with_message(what.to_owned()))
}

/// `securanet import`
pub(crate) async fn import(import: Import) -> anyhow::Result<()> {
    let api = AdminApi::of_node(&import.target.config)?;
    let account = Account::new(api.clone(), &import.address);
    let _lock = state::lock(&import.address)?;
    let mut target = Target::open(account).await?;
    let done = match (&import.source, &import.server.imap) {
        (Some(source), _) => local::import(&import, source, &mut target).await,
        (None, Some(server)) => imap::import(&import, server, &mut target).await,
        (None, None) => anyhow::bail!("name a Maildir or mbox file, or another server with --imap"),
    };
    if done.is_err() && target.summary.is_empty() {
        return done;
    }
    // Also when the import ends early, the user sees what was done.
    let printed = target.summary.print();
    done?;
    if let Some(source) = &import.source {
        books::import(&api, &import.address, source).await?;
    }
    printed
}
