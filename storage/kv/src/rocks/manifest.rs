//! Undoes a switch to a new manifest that a power failure has interrupted.
//!
//! When RocksDB opens a store, it writes a new manifest, replaces the file `CURRENT` with one that names it, and only then
//! syncs the directory. POSIX allows the replacement to survive without the manifest's name, and RocksDB then refuses the
//! store. Nothing is lost: the previous manifest and its files are deleted after that sync.
//!
//! A wrong manifest would make RocksDB delete tables. So nothing is changed if several manifests exist, or if a file with a
//! higher number shows that the missing one was in use: each completed opening writes such an `OPTIONS` file.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

const CURRENT: &str = "CURRENT";
const MANIFEST: &str = "MANIFEST-";
/// The number of a new store's manifest.
const FIRST: u64 = 1;

/// Lets `CURRENT` name the previous manifest, or removes it from a new store. Returns whether it has done so.
pub(super) fn undo_interrupted_switch(directory: &Path) -> io::Result<bool> {
    let current = directory.join(CURRENT);
    let Some(named) = fs::read_to_string(&current).ok().and_then(|name| number(name.trim_end())) else {
        return Ok(false);
    };
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    if names.iter().any(|name| number(name) > Some(named)) {
        return Ok(false);
    }
    names.retain(|name| name.starts_with(MANIFEST));
    match names.as_slice() {
        [] if named == FIRST => fs::remove_file(current)?,
        [previous] if number(previous).is_some_and(|number| number < named) => replace(&current, previous)?,
        _ => return Ok(false),
    }
    File::open(directory)?.sync_all()?;
    Ok(true)
}

/// The number in a name such as `MANIFEST-000005`, `OPTIONS-000007` or `000004.log`. All files share one sequence.
fn number(name: &str) -> Option<u64> {
    let rest = name.strip_prefix(MANIFEST).or_else(|| name.strip_prefix("OPTIONS-")).unwrap_or(name);
    rest.split('.').next()?.parse().ok()
}

fn replace(current: &Path, manifest: &str) -> io::Result<()> {
    let new = current.with_extension("new");
    let mut file = File::create(&new)?;
    writeln!(file, "{manifest}")?;
    file.sync_all()?;
    fs::rename(new, current)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use tempfile::TempDir;

    use super::*;
    use crate::{
        port::{Durability, KeyValue, Read, WriteBatch},
        rocks::{Profile, RocksStore},
    };

    /// A closed store with one row in a table and one in its log.
    fn filled() -> TempDir {
        let directory = TempDir::new().unwrap();
        let store = RocksStore::open(directory.path(), Profile::log()).unwrap();
        for key in ["flushed", "logged"] {
            store.flush().unwrap();
            let mut batch = WriteBatch::new();
            batch.put(key, "value");
            store.write(batch, Durability::Synced).unwrap();
        }
        directory
    }

    fn manifest(directory: &TempDir) -> PathBuf {
        directory.path().join(fs::read_to_string(directory.path().join(CURRENT)).unwrap().trim_end())
    }

    fn name_manifest(directory: &TempDir, number: u64) {
        fs::write(directory.path().join(CURRENT), format!("{MANIFEST}{number:06}\n")).unwrap();
    }

    #[track_caller]
    fn check_refused(directory: &TempDir) {
        let named = manifest(directory);
        let error = RocksStore::open(directory.path(), Profile::log()).err().unwrap();
        assert!(error.to_string().contains(MANIFEST), "{error}");
        assert_eq!(manifest(directory), named);
    }

    #[test]
    fn interrupted_creation_begins_again() {
        let directory = TempDir::new().unwrap();
        name_manifest(&directory, FIRST);
        let store = RocksStore::open(directory.path(), Profile::log()).unwrap();
        assert_eq!(store.get(b"flushed"), Ok(None));
    }

    #[test]
    fn interrupted_opening_keeps_all_rows() {
        let directory = filled();
        name_manifest(&directory, 99);
        let store = RocksStore::open(directory.path(), Profile::log()).unwrap();
        for key in ["flushed", "logged"] {
            assert_eq!(store.get(key.as_bytes()), Ok(Some(b"value".to_vec())));
        }
    }

    #[test]
    fn manifest_that_was_in_use_is_not_replaced() {
        let directory = filled();
        let (old, content) = (manifest(&directory), fs::read(manifest(&directory)).unwrap());
        drop(RocksStore::open(directory.path(), Profile::log()).unwrap());
        fs::remove_file(manifest(&directory)).unwrap();
        check_refused(&directory);
        fs::write(old, content).unwrap();
        check_refused(&directory);
    }

    #[test]
    fn store_without_exactly_one_previous_manifest_is_refused() {
        let directory = filled();
        let (previous, torn) = (manifest(&directory), directory.path().join("MANIFEST-000098"));
        name_manifest(&directory, 99);
        fs::write(&torn, "").unwrap();
        check_refused(&directory);
        [previous, torn].into_iter().try_for_each(fs::remove_file).unwrap();
        check_refused(&directory);
        name_manifest(&directory, FIRST);
        check_refused(&directory);
    }
}
