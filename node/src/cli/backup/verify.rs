//! `securanet backup verify`: authenticates all objects, and replays the logs on request.

use std::{
    env,
    fs::Permissions,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process,
    sync::Arc,
};

use anyhow::{Context, bail, ensure};
use clap::Args;
use indicatif::ProgressBar;
use securanet_backup::{
    destination::Destination,
    read::{Chain, Cluster, Repository},
    verify::Verified,
};
use securanet_kv::{
    KeyValue,
    rocks::{Profile, RocksStore},
};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

use super::{
    list::chosen,
    repository::{Selection, progress},
};
use crate::{config::backup::Backup, terminal::say};

/// Lost blobs that are named for each chain.
const LOST_SHOWN_MAX: usize = 20;
/// Exit status of a process that SIGINT ended: 128 + 2.
const INTERRUPTED: i32 = 130;

/// Arguments of `backup verify`.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Which backups to verify; all by default.
    #[command(flatten)]
    selection: Selection,
    /// Also apply the log between the snapshots, and compare the digests.
    #[arg(long)]
    replay: bool,
    /// The directory for the temporary database of `--replay`; it must hold the largest shard. Default: `$TMPDIR` or /tmp.
    #[arg(long, value_name = "DIR", requires = "replay")]
    scratch: Option<PathBuf>,
}

/// A temporary database. It holds mail without encryption, so only this user can enter its folder.
struct Scratch {
    /// Closed before its folder is removed.
    store: Arc<dyn KeyValue>,
    _folder: TempDir,
}

impl Scratch {
    fn create(parent: &Path) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix("securanet-verify-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)
            .with_context(|| format!("no temporary folder in {}; name another with --scratch", parent.display()))?;
        let store = Arc::new(RocksStore::open(folder.path().join("state"), Profile::state())?);
        Ok(Self { store, _folder: folder })
    }
}

/// Verifies the chosen chains; fails unless all are readable and whole.
pub(super) fn verify(node_file: &Path, arguments: Verify) -> anyhow::Result<()> {
    let settings = Backup::load(node_file)?;
    let destination = settings.destination()?;
    let bar = progress("verifying")?;
    let advanced = bar.clone();
    let repository = Repository::new(destination.clone(), settings.key()?)
        .written_before(arguments.selection.written_before)
        .with_progress(Arc::new(move |bytes| advanced.inc(bytes)));
    let clusters = chosen(&repository, &arguments.selection)?;
    let chains = || clusters.iter().flat_map(|cluster| &cluster.chains);
    // A replay reads rows and logs again, but no blobs; their share is not known before.
    bar.set_length(chains().map(|chain| chain.stored_bytes()).sum());
    bar.set_position(0);
    let mut scratch = None;
    if arguments.replay {
        cancel_on_signal(destination.clone())?;
        scratch = Some(Scratch::create(&arguments.scratch.unwrap_or_else(env::temp_dir))?);
    }
    let failed = verify_all(&clusters, scratch.as_ref(), &bar);
    bar.finish_and_clear();
    match failed? {
        0 => {}
        1 => bail!("1 chain is damaged or unreadable"),
        failed => bail!("{failed} chains are damaged or unreadable"),
    }
    let is_restorable = chains().flat_map(|chain| chain.periods()).any(|period| period.times().is_some());
    ensure!(is_restorable, "{} has no backup to verify", destination.location());
    println!("No damage found.");
    Ok(())
}

/// Prints the result of each chain, and returns how many failed.
fn verify_all(clusters: &[Cluster], scratch: Option<&Scratch>, bar: &ProgressBar) -> anyhow::Result<usize> {
    let mut failed = 0;
    for cluster in clusters {
        for chain in &cluster.unreadable {
            failed += usize::from(chain.error.is_some());
            bar.suspend(|| match &chain.error {
                Some(error) => say!("{}: unreadable: {error}", chain.name),
                None => say!("{}: no objects yet", chain.name),
            });
        }
        for chain in &cluster.chains {
            let end = bar.position() + chain.stored_bytes();
            let verified = securanet_backup::verify::verify(chain, scratch.map(|scratch| &scratch.store))?;
            bar.set_position(end);
            failed += usize::from(!verified.faults.is_empty() || !verified.lost_blobs.is_empty());
            bar.suspend(|| print_result(chain, &verified, scratch.is_some()));
        }
    }
    Ok(failed)
}

fn print_result(chain: &Chain, verified: &Verified, is_replayed: bool) {
    let Verified { objects, compared, faults, lost_blobs } = verified;
    let replayed = match *compared {
        _ if !is_replayed => String::new(),
        0 if faults.is_empty() => ", no later snapshot to compare with the replayed log".to_owned(),
        compared => format!(", {compared} snapshots equal the replayed log"),
    };
    say!("{}: {objects} objects, {} damaged or missing{replayed}", chain.name(), faults.len());
    for (object, what) in faults {
        say!("  {object}: {what}");
    }
    if !lost_blobs.is_empty() {
        say!("  the store had lost {} blobs before the backup; run `securanet scrub`", lost_blobs.len());
    }
    for blob in lost_blobs.iter().take(LOST_SHOWN_MAX) {
        say!("  blob {blob}: lost");
    }
}

/// Makes a signal end the verification with an error, so that the temporary database is removed.
fn cancel_on_signal(destination: Arc<dyn Destination>) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // Not joined: it ends with the command. A second signal ends a process that waits for a hanging share.
    tokio::spawn(async move {
        for _ in 0..2 {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            destination.cancel();
        }
        process::exit(INTERRUPTED);
    });
    Ok(())
}
