//! `securanet backup prune`: deletes the chains that have expired.

use std::{path::Path, time::Duration};

use anyhow::{bail, ensure};
use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use securanet_backup::{
    BackupError,
    destination::Protection,
    prune::{Decision, Stays, decide, delete},
    read::Repository,
};
use securanet_gateway::{clock, model::UnixMillis};

use super::{
    list::closed,
    repository::{open, progress},
};
use crate::{
    config::backup::{Backup, parse_period},
    moment,
    terminal::{confirm, say},
};

const DAY_MILLIS: u64 = 86_400_000;

/// Arguments of `backup prune`.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// How far back times must stay restorable, such as 30d. Default: `keep` of `[backup]`.
    #[arg(long, value_name = "TIME", value_parser = parse_period)]
    keep: Option<Duration>,
    /// Only show what would be deleted.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
}

/// Shows what happens to each chain, and deletes the expired ones.
pub(super) fn prune(node_file: &Path, arguments: Prune) -> anyhow::Result<()> {
    let settings = Backup::load(node_file)?;
    let repository = open(&settings, &ProgressBar::hidden())?;
    let clusters = repository.clusters()?;
    let faults: Option<Vec<&BackupError>> = clusters.iter().map(closed).collect();
    if let Some(error) = faults.unwrap_or_default().first() {
        bail!("{error}; nothing was deleted");
    }
    let mut decisions = decide(&repository, arguments.keep.unwrap_or(settings.keep()), clock::now())?;
    for decision in &decisions {
        say!("{} ({}): {}", decision.name, HumanBytes(decision.size_bytes), verdict(decision));
    }
    decisions.retain(|decision| decision.stays.is_none());
    if decisions.is_empty() {
        println!("No chain has expired.");
        return Ok(());
    }
    let size = HumanBytes(decisions.iter().map(|decision| decision.size_bytes).sum());
    let expired = format!("{} {} ({size})", decisions.len(), if decisions.len() == 1 { "chain" } else { "chains" });
    if arguments.dry_run {
        println!("{expired} would be deleted.");
        return Ok(());
    }
    ensure!(arguments.yes || confirm(&format!("delete {expired} for good?"))?, "not confirmed; nothing was deleted");
    delete_all(&repository, &decisions, &settings.destination()?.protection()?)
}

fn verdict(decision: &Decision) -> String {
    let written = decision.stored.map_or_else(|| "never".to_owned(), moment::format);
    match decision.stays {
        None => format!("expired, last written {written}"),
        Some(Stays::Recent) => format!("stays: within the retention, last written {written}"),
        Some(Stays::LastOf(group)) => format!("stays: no newer chain has group {group}"),
        Some(Stays::Unreadable) => "stays: it is unreadable, and no newer readable chain replaces it".to_owned(),
    }
}

/// Continues after a refusal. It is a failure unless the bucket's lock explains it.
fn delete_all(repository: &Repository, expired: &[Decision], protection: &Protection) -> anyhow::Result<()> {
    let bar = progress("deleting")?;
    bar.set_length(expired.iter().map(|decision| decision.size_bytes).sum());
    let mut refused = 0;
    for decision in expired {
        let lock_end = lock_end(protection, decision.stored).filter(|end| *end > clock::now());
        let result = match (delete(repository, &decision.name, &|bytes| bar.inc(bytes)), lock_end) {
            (Ok(()), _) => "deleted".to_owned(),
            (Err(BackupError::Protected { .. }), Some(end)) => format!("stays: locked until {}", moment::format(end)),
            (Err(error @ BackupError::Protected { .. }), None) => {
                refused += 1;
                format!("not deleted: {error}")
            }
            (Err(error), _) => {
                bar.finish_and_clear();
                return Err(error.into());
            }
        };
        bar.suspend(|| say!("{}: {result}", decision.name));
    }
    bar.finish_and_clear();
    ensure!(refused == 0, "the destination refused to delete {refused} of the chains; check permissions and locks");
    Ok(())
}

/// When the default retention ends for an object that was stored at this time.
fn lock_end(protection: &Protection, stored: Option<UnixMillis>) -> Option<UnixMillis> {
    match protection {
        Protection::Governance { days } | Protection::Compliance { days } => {
            Some(stored?.plus_millis(u64::from(*days) * DAY_MILLIS))
        }
        Protection::Directory | Protection::Unlocked | Protection::Unknown(_) => None,
    }
}
