//! Reads the packs of a chain again, a share each day: snapshots share chunks, so one damaged pack would spoil them all.

use std::time::Instant;

use securanet_model::UnixMillis;

use super::{chains::ChainState, packs::Uplink, schedule::is_over};
use crate::{
    BackupError,
    read::{Repository, check_pack},
};

const DAY_MILLIS: u64 = 24 * 3600 * 1000;
/// Downloads may cost money, so a large chain is read once in this many days.
const DAYS: u64 = 7;
/// A chain up to this size is read whole each day.
const DAILY_BYTES_MIN: u64 = 1 << 30;

/// Reads the next pack if one is due; false if none is.
pub(super) fn step(uplink: &Uplink, chain: &mut ChainState, now: UnixMillis) -> Result<bool, BackupError> {
    let progress = &mut chain.read_back;
    if is_over(progress.granted, DAY_MILLIS, now) {
        progress.granted = now;
        progress.bytes_left = (chain.stored_bytes / DAYS).max(DAILY_BYTES_MIN);
    }
    if progress.bytes_left == 0 {
        return Ok(false);
    }
    let Some((pack, size_bytes)) = uplink.ledger.next_pack(&chain.name, progress.after)? else {
        progress.after = None;
        progress.bytes_left = 0;
        return Ok(false);
    };
    let start = Instant::now();
    let repository = Repository::new(uplink.destination.clone(), uplink.key.clone());
    check_pack(&repository, &chain.name.pack(pack), size_bytes)?;
    progress.after = Some(pack);
    progress.bytes_left = progress.bytes_left.saturating_sub(size_bytes);
    uplink.pace(start, size_bytes).map(|()| true)
}
