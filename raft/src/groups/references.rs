//! Tells the garbage collection which blobs this node still needs.

use securanet_engine::Space;
use securanet_kv::Read;
use securanet_model::{Answer, BlobId, Query, StoreError};

use super::Groups;
use crate::RaftError;

impl Groups {
    /// Whether a state, one being staged, one that a backup reads, or an unpurged log entry on this node names these
    /// blobs. In the same order. May block on the disk.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] before [`Groups::replayed`]; [`StoreError::Damaged`].
    pub fn reachable(&self, blobs: &[BlobId]) -> Result<Vec<bool>, StoreError> {
        if !self.replayed() {
            return Err(StoreError::Unavailable("not all groups have replayed their logs".to_owned()));
        }
        // The log before the state: an entry is purged only when its changes are durable in the state.
        let pins = self.0.log.pins();
        let mut reachable: Vec<bool> = blobs.iter().map(|blob| pins.contains(blob)).collect();
        let query = Query::BlobsReachable(blobs.to_vec());
        for group in self.0.router.all() {
            let (view, spaces) = group.replica.all_views();
            spaces.into_iter().try_for_each(|space| mark_named(&*view, space, &query, &mut reachable))?;
        }
        for (view, space) in self.0.held_views.all() {
            mark_named(&*view, space, &query, &mut reachable)?;
        }
        Ok(reachable)
    }
}

fn mark_named(view: &dyn Read, space: Space, query: &Query, reachable: &mut [bool]) -> Result<(), StoreError> {
    let error = |error| RaftError::Engine { group: space.group, error };
    match securanet_engine::answer(view, space, query).map_err(error)? {
        Answer::BlobsReachable(named) if named.len() == reachable.len() => {
            reachable.iter_mut().zip(named).for_each(|(reachable, named)| *reachable |= named);
            Ok(())
        }
        Answer::WrongGroup => Ok(()),
        other => Err(StoreError::Internal(format!("unexpected reply from the engine: {other:?}"))),
    }
}
