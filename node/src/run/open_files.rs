//! Raises the limit of open files, and reserves a part of it for the store.
//!
//! Each connection uses a file descriptor. A process without free descriptors cannot accept connections, which is harmless,
//! but neither can it open files of its store, which is not.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files other than client connections: 256 for each of the store's three databases, connections to other mail servers (500,
/// and as many that are being opened), to other nodes and to the admin API.
const OTHER_FILES: u64 = 2500;

/// Raises the limit to the hard limit of this process, and returns the maximum number of client connections.
pub(crate) fn connections_max() -> usize {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "limit of open files not raised");
    }
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let connections = for_clients(files);
    tracing::info!(files, connections, "limits of open files and client connections");
    usize::try_from(connections).unwrap_or(usize::MAX)
}

/// With a very low limit, clients get half of it.
fn for_clients(files: u64) -> u64 {
    files.saturating_sub(OTHER_FILES).max(files / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_files_to_the_store() {
        for (files, expected) in [(1024, 512), (4096, 2048), (65_536, 63_036), (u64::MAX, u64::MAX - OTHER_FILES)] {
            assert_eq!(for_clients(files), expected);
        }
    }
}
