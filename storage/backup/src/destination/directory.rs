//! A directory as the destination, usually on a file server.
//!
//! It never creates its root, and needs the marker in it: otherwise backups would fill the mount point of a missing share.

use std::{
    fs::{self, DirBuilder, DirEntry, File, Metadata, OpenOptions},
    io::{self, ErrorKind, Write},
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    time::UNIX_EPOCH,
};

use bytes::Bytes;
use securanet_model::UnixMillis;

use super::{Destination, MARKER, MARKER_TEXT, Object, Protection};
use crate::{BackupError, key::random};

/// The start of the names of files that are being written.
const TEMPORARY: &str = ".partial-";
/// Entries that file systems and their clients add, besides those that begin with a punctuation mark.
const FOREIGN: [&str; 4] = ["lost+found", "System Volume Information", "Thumbs.db", "desktop.ini"];

/// A directory that holds objects as files.
#[derive(Debug)]
pub struct Directory {
    root: PathBuf,
    is_cancelled: AtomicBool,
}

impl Directory {
    /// The directory at this path, which is not accessed yet.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self { root: path, is_cancelled: AtomicBool::new(false) }
    }

    fn check_running(&self) -> Result<(), BackupError> {
        if self.is_cancelled.load(Ordering::Relaxed) { Err(BackupError::Stopped) } else { Ok(()) }
    }

    /// The path of a name, if the directory is usable.
    fn path(&self, name: &str) -> Result<PathBuf, BackupError> {
        self.check_running()?;
        if name.starts_with('/') || name.split('/').any(|part| part == "..") {
            return Err(BackupError::damaged(&name.escape_debug().to_string(), "not the name of an object"));
        }
        let marker = self.root.join(MARKER);
        match if_present(fs::metadata(&marker)).map_err(|error| failed(&marker, &error))? {
            Some(_) => Ok(self.root.join(name)),
            None => Err(BackupError::Destination(format!(
                "{} has no {MARKER}: the directory is missing or not mounted, or needs `securanet backup init`",
                self.root.display()
            ))),
        }
    }

    /// The entries of a folder that can be ours, ascending.
    fn entries(&self, folder: &str, start: &str) -> Result<Vec<(String, Metadata)>, BackupError> {
        let path = self.path(folder)?;
        let mut found = Vec::new();
        for entry in entries_of(&path).map_err(|error| failed(&path, &error))? {
            self.check_running()?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name.starts_with(start) && !is_foreign(&name) {
                let metadata = if_present(fs::metadata(entry.path())).map_err(|error| failed(&entry.path(), &error))?;
                found.extend(metadata.map(|metadata| (name, metadata)));
            }
        }
        found.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(found)
    }

    fn store(&self, name: &str, content: &[u8]) -> Result<(), BackupError> {
        let path = self.root.join(name);
        let temporary = path.with_file_name(format!("{TEMPORARY}{:016x}", u64::from_le_bytes(random()?)));
        let folders: Vec<PathBuf> = name.match_indices('/').map(|(at, _)| self.root.join(&name[..at])).collect();
        let store = || {
            if !path.try_exists()? {
                folders.iter().try_for_each(|folder| create_folder(folder))?;
                let published = write(&temporary, content).and_then(|()| publish(&temporary, &path));
                let removed = if_present(fs::remove_file(&temporary));
                published.and(removed)?;
            }
            // Also folders and files that existed: their creator may not have got this far.
            folders.iter().rev().chain([&self.root]).try_for_each(|folder| sync_folder(folder))
        };
        store().map_err(|error| failed(&path, &error))
    }
}

impl Destination for Directory {
    fn location(&self) -> String {
        self.root.display().to_string()
    }

    fn prepare(&self) -> Result<(), BackupError> {
        self.check_running()?;
        let root = if_present(fs::metadata(&self.root)).map_err(|error| failed(&self.root, &error))?;
        if !root.is_some_and(|root| root.is_dir()) {
            let root = self.root.display();
            return Err(BackupError::Destination(format!("the directory {root} is missing: mount or create it")));
        }
        self.store(MARKER, MARKER_TEXT.as_bytes())
    }

    fn create(&self, name: &str, content: Bytes) -> Result<(), BackupError> {
        self.path(name)?;
        self.store(name, &content)
    }

    fn find(&self, name: &str) -> Result<Option<Object>, BackupError> {
        let path = self.path(name)?;
        let metadata = if_present(fs::metadata(&path)).map_err(|error| failed(&path, &error))?;
        metadata.filter(Metadata::is_file).map(|metadata| object(name.to_owned(), &metadata)).transpose()
    }

    fn list(&self, prefix: &str) -> Result<Vec<Object>, BackupError> {
        let (folder, start) = prefix.split_at(prefix.rfind('/').map_or(0, |at| at + 1));
        let files = self.entries(folder, start)?.into_iter().filter(|(_, metadata)| metadata.is_file());
        files.map(|(name, metadata)| object(format!("{folder}{name}"), &metadata)).collect()
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError> {
        let folders = self.entries(folder, "")?.into_iter().filter(|(_, metadata)| metadata.is_dir());
        Ok(folders.map(|(name, _)| name).collect())
    }

    fn read(&self, object: &Object, range: Range<u64>) -> Result<Bytes, BackupError> {
        let path = self.path(&object.name)?;
        let read = || -> io::Result<Bytes> {
            let file = File::open(&path)?;
            if file.metadata()?.len() < range.end {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let mut content =
                vec![0; usize::try_from(range.end.saturating_sub(range.start)).map_err(io::Error::other)?];
            file.read_exact_at(&mut content, range.start)?;
            Ok(content.into())
        };
        read().map_err(|error| match error.kind() {
            ErrorKind::NotFound => BackupError::damaged(&object.name, "missing"),
            ErrorKind::UnexpectedEof => BackupError::damaged(&object.name, "truncated"),
            _ => failed(&path, &error),
        })
    }

    fn delete(&self, name: &str) -> Result<(), BackupError> {
        let path = self.path(name)?;
        if_present(fs::remove_file(&path)).map(drop).map_err(|error| not_deleted(name, &path, &error))
    }

    fn delete_folder(&self, folder: &str) -> Result<(), BackupError> {
        let path = self.path(folder)?;
        remove_remains(&path).map_err(|error| not_deleted(folder, &path, &error))
    }

    fn protection(&self) -> Result<Protection, BackupError> {
        self.path("").map(|_| Protection::Directory)
    }

    fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

fn is_foreign(name: &str) -> bool {
    name.starts_with(['.', '@', '#', '$', '~']) || FOREIGN.iter().any(|foreign| foreign.eq_ignore_ascii_case(name))
}

fn object(name: String, metadata: &Metadata) -> Result<Object, BackupError> {
    let modified = metadata.modified().map_err(|error| failed(Path::new(&name), &error))?;
    let millis = modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let stored = UnixMillis::new(u64::try_from(millis).unwrap_or(u64::MAX));
    Ok(Object { name, size_bytes: metadata.len(), stored, version: None })
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some),
    }
}

fn entries_of(folder: &Path) -> io::Result<Vec<DirEntry>> {
    if_present(fs::read_dir(folder))?.into_iter().flatten().collect()
}

fn create_folder(folder: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Gives a file its name, unless that exists.
fn publish(temporary: &Path, path: &Path) -> io::Result<()> {
    // Some shares have no hard links. Only a retry uses a name again, so the check before the rename is enough there.
    if fs::hard_link(temporary, path).is_ok() || path.try_exists()? { Ok(()) } else { fs::rename(temporary, path) }
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    match File::open(folder)?.sync_all() {
        // Some network file systems lack this call, because their servers commit changes of folders themselves.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        other => other,
    }
}

/// Removes temporary files and the folders that are empty without them. All other files stay.
fn remove_remains(folder: &Path) -> io::Result<()> {
    for entry in entries_of(folder)? {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(TEMPORARY) {
            if_present(fs::remove_file(entry.path()))?;
        } else if !is_foreign(&name) && entry.file_type()?.is_dir() {
            remove_remains(&entry.path())?;
        }
    }
    match if_present(fs::remove_dir(folder)) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
        other => other.map(drop),
    }
}

fn failed(path: &Path, error: &io::Error) -> BackupError {
    BackupError::Destination(format!("{}: {error}", path.display()))
}

fn not_deleted(name: &str, path: &Path, error: &io::Error) -> BackupError {
    match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            BackupError::Protected { object: name.to_owned(), why: error.to_string() }
        }
        _ => failed(path, error),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn unmounted_directory_is_not_written() {
        let mount_point = tempfile::tempdir().unwrap();
        let error = Directory::new(mount_point.path().to_owned()).create("a/b", Bytes::new()).unwrap_err();
        assert!(error.to_string().contains("not mounted"), "{error}");
        let error = Directory::new(mount_point.path().join("backups")).prepare().unwrap_err();
        assert!(error.to_string().contains("is missing"), "{error}");
        assert_eq!(entries_of(mount_point.path()).unwrap().len(), 0);
    }

    #[test]
    fn files_are_private_and_remains_are_ignored_and_removed() {
        let root = tempfile::tempdir().unwrap();
        let directory = Directory::new(root.path().to_owned());
        directory.prepare().unwrap();
        directory.create("a/b/c", Bytes::from_static(b"c")).unwrap();
        for name in ["a", "a/b", "a/b/c"] {
            assert_eq!(fs::metadata(root.path().join(name)).unwrap().permissions().mode() & 0o077, 0, "{name}");
        }
        assert_eq!(entries_of(&root.path().join("a/b")).unwrap().len(), 1);
        for name in [".snapshot", "lost+found", "@eaDir", "#recycle"] {
            fs::create_dir(root.path().join(name)).unwrap();
        }
        fs::write(root.path().join(format!("a/b/{TEMPORARY}1")), "half").unwrap();
        assert_eq!(directory.folders("").unwrap(), ["a"]);
        assert_eq!(directory.list("a/b/").unwrap().len(), 1);
        directory.delete("a/b/c").unwrap();
        directory.delete_folder("a/").unwrap();
        assert!(!root.path().join("a").exists());
    }
}
