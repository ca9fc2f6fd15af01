//! Files of imports in the user's state directory.

use std::{
    fs::{self, File, TryLockError},
    io::ErrorKind,
    os::{
        fd::OwnedFd,
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixListener},
    },
    path::PathBuf,
    time::Duration,
};

use anyhow::Context;

/// Between attempts to get a lock; short compared with an import.
const LOCK_PAUSE: Duration = Duration::from_millis(200);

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

/// Prevents a second import into the same account by this user until the result is dropped: each would see the other's
/// messages too late. Waits until a running one ends.
pub(super) fn lock(address: &str) -> anyhow::Result<OwnedFd> {
    let Ok(file) = file("lock", address).and_then(|path| Ok(File::create(path)?)) else {
        return lock_without_file(address);
    };
    if let Err(TryLockError::WouldBlock) = file.try_lock() {
        eprintln!("waiting until another import into {address} ends");
        // Some network file systems have no locks; the keys of messages prevent duplicates there.
        file.lock().ok();
    }
    Ok(file.into())
}

/// For a container with a read-only file system: the name of an abstract socket belongs to one process at a time.
fn lock_without_file(address: &str) -> anyhow::Result<OwnedFd> {
    let name = SocketAddr::from_abstract_name(format!("securanet-import-{}", blake3::hash(address.as_bytes())))?;
    let mut has_waited = false;
    loop {
        match UnixListener::bind_addr(&name) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            socket => return Ok(socket.context("cannot exclude other imports into this account")?.into()),
        }
        if !std::mem::replace(&mut has_waited, true) {
            eprintln!("waiting until another import into {address} ends");
        }
        std::thread::sleep(LOCK_PAUSE);
    }
}
