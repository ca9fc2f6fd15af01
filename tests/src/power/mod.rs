//! A disk that loses power: a file system in memory, mounted with FUSE, that drops data that was not synced.
//!
//! SIGKILL does not test syncs, because the kernel keeps the data that a process wrote. Here each file and each name
//! has two states: the one that processes see, and the one after a power cut. What is durable:
//!
//! - a file's content: up to the last fsync or fdatasync of that file that has ended (data written while it ran is not
//!   included);
//! - names (create, link, rename, unlink): according to [`NameRule`];
//! - modes, owners and times are not tracked: they stay as last set.
//!
//! A power cut drops everything else. With [`Loss`] some of it stays, in random order and torn between sectors, because
//! a kernel may write data back at any time. From then on each call fails with EIO, and the test kills the process;
//! [`Disk::restore`] then shows the remaining data.
//!
//! Files are held in memory: at most 1 GiB (then ENOSPC), each byte at most twice, and 64 MiB of unsynced writes per
//! file (then they become durable, as under memory pressure).

mod contents;
mod fuse;
mod names;
mod tree;

use std::{
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use fuser::{BackgroundSession, Config, MountOption};
use tempfile::TempDir;

use crate::random::Random;

type Shared<T> = Arc<Mutex<T>>;

const CAPACITY_BYTES: u64 = 1 << 30;
const DIRTY_BYTES_MAX: u64 = 64 << 20;
/// Duration of a sync, as on a fast SSD: long enough that more data is written meanwhile and that a power cut may
/// interrupt it.
const SYNC_TAKES: Duration = Duration::from_millis(1);
/// Number of concurrent requests; a sync occupies one of them.
const THREADS: usize = 8;
/// Time for the kernel to close the files of a killed process.
const UNMOUNT_PATIENCE: Duration = Duration::from_secs(20);

/// The rule that makes a name durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NameRule {
    /// A name is durable only after a sync of its directory, as in POSIX. Any of the other changes may stay.
    Strict,
    /// Names change in order, as in ext4's journal: a sync of a file or directory includes the last change of names
    /// that concerns it and all earlier ones. Of the later changes, the first ones may stay.
    Journal,
}

/// The share of unsynced data that a power cut leaves.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    /// Percentage of sectors and names that stay.
    pub kept_percent: usize,
    /// Writes are torn at multiples of this size.
    pub tear_bytes: usize,
}

impl Loss {
    /// Nothing stays.
    pub const ALL: Self = Self { kept_percent: 0, tear_bytes: 512 };

    /// Random settings.
    pub fn draw(random: &mut Random) -> Self {
        Self { kept_percent: [0, 10, 50, 90][random.below(4)], tear_bytes: [512, 4096][random.below(2)] }
    }

    fn keeps(self, random: &mut Random) -> bool {
        random.below(100) < self.kept_percent
    }
}

/// The result of a power cut for data that was not durable.
#[derive(Clone, Copy, Default, Debug)]
pub struct Lost {
    /// Unsynced bytes that were lost.
    pub bytes_dropped: u64,
    /// Unsynced bytes that stayed.
    pub bytes_kept: u64,
    /// Changes of names that were lost.
    pub names_dropped: u64,
    /// Changes of names that stayed although they were not durable.
    pub names_kept: u64,
}

/// A mounted disk.
pub struct Disk {
    tree: Shared<tree::Tree>,
    session: Option<BackgroundSession>,
    at: TempDir,
}

impl Disk {
    /// Mounts an empty disk.
    ///
    /// # Errors
    /// When mounting is not permitted.
    pub fn new(rule: NameRule) -> anyhow::Result<Self> {
        let at = tempfile::Builder::new().prefix("securanet-power-").tempdir()?;
        let mut disk = Self { tree: Arc::new(Mutex::new(tree::Tree::new(rule))), session: None, at };
        disk.mount()?;
        Ok(disk)
    }

    /// The reason why disks cannot be mounted on this machine; `None` if they can.
    pub fn why_not() -> Option<String> {
        let error = Self::new(NameRule::Strict).err()?;
        Some(format!("{error:#} (requires root and /dev/fuse)"))
    }

    fn mount(&mut self) -> anyhow::Result<()> {
        let mut config = Config::default();
        config.n_threads = Some(THREADS);
        config.clone_fd = true;
        config.mount_options = vec![MountOption::FSName("securanet-power".to_owned()), MountOption::DefaultPermissions];
        let face = fuse::FuseFilesystem::new(self.tree.clone(), SYNC_TAKES);
        self.session = Some(fuser::spawn_mount(face, self.path(), &config).context("FUSE cannot mount")?);
        Ok(())
    }

    fn unmount(&mut self) -> anyhow::Result<()> {
        let Some(session) = self.session.take() else { return Ok(()) };
        let start = Instant::now();
        while !Command::new("umount").arg("-c").arg(self.path()).output()?.status.success() {
            ensure!(start.elapsed() < UNMOUNT_PATIENCE, "{} is still in use", self.path().display());
            std::thread::sleep(Duration::from_millis(20));
        }
        match session.join() {
            // A thread that was receiving a request during the unmount gets this instead of ENODEV.
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => Ok(()),
            ended => Ok(ended?),
        }
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.at.path()
    }

    /// Cuts the power now.
    ///
    /// # Panics
    /// When a thread of the file system has panicked.
    pub fn cut(&self, loss: Loss, random: &mut Random) -> Lost {
        self.tree.lock().unwrap().cut(loss, random)
    }

    /// Cuts the power at this change (write, sync, create, ...), counted from now; [`Disk::lost`] tells when it
    /// happened.
    ///
    /// # Panics
    /// When a thread of the file system has panicked.
    pub fn cut_at_change(&self, change: u64, loss: Loss, random: Random) {
        self.tree.lock().unwrap().arm(change, loss, random);
    }

    /// The losses of the last cut, while the power is off.
    ///
    /// # Panics
    /// When a thread of the file system has panicked.
    pub fn lost(&self) -> Option<Lost> {
        self.tree.lock().unwrap().lost()
    }

    /// The number of changes so far, and of syncs among them.
    ///
    /// # Panics
    /// When a thread of the file system has panicked.
    pub fn counts(&self) -> (u64, u64) {
        self.tree.lock().unwrap().counts()
    }

    /// Switches the power on again; the processes that used the disk must have ended.
    ///
    /// # Errors
    /// When a file is still open.
    ///
    /// # Panics
    /// When a thread of the file system has panicked.
    pub fn restore(&mut self) -> anyhow::Result<()> {
        self.unmount()?;
        self.tree.lock().unwrap().power_on();
        self.mount()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = self.unmount() {
            eprintln!("{error:#}");
        }
    }
}

/// Runs a test's body in namespaces of its own, so that its mounts end with it. Where disks cannot be mounted, the test
/// is skipped.
pub fn where_possible(body: impl FnOnce()) {
    match Disk::why_not() {
        None => crate::test_network::run_in_namespace(body),
        Some(why) => crate::skip::report(&why),
    }
}
