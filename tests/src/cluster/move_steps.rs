//! Holds account moves after one of their steps, with `SECURANET_MOVE_STEP` of debug builds.

use std::fs;

use anyhow::ensure;
use tempfile::TempDir;

use super::{placements::eventually, sites::Sites};

/// The steps of a move that completes, in their order.
pub const STEPS: [&str; 8] = ["begin", "import", "freeze", "import-frozen", "release", "activate", "update", "confirm"];

/// The steps after which the stores of a cluster hold their moves.
pub struct MoveSteps<'s> {
    sites: &'s Sites,
    folder: TempDir,
}

impl<'s> MoveSteps<'s> {
    /// Restarts the running stores with the variable.
    ///
    /// # Errors
    /// When one does not start.
    pub fn of(sites: &'s Sites) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        for store in sites.all_nodes().filter(|node| node.role.is_store()) {
            store.wrap(vec!["env".to_owned(), format!("SECURANET_MOVE_STEP=hold:{}", folder.path().display())]);
            if store.is_member() {
                store.terminate()?;
                store.start()?;
            }
        }
        Ok(Self { sites, folder })
    }

    /// Runs `request`, and waits until this many moves are held after the step.
    ///
    /// # Errors
    /// When they do not get there.
    pub fn hold(&self, step: &str, moves: usize, request: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
        let held = || self.sites.stores().map(|store| store.log().matches("account move held").count()).sum::<usize>();
        let before = held();
        fs::write(self.folder.path().join(step), "")?;
        request()?;
        eventually(&format!("{moves} moves are held after {step}"), || {
            let count = held() - before;
            ensure!(count >= moves, "{count} are; only debug builds hold moves");
            Ok(())
        })
    }

    /// Lets the moves continue.
    ///
    /// # Errors
    /// When the step was not held.
    pub fn release(&self, step: &str) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.folder.path().join(step))?)
    }
}
