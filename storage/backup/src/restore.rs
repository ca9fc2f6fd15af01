//! Rebuilds the states and blobs of all groups as they were at one time.
//!
//! Each group is replayed up to its first entry that is stamped after that time. The clocks of the leaders differ, so a
//! queue may by then have settled a delivery that its target has not applied. The target is then replayed further,
//! without skipping an entry, until it has.
//!
//! A queue that is restored on another machine cannot be asked what it has settled. So a target also applies all that such
//! queues delivered in the next seconds, and nothing else of that time. If the queue sends one of them again, its key is known.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use securanet_blob::{BlobError, BlobStore};
use securanet_engine::Space;
use securanet_kv::{KeyValue, Read};
use securanet_model::{
    Answer, BlobId, Command, GroupId, Query, UnixMillis, delivery::QueueCommand, report::LogPosition, request::Proposal,
};

use crate::{
    BackupError,
    format::manifest::CLOCK_MARGIN_MILLIS,
    read::{Moment, Plan, Replay},
};

/// A delivery that was settled this long before the end of all groups is in its target, whatever the clocks say.
const SETTLED_LONG_AGO_MILLIS: u64 = 60_000;
/// Blobs that are looked up at once.
const BLOBS_PER_PAGE: u32 = 10_000;

/// The result of a restore.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restored {
    /// The last entry that each group has applied.
    pub positions: BTreeMap<GroupId, LogPosition>,
    /// Blobs that the states name and the backup cannot provide.
    pub lost_blobs: Vec<LostBlob>,
    /// By target: deliveries that their queue has settled, and that are after the end of the target's backup.
    pub lost_deliveries: BTreeMap<GroupId, u64>,
}

/// A blob that cannot be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostBlob {
    /// Its id.
    pub blob: BlobId,
    /// The reason.
    pub why: String,
}

/// What a restore is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// It loads the snapshot of a group and applies its log.
    State(GroupId),
    /// It copies the blobs of a group.
    Blobs(GroupId),
}

/// A delivery that a queue has settled.
struct Settled {
    queue: GroupId,
    target: GroupId,
    sequence: u64,
}

/// Writes the groups of a plan into generation 0 of `state`, and their blobs into `blobs`; durable when it returns. Rows
/// of an interrupted attempt are replaced, and its blobs are not read again.
///
/// # Errors
/// Damage in the rows or logs that the plan needs, and the errors of the destination and of the stores.
pub fn restore(
    plan: &Plan,
    state: &Arc<dyn KeyValue>,
    blobs: &BlobStore,
    now: UnixMillis,
    report: &dyn Fn(Step),
) -> Result<Restored, BackupError> {
    let earliest_end = plan.groups.iter().map(|group| group.until()).fold(plan.time(), UnixMillis::min);
    let recent =
        if plan.missing.is_empty() { earliest_end.minus_millis(SETTLED_LONG_AGO_MILLIS) } else { UnixMillis::new(0) };
    let mut replays = BTreeMap::new();
    let mut settled = Vec::new();
    for source in &plan.groups {
        let group = source.period.group;
        report(Step::State(group));
        let mut replay = Replay::load(source, state.clone())?;
        while replay.is_due(plan.moment)? {
            let proposal = replay.step()?.and_then(|applied| applied.proposal);
            settled.extend(proposal.iter().filter(|proposal| proposal.stamp >= recent).flat_map(settled_by));
        }
        replay.rest();
        replays.insert(group, replay);
    }
    let is_here = |group: GroupId| plan.missing.contains(&group) || replays.contains_key(&group);
    let elsewhere: BTreeSet<GroupId> = (1..=plan.shards).map(GroupId::new).filter(|group| !is_here(*group)).collect();
    let mut restored = Restored {
        lost_deliveries: complete_deliveries(&mut replays, &**state, settled, &elsewhere)?,
        ..Restored::default()
    };
    if let Moment::At(time) = plan.moment
        && !elsewhere.is_empty()
    {
        let is_from_elsewhere = |command: &Command| matches!(command, Command::Deliver(deliver) if deliver.key.is_some_and(|key| elsewhere.contains(&key.queue)));
        for replay in replays.values_mut().filter(|replay| replay.space().group != GroupId::DIRECTORY) {
            replay.apply_only(time.plus_millis(CLOCK_MARGIN_MILLIS), is_from_elsewhere)?;
            replay.rest();
        }
    }
    state.flush()?;
    for (group, replay) in replays {
        report(Step::Blobs(group));
        restored.positions.insert(group, replay.position());
        for_blobs(&**state, replay.space(), |page| {
            let absent = absent_from(blobs, page.iter().copied(), |blob| *blob)?;
            restored.lost_blobs.extend(replay.copy_blobs(&absent, blobs, now)?);
            Ok(())
        })?;
    }
    // Several groups may name a blob, and another one may have provided it.
    restored.lost_blobs = absent_from(blobs, restored.lost_blobs, |lost| lost.blob)?;
    restored.lost_blobs.sort_by_key(|lost| lost.blob);
    restored.lost_blobs.dedup_by_key(|lost| lost.blob);
    blobs.sync()?;
    Ok(restored)
}

/// The items whose blobs the store lacks. A blob with a damaged header counts as missing, so that it is written again.
fn absent_from<T>(
    blobs: &BlobStore,
    items: impl IntoIterator<Item = T>,
    blob_of: impl Fn(&T) -> BlobId,
) -> Result<Vec<T>, BackupError> {
    let mut absent = Vec::new();
    for item in items {
        match blobs.contains(blob_of(&item)) {
            Ok(true) => {}
            Ok(false) | Err(BlobError::Damaged { .. }) => absent.push(item),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(absent)
}

/// Replays targets until they have these deliveries; returns how many each one lacks at its end.
fn complete_deliveries(
    replays: &mut BTreeMap<GroupId, Replay>,
    state: &dyn Read,
    mut settled: Vec<Settled>,
    elsewhere: &BTreeSet<GroupId>,
) -> Result<BTreeMap<GroupId, u64>, BackupError> {
    let mut lost = BTreeMap::new();
    while let Some(Settled { queue, target, sequence }) = settled.pop() {
        if elsewhere.contains(&target) {
            continue;
        }
        while !securanet_engine::has_delivery(state, Space { group: target, generation: 0 }, queue, sequence)? {
            let Some(applied) = replays.get_mut(&target).map(Replay::step).transpose()?.flatten() else {
                *lost.entry(target).or_default() += 1;
                break;
            };
            settled.extend(applied.proposal.iter().flat_map(settled_by));
        }
    }
    Ok(lost)
}

fn settled_by(proposal: &Proposal) -> impl Iterator<Item = Settled> {
    proposal.requests.iter().flat_map(|request| {
        request.commands.iter().filter_map(|command| match command {
            Command::Queue(QueueCommand::Settle { target, sequence, .. }) => {
                Some(Settled { queue: request.group, target: *target, sequence: *sequence })
            }
            _ => None,
        })
    })
}

/// The blobs that a state names after this one, ascending.
pub(crate) fn blob_page(
    state: &dyn Read,
    space: Space,
    after: Option<BlobId>,
    rows_max: u32,
) -> Result<Vec<BlobId>, BackupError> {
    match securanet_engine::answer(state, space, &Query::Blobs { after, rows_max })? {
        Answer::Blobs(page) => Ok(page),
        other => Err(BackupError::Local(format!("unexpected reply from the engine: {other:?}"))),
    }
}

/// Calls `each` with the blobs that a state names, some at a time.
pub(crate) fn for_blobs(
    state: &dyn Read,
    space: Space,
    mut each: impl FnMut(&[BlobId]) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let mut after = None;
    loop {
        let page = blob_page(state, space, after, BLOBS_PER_PAGE)?;
        if page.is_empty() {
            return Ok(());
        }
        each(&page)?;
        after = page.last().copied();
    }
}
