//! A wall clock for one server that a test can set, by libfaketime. Monotonic clocks are not changed.

use std::{
    fs,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

/// From Debian's package libfaketime; the dynamic linker replaces `$LIB`.
const LIBRARY: &str = "/usr/$LIB/faketime/libfaketimeMT.so.1";
/// The possible values of `/usr/$LIB`.
const LIBRARIES: [&str; 2] = ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu"];

/// A clock; the process reads it again for each request of the time.
pub struct WallClock {
    folder: TempDir,
}

impl WallClock {
    /// Whether libfaketime is installed.
    #[must_use]
    pub fn is_possible() -> bool {
        LIBRARIES.iter().any(|folder| Path::new(folder).join("faketime/libfaketimeMT.so.1").exists())
    }

    /// A clock that differs from the machine's by this many seconds.
    ///
    /// # Errors
    /// Of the disk, or when libfaketime is missing: the dynamic linker would only warn, and the clock would be right.
    pub fn new(offset_seconds: i64) -> anyhow::Result<Self> {
        anyhow::ensure!(Self::is_possible(), "libfaketime is not installed");
        let clock = Self { folder: tempfile::Builder::new().prefix("securanet-clock-").tempdir()? };
        clock.set(offset_seconds)?;
        Ok(clock)
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("offset")
    }

    /// Sets the clock.
    ///
    /// # Errors
    /// Of the disk.
    pub fn set(&self, offset_seconds: i64) -> anyhow::Result<()> {
        // Renaming is atomic: the server reads the old or the new value.
        let beside = self.folder.path().join("offset.new");
        fs::write(&beside, format!("{offset_seconds:+}\n"))?;
        Ok(fs::rename(beside, self.file())?)
    }

    /// The command prefix that runs a server with this clock.
    pub fn wrapper(&self) -> Vec<String> {
        let file = self.file().display().to_string();
        let words = [("LD_PRELOAD", LIBRARY), ("FAKETIME_TIMESTAMP_FILE", &file), ("FAKETIME_NO_CACHE", "1")];
        let words = words.into_iter().chain([("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
        std::iter::once("env".to_owned()).chain(words.map(|(name, value)| format!("{name}={value}"))).collect()
    }
}
