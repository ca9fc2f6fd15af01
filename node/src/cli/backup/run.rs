//! `securanet backup run` and `securanet backup resume`.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::bail;
use clap::Args;
use hyper::Method;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use securanet_admin::{BackupRun, BackupStatus, BackupWriter};
use securanet_backup::writer::NOT_READ_BACK;
use securanet_gateway::mail::visible::visible;

use crate::{
    api::AdminApi,
    terminal::{say, time},
};

const POLL: Duration = Duration::from_millis(250);
/// A writer retries within ten seconds. Until then, its error may be that of an election, or one from before the request.
const FAULT_PATIENCE: Duration = Duration::from_secs(15);

/// Arguments of `backup run`.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// Begin a new chain, with a full copy, and wait until it is complete. Possible once a day.
    #[arg(long)]
    full: bool,
}

/// How far a requested backup is.
#[derive(PartialEq, Eq, Debug)]
enum Stage {
    Done,
    Working,
    Failing(String),
}

/// `securanet backup run`
pub(super) async fn run(node_file: &Path, arguments: Run) -> anyhow::Result<()> {
    let api = AdminApi::of_node(node_file)?;
    let path = format!("/v1/backup/run?full={}", arguments.full);
    let runs: Vec<BackupRun> = serde_json::from_value(api.json(Method::POST, &path, None).await?)?;
    let bar = ProgressBar::new_spinner().with_style(ProgressStyle::with_template("{spinner} {msg} {elapsed}")?);
    let status = wait(&api, &runs, arguments.full, &bar).await;
    bar.finish_and_clear();
    let status = status?;
    for writer in status.writers.iter().filter(|writer| writer.restorable_until_unix_millis.is_some()) {
        say!("backup of {}: restorable until {}", writer.store, time(writer.restorable_until_unix_millis));
    }
    for problem in &status.problems {
        eprintln!("warning: {}", visible(problem));
    }
    for store in &status.silent_stores {
        eprintln!("warning: store {} does not respond; it is not known whether it writes a backup", visible(store));
    }
    let unwritten = status.shards.iter().filter(|shard| shard.stores.is_empty());
    let unwritten: Vec<String> = unwritten.map(|shard| shard.shard.to_string()).collect();
    if !unwritten.is_empty() {
        bail!("the backup is incomplete: no store has written shard {}", unwritten.join(", "));
    }
    Ok(())
}

/// Returns the status in which all runs are done. Fails when a writer has had a fault, and stored nothing, for too long.
async fn wait(api: &AdminApi, runs: &[BackupRun], full: bool, bar: &ProgressBar) -> anyhow::Result<BackupStatus> {
    // For each run: when it last had no fault or had advanced, and what it had stored then.
    let mut advanced = vec![(Instant::now(), None); runs.len()];
    loop {
        let status: BackupStatus = serde_json::from_value(api.get("/v1/backup").await?)?;
        let mut is_done = true;
        for (run, last) in runs.iter().zip(&mut advanced) {
            let stage = stage(run, full, &status);
            is_done &= stage == Stage::Done;
            let writer = status.writers.iter().find(|writer| writer.store == run.store);
            let stored = writer.map(|writer| progress(run, writer));
            match stage {
                Stage::Failing(why) if last.1 == stored => {
                    if last.0.elapsed() > FAULT_PATIENCE {
                        bail!("{}", visible(&format!("backup of {} fails: {why}", run.store)));
                    }
                }
                _ => *last = (Instant::now(), stored),
            }
        }
        if is_done {
            return Ok(status);
        }
        let bytes: u64 = status.writers.iter().map(|writer| writer.stored_bytes).sum();
        let waiting: u64 = status.writers.iter().map(|writer| u64::from(writer.groups_waiting)).sum();
        bar.set_message(format!("backing up: {} stored, {waiting} snapshots to go", HumanBytes(bytes)));
        bar.tick();
        tokio::time::sleep(POLL).await;
    }
}

/// What changes while a run advances. Later times do not count: the old chain stores them while the new one is stuck.
fn progress(run: &BackupRun, writer: &BackupWriter) -> (Option<u64>, u32) {
    (writer.restorable_until_unix_millis.min(Some(run.until_unix_millis)), writer.groups_waiting)
}

fn stage(run: &BackupRun, full: bool, status: &BackupStatus) -> Stage {
    let Some(writer) = status.writers.iter().find(|writer| writer.store == run.store) else {
        return Stage::Failing("it no longer writes a backup".to_owned());
    };
    let is_covered = writer.restorable_until_unix_millis >= Some(run.until_unix_millis);
    // After damage, only the new chain is known to be whole.
    let needs_chain = writer.damage.is_some() || (full && writer.is_full_pending);
    if is_covered && !needs_chain {
        Stage::Done
    } else if status.is_paused {
        Stage::Failing("backups are paused; end the pause with `securanet backup resume`".to_owned())
    } else {
        writer.error.clone().filter(|error| !error.starts_with(NOT_READ_BACK)).map_or(Stage::Working, Stage::Failing)
    }
}

/// `securanet backup resume`
pub(super) async fn resume(node_file: &Path) -> anyhow::Result<()> {
    let resumed = AdminApi::of_node(node_file)?.json(Method::POST, "/v1/backup/resume", None).await?;
    if resumed["was_paused"] == true {
        say!("resumed: backups, synchronisation of sources, and the purge of expired deleted and quarantined mail");
        say!("outbound mail that is on hold stays so until `securanet queue release`");
    } else {
        say!("the cluster is not paused; nothing was changed");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_after_that_of_the_run_are_no_progress() {
        let run = BackupRun { store: "a".to_owned(), until_unix_millis: 5000 };
        let at = |until| {
            progress(&run, &BackupWriter { restorable_until_unix_millis: Some(until), ..BackupWriter::default() })
        };
        assert_ne!(at(4000), at(5000));
        assert_eq!(at(5000), at(6000));
    }

    #[test]
    fn run_is_done_when_its_time_is_restorable_from_a_whole_chain() {
        let run = BackupRun { store: "a".to_owned(), until_unix_millis: 5000 };
        let at = |until| BackupWriter {
            store: "a".to_owned(),
            restorable_until_unix_millis: until,
            ..BackupWriter::default()
        };
        let pending = || BackupWriter { is_full_pending: true, ..at(Some(5000)) };
        let failing = |until| BackupWriter { error: Some("no route".to_owned()), ..at(until) };
        for (writer, full, expected) in [
            (at(None), false, Stage::Working),
            (at(Some(4999)), false, Stage::Working),
            (at(Some(5000)), true, Stage::Done),
            (pending(), false, Stage::Done),
            (pending(), true, Stage::Working),
            (BackupWriter { damage: Some("packs/1".to_owned()), ..pending() }, false, Stage::Working),
            (failing(Some(4999)), false, Stage::Failing("no route".to_owned())),
            (failing(Some(5000)), false, Stage::Done),
            (BackupWriter { error: Some(format!("{NOT_READ_BACK}: denied")), ..pending() }, true, Stage::Working),
        ] {
            let status = BackupStatus { writers: vec![writer], ..BackupStatus::default() };
            assert_eq!(stage(&run, full, &status), expected, "{status:?}");
        }
        let paused = BackupStatus { writers: vec![at(None)], is_paused: true, ..BackupStatus::default() };
        for status in [paused, BackupStatus::default()] {
            assert!(matches!(stage(&run, false, &status), Stage::Failing(_)), "{status:?}");
        }
    }
}
