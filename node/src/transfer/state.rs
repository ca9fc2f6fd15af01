//! Files of imports in the user's state directory.

use std::{
    fs::{self, File, TryLockError},
    path::PathBuf,
};

use anyhow::Context;

/// The path of a file, named by a hash of what it is for. Its directory is created.
pub(super) fn file(kind: &str, of: &str) -> anyhow::Result<PathBuf> {
    let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
    let state = std::env::var_os("XDG_STATE_HOME").map_or(home.join(".local/state"), PathBuf::from);
    let directory = state.join("securanet");
    fs::create_dir_all(&directory).with_context(|| {
        format!("cannot create {}: set XDG_STATE_HOME to a directory that this user can write", directory.display())
    })?;
    Ok(directory.join(format!("{kind}-{}", &blake3::hash(of.as_bytes()).to_hex()[..16])))
}

/// Prevents a second import into the same account by this user until the file is dropped: each would see the other's messages
/// too late. Waits until a running one ends.
pub(super) fn lock(address: &str) -> anyhow::Result<File> {
    let path = file("lock", address)?;
    let file = File::create(&path).with_context(|| path.display().to_string())?;
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        eprintln!("waiting until another import into {address} ends");
        // Some network file systems have no locks; the keys of messages prevent duplicates there.
        file.lock().ok();
    }
    Ok(file)
}
