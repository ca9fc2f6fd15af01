//! Monitors the free disk space of the data directory: below the reserve, the store accepts no mail.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use securanet_gateway::{listener::connection::Shutdown, model::StoreError};

/// Interval between measurements. No disk writes the default reserve of 1 GiB within it.
const INTERVAL: Duration = Duration::from_secs(1);

/// Monitors the free space.
pub(crate) struct DiskWatch {
    folder: PathBuf,
    reserve_bytes: u64,
    free_bytes: AtomicU64,
    size_bytes: AtomicU64,
}

impl DiskWatch {
    /// Starts with a first measurement.
    pub(crate) fn new(folder: &Path, reserve_bytes: u64) -> std::io::Result<Arc<Self>> {
        let watch = Self {
            folder: folder.to_owned(),
            reserve_bytes,
            free_bytes: AtomicU64::new(0),
            size_bytes: AtomicU64::new(0),
        };
        watch.read()?;
        Ok(Arc::new(watch))
    }

    fn read(&self) -> std::io::Result<()> {
        let stat = rustix::fs::statvfs(&self.folder)?;
        self.free_bytes.store(stat.f_bavail.saturating_mul(stat.f_frsize), Ordering::Relaxed);
        let usable = usable_blocks(stat.f_blocks, stat.f_bfree, stat.f_bavail);
        self.size_bytes.store(usable.saturating_mul(stat.f_frsize), Ordering::Relaxed);
        Ok(())
    }

    /// The size of the disk at the last measurement, without the space that is reserved for other users.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Ordering::Relaxed)
    }

    /// Free bytes at the last measurement.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// The configured reserve.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }

    /// Whether mail may be accepted.
    pub(crate) fn accepting(&self) -> Result<(), StoreError> {
        if self.free_bytes() >= self.reserve_bytes {
            Ok(())
        } else {
            Err(StoreError::DiskFull { reserve_bytes: self.reserve_bytes })
        }
    }

    /// Measures the free space until the node drains, and logs when it crosses the reserve.
    pub(crate) async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let mut accepting = true;
        let draining = shutdown.draining();
        tokio::pin!(draining);
        loop {
            tokio::select! {
                () = &mut draining => return,
                () = tokio::time::sleep(INTERVAL) => {}
            }
            if let Err(error) = self.read() {
                tracing::error!(%error, folder = %self.folder.display(), "free disk space cannot be read; check the disk");
            }
            metrics::gauge!("securanet_disk_free_bytes").set(self.free_bytes() as f64);
            let now = self.accepting().is_ok();
            if now != accepting {
                accepting = now;
                self.log(now);
            }
        }
    }

    fn log(&self, accepting: bool) {
        let free = self.free_bytes();
        let reserve = self.reserve_bytes;
        if accepting {
            tracing::info!(free, reserve, "free disk space above reserve: accepting mail again");
        } else {
            tracing::error!(free, reserve, "free disk space below reserve: accepting no mail; free some space");
        }
    }
}

/// Used and available blocks. As in `df`, those that are reserved for root count neither as used nor as free.
const fn usable_blocks(all: u64, free: u64, available: u64) -> u64 {
    all.saturating_sub(free).saturating_add(available)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_blocks_do_not_make_a_disk_full() {
        // 68 are used and 23 available: `df` shows 75 %, not 91 %.
        assert_eq!(usable_blocks(252, 184, 23), 91);
        assert_eq!(usable_blocks(100, 40, 40), 100);
    }
}
