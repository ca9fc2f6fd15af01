//! Verifies a chain: authenticates every object that it refers to, and checks that its log leads to its snapshots.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use securanet_kv::{Durability, KeyValue, WriteBatch};
use securanet_model::BlobId;

use crate::{
    BackupError,
    format::{
        manifest::{Manifest, Period, Reference, StoredBlob},
        names::{PackId, time_text},
        object::Kind,
    },
    parallel,
    read::{Chain, Chunks, GroupPlan, Replay, TreeReader, check_pack, decode_blob_rows, digest_of},
    restore::for_blobs,
};

/// Objects that are read between two checks for an error of the destination.
const BATCH: usize = 64;

/// The result for one chain.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verified {
    /// The objects that were read.
    pub objects: u64,
    /// The snapshots whose digest was compared with the result of the log.
    pub compared: u64,
    /// The first fault of each damaged or missing object, by its name.
    pub faults: BTreeMap<String, String>,
    /// Blobs that the store had lost or damaged before they were backed up.
    pub lost_blobs: BTreeSet<BlobId>,
}

impl Verified {
    /// Notes the fault of an object; returns other errors.
    fn note<T>(&mut self, result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        let (object, what) = match result {
            Ok(value) => return Ok(Some(value)),
            Err(BackupError::Damaged { object, what }) => (object, what),
            Err(BackupError::WrongKey { object, .. } | BackupError::Newer { object, .. }) => {
                (object, "it has another key or format than its chain".to_owned())
            }
            Err(other) => return Err(other),
        };
        self.faults.entry(object).or_insert(what);
        Ok(None)
    }
}

/// Verifies a chain. With `scratch`, an empty store that can hold the largest group, it also replays the log.
///
/// # Errors
/// Those of the destination and of `scratch`. Damage is a result.
pub fn verify(chain: &Arc<Chain>, scratch: Option<&Arc<dyn KeyValue>>) -> Result<Verified, BackupError> {
    let mut walk = Walk { chain, verified: Verified::default(), packs: BTreeMap::new(), seen: HashSet::new() };
    walk.manifests()?;
    let Walk { mut verified, packs, .. } = walk;
    for batch in Vec::from_iter(packs).chunks(BATCH) {
        for checked in
            parallel::map(batch, |(pack, end)| check_pack(&chain.repository, &chain.name().pack(*pack), *end))
        {
            verified.objects += 1;
            verified.note(checked)?;
        }
    }
    for (scratch, period) in
        scratch.into_iter().flat_map(|scratch| chain.periods().iter().map(move |period| (scratch, period)))
    {
        let compared = replay(chain, period, scratch);
        verified.compared += verified.note(compared)?.unwrap_or_default();
    }
    Ok(verified)
}

/// Follows all references of a chain.
struct Walk<'a> {
    chain: &'a Arc<Chain>,
    verified: Verified,
    /// The end of the last referenced chunk in each pack.
    packs: BTreeMap<PackId, u64>,
    /// Chunks of trees, which snapshots share.
    seen: HashSet<Reference>,
}

impl Walk<'_> {
    fn manifests(&mut self) -> Result<(), BackupError> {
        let chain = self.chain;
        for error in chain.skipped() {
            self.verified.note::<()>(Err(error.clone()))?;
        }
        for object in chain.surplus_manifests() {
            self.verified.note::<()>(Err(BackupError::damaged(&object.name, "it is not a manifest of this chain")))?;
        }
        let mut previous = None;
        for first in (0..=chain.head.number).step_by(BATCH) {
            let numbers: Vec<u64> = (first..=chain.head.number).take(BATCH).collect();
            for read in parallel::map(&numbers, |number| chain.manifest(*number)) {
                self.verified.objects += 1;
                let read = self.verified.note(read)?;
                if let Some((manifest, _)) = &read {
                    if previous.is_some() && manifest.previous != previous {
                        let name = chain.manifest_name(manifest.number);
                        self.verified.faults.insert(name, "it does not follow the manifest before it".to_owned());
                    }
                    self.references(manifest)?;
                }
                previous = read.map(|(_, hash)| hash);
            }
        }
        Ok(())
    }

    fn references(&mut self, manifest: &Manifest) -> Result<(), BackupError> {
        let mut blob_rows = Vec::new();
        for part in &manifest.logs {
            part.entries.iter().chain(&part.blobs).for_each(|chunk| refer(&mut self.packs, *chunk));
            blob_rows.extend(&part.blobs);
        }
        for snapshot in &manifest.snapshots {
            for (tree, has_blobs) in [(snapshot.rows, false), (snapshot.blobs, true)] {
                let mut enters = |chunk| {
                    refer(&mut self.packs, chunk);
                    self.seen.insert(chunk)
                };
                let walked = TreeReader::new(self.chain, tree).leaves(&mut enters, &mut |leaves| {
                    blob_rows.extend(leaves.into_iter().filter(|_| has_blobs));
                    Ok(())
                });
                self.verified.note(walked)?;
            }
        }
        for chunk in Chunks::new(self.chain, Kind::Rows, blob_rows) {
            let blobs = self.verified.note(chunk.and_then(|(pack, content)| decode_blob_rows(&pack, &content)))?;
            for (blob, stored) in blobs.into_iter().flatten() {
                match stored {
                    StoredBlob::Chunks { chunks, .. } => {
                        chunks.into_iter().for_each(|chunk| refer(&mut self.packs, chunk))
                    }
                    StoredBlob::Lost => drop(self.verified.lost_blobs.insert(blob)),
                }
            }
        }
        Ok(())
    }
}

fn refer(packs: &mut BTreeMap<PackId, u64>, chunk: Reference) {
    let end = packs.entry(chunk.pack).or_default();
    *end = chunk.end().max(*end);
}

/// Applies the log of a period to its first snapshot; returns how many later ones were compared with the result.
fn replay(chain: &Arc<Chain>, period: &Period, scratch: &Arc<dyn KeyValue>) -> Result<u64, BackupError> {
    let group = period.group;
    let mut marks = period.snapshots.iter().filter(|mark| mark.position.index <= period.last.index);
    let Some(first) = marks.next() else { return Ok(0) };
    let plan = GroupPlan { chain: chain.clone(), period: period.clone(), snapshot: *first };
    let mut replay = Replay::load(&plan, scratch.clone())?;
    let mut compared = 0;
    for mark in marks {
        while replay.position().index < mark.position.index && replay.step()?.is_some() {}
        if digest_of(&**scratch, replay.space())? != chain.snapshot(group, mark)?.digest {
            let what = format!("the log of group {group} does not lead to its snapshot of {}", time_text(mark.time));
            return Err(BackupError::damaged(&chain.manifest_name(mark.manifest), what));
        }
        compared += 1;
    }
    while replay.step()?.is_some() {}
    for_blobs(&**scratch, replay.space(), |page| {
        page.iter().try_for_each(|blob| match replay.blob(blob)? {
            Some(_) => Ok(()),
            None => {
                Err(BackupError::damaged(&chain.name().to_string(), format!("it lacks blob {blob} of group {group}")))
            }
        })
    })?;
    let mut batch = WriteBatch::new();
    batch.delete_range(replay.space().range());
    scratch.write(batch, Durability::Volatile)?;
    Ok(compared)
}
