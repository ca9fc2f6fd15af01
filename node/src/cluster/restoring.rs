//! The marker of a data directory into which a backup is being restored.
//!
//! It exists from before the first write until after `node.json`, and no node starts or joins meanwhile. The restoring
//! process locks it, so a second one can tell a running restore from an interrupted one.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail, ensure};
use securanet_kv::rocks::make_directory;

use super::membership::{self, DataDirectory};

const MARKER: &str = "restore.incomplete";
/// The same for shards that are added to a store.
const SHARDS_MARKER: &str = "restore-shards.incomplete";
/// Every ext4 file system has it.
const LOST_AND_FOUND: &str = "lost+found";

/// A data directory that this process restores.
#[derive(Debug)]
pub(crate) struct Restoring {
    data: PathBuf,
    _lock: File,
}

/// Refuses a data directory whose restore is not complete.
pub(super) fn check_not_restoring(data: &Path) -> anyhow::Result<()> {
    ensure!(
        !data.join(MARKER).exists(),
        "{}: a restore is running or was interrupted: run `securanet backup restore-cluster` again, or empty the directory",
        data.display()
    );
    Ok(())
}

/// Refuses to start a node whose shards are restored in part.
pub(super) fn check_shards_complete(data: &Path) -> anyhow::Result<()> {
    ensure!(
        !data.join(SHARDS_MARKER).exists(),
        "{}: a restore of shards is running or was interrupted: run `securanet backup restore-shards` again",
        data.display()
    );
    Ok(())
}

/// Durably sets or removes the marker of a restore of shards. The caller has the databases open, which excludes others.
pub(crate) fn mark_shards(data: &Path, is_restoring: bool) -> anyhow::Result<()> {
    let marker = data.join(SHARDS_MARKER);
    let changed = match (is_restoring, marker.exists()) {
        (true, false) => fs::write(&marker, ""),
        (false, true) => fs::remove_file(&marker),
        _ => Ok(()),
    };
    changed.and_then(|()| File::open(data)?.sync_all()).with_context(|| marker.display().to_string())
}

/// Refuses a folder that has a file, also in a subfolder. A missing one is empty.
pub(crate) fn check_empty(folder: &Path) -> anyhow::Result<()> {
    match first_file(folder).with_context(|| folder.display().to_string())? {
        None => Ok(()),
        Some(file) => bail!(
            "{} is not empty (it has {}); nothing was changed. Stop the node and move its files away",
            folder.display(),
            file.strip_prefix(folder).unwrap_or(&file).display()
        ),
    }
}

impl Restoring {
    /// Refuses a directory that is neither empty nor that of an unfinished restore.
    pub(crate) fn check(data: &Path) -> anyhow::Result<()> {
        if data.join(MARKER).exists() { Ok(()) } else { check_empty(data) }
    }

    /// Marks the directory. Of an interrupted restore it keeps only the blobs, which are valid for any time.
    pub(crate) fn begin(data: &Path) -> anyhow::Result<Self> {
        Self::check(data)?;
        let place = || data.display().to_string();
        make_directory(data).with_context(place)?;
        let lock = File::options().write(true).create(true).truncate(false).open(data.join(MARKER));
        let lock = lock.with_context(place)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => bail!("{}: another process is restoring into it", place()),
            Err(TryLockError::Error(error)) => return Err(error).with_context(place),
        }
        File::open(data).and_then(|folder| folder.sync_all()).with_context(place)?;
        for part in [membership::FILE, "log.synced", "log", "state"] {
            let part = data.join(part);
            clear(&part).with_context(|| part.display().to_string())?;
        }
        Ok(Self { data: data.to_owned(), _lock: lock })
    }

    /// Makes the directory usable. Everything else must be durable.
    pub(crate) fn finish(self, made: &DataDirectory) -> anyhow::Result<()> {
        made.write(&self.data)?;
        let removed = fs::remove_file(self.data.join(MARKER)).and_then(|()| File::open(&self.data)?.sync_all());
        removed.with_context(|| self.data.display().to_string())
    }
}

/// The entries of a folder, except `lost+found`.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths: Vec<PathBuf> = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
    };
    paths.retain(|path| !path.ends_with(LOST_AND_FOUND));
    paths.sort();
    Ok(paths)
}

fn first_file(folder: &Path) -> io::Result<Option<PathBuf>> {
    for path in entries(folder)? {
        let found = if path.is_dir() { first_file(&path)? } else { Some(path) };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Deletes a file, or the files of a folder. The folder stays: it may be a mount point or a link to another disk.
fn clear(path: &Path) -> io::Result<()> {
    if path.is_file() { fs::remove_file(path) } else { entries(path)?.iter().try_for_each(|entry| clear(entry)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_directory_is_restored() {
        let folder = tempfile::tempdir().expect("folder");
        let data = folder.path();
        for name in [LOST_AND_FOUND, "cluster"] {
            fs::create_dir(data.join(name)).expect("folder");
        }
        fs::write(data.join(LOST_AND_FOUND).join("#12"), "").expect("file");
        Restoring::check(data).expect("it is empty");
        fs::write(data.join("cluster/key.pem"), "").expect("file");
        let refused = Restoring::begin(data).expect_err("it has a file").to_string();
        assert!(refused.contains("it has cluster/key.pem") && !data.join(MARKER).exists(), "{refused}");
    }

    #[test]
    fn unfinished_restore_is_refused_and_begins_again_with_its_blobs() {
        let folder = tempfile::tempdir().expect("folder");
        let data = folder.path();
        let first = Restoring::begin(data).expect("it is empty");
        for part in ["state", "blob"] {
            fs::create_dir(data.join(part)).expect("folder");
            fs::write(data.join(part).join("CURRENT"), "").expect("file");
        }
        assert!(Restoring::begin(data).expect_err("it is locked").to_string().contains("another process"));
        assert!(data.join("state/CURRENT").exists());
        drop(first);
        assert!(DataDirectory::read(data).expect_err("it is marked").to_string().contains("restore-cluster"));

        let second = Restoring::begin(data).expect("it was interrupted");
        assert!(data.join("blob/CURRENT").exists() && !data.join("state/CURRENT").exists());
        let made = DataDirectory::new(2, None);
        second.finish(&made).expect("finished");
        assert_eq!(DataDirectory::read(data).expect("it is complete"), Some(made));
    }
}
