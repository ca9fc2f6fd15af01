//! One chain: its manifests, and the packs that were opened so far.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use securanet_model::{GroupId, UnixMillis, level::Level};

use super::{Repository, Unreadable};
use crate::{
    BackupError,
    destination::Object,
    format::{
        manifest::{LogPart, Manifest, Period, Snapshot, SnapshotMark},
        names::{ChainName, PackId},
        object::{Cipher, HEADER_BYTES, OTHER_FORMAT},
    },
};

/// A chain with a readable manifest.
pub struct Chain {
    name: ChainName,
    pub(crate) repository: Repository,
    /// The objects with each number, oldest first. The writer makes only one.
    manifests: BTreeMap<u64, Vec<Object>>,
    pub(crate) head: Manifest,
    skipped: Vec<BackupError>,
    packs: Mutex<HashMap<PackId, Arc<(Object, Cipher)>>>,
    logs: Mutex<KeptLogs>,
    /// Manifests after which the number of shards rose: that number, and the last time for which it holds.
    pub(super) earlier_shards: OnceLock<Vec<(u32, UnixMillis)>>,
}

/// What a replay needs of a manifest.
pub(super) struct Logs {
    pub(super) parts: Vec<LogPart>,
    /// The hash of the previous manifest's object, and that of its own.
    pub(super) previous: Option<[u8; 32]>,
    pub(super) hash: [u8; 32],
}

/// All groups need the same manifests, whose size also grows with the groups.
#[derive(Default)]
struct KeptLogs {
    by_number: HashMap<u64, Arc<Logs>>,
    bytes: usize,
}

/// Enough for a day of 256 busy shards. Further manifests are read for each group.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// Damage at the end of a chain is skipped up to this many manifests, which a wrong key would make all of them.
const SKIPPED_MAX: usize = 100;

impl Chain {
    /// Finds the newest readable manifest. The outer error is that of the destination.
    pub(super) fn open(repository: &Repository, name: ChainName) -> Result<Result<Self, Unreadable>, BackupError> {
        let mut manifests: BTreeMap<u64, Vec<Object>> = BTreeMap::new();
        let mut listed = repository.destination.list(&name.manifests())?;
        if listed.is_empty() && repository.destination.list(&name.packs())?.iter().any(|pack| repository.trusts(pack)) {
            // The first manifest precedes all packs, but the writer may have stored both just now.
            listed = repository.destination.list(&name.manifests())?;
            if listed.is_empty() {
                let error = Some(BackupError::damaged(&name.manifests(), "all manifests are missing"));
                return Ok(Err(Unreadable { name, error }));
            }
        }
        listed.sort_by_key(|object| object.stored);
        for object in listed.into_iter().filter(|object| repository.trusts(object)) {
            if let Some(number) = name.number_of(&object.name) {
                manifests.entry(number).or_default().push(object);
            }
        }
        let mut skipped = Vec::new();
        // Numbers far beyond the count of manifests are not the writer's, and would use up the attempts.
        let plausible = manifests.range(..2 * manifests.len() as u64 + SKIPPED_MAX as u64);
        for (number, objects) in plausible.rev().take(SKIPPED_MAX) {
            match read_first(repository, *number, objects) {
                Ok((head, _)) => {
                    let repository = repository.clone();
                    let skipped = skipped.into_iter().map(as_damage).collect();
                    return Ok(Ok(Self {
                        name,
                        repository,
                        manifests,
                        head,
                        skipped,
                        packs: Mutex::default(),
                        logs: Mutex::default(),
                        earlier_shards: OnceLock::new(),
                    }));
                }
                // Earlier manifests would give an older state than the operator expects.
                Err(error) if is_proven_newer(&error) => return Ok(Err(Unreadable { name, error: Some(error) })),
                Err(error) if error.is_in_object() => skipped.push(error),
                Err(error) => return Err(error),
            }
        }
        let first_missing = || BackupError::damaged(&name.manifests(), "the first manifests are missing");
        let error = skipped.into_iter().next().or_else(|| (!manifests.is_empty()).then(first_missing));
        Ok(Err(Unreadable { name, error }))
    }

    /// Its folder.
    #[must_use]
    pub const fn name(&self) -> &ChainName {
        &self.name
    }

    /// The level that a release must know to restore it.
    #[must_use]
    pub const fn level(&self) -> Level {
        self.head.level
    }

    /// The time of its newest manifest.
    #[must_use]
    pub const fn written(&self) -> UnixMillis {
        self.head.time
    }

    /// The size of its objects.
    #[must_use]
    pub const fn stored_bytes(&self) -> u64 {
        self.head.stored_bytes
    }

    /// What it covers, by group and time.
    #[must_use]
    pub fn periods(&self) -> &[Period] {
        &self.head.periods
    }

    /// The faults of the manifests after the newest readable one.
    #[must_use]
    pub fn skipped(&self) -> &[BackupError] {
        &self.skipped
    }

    /// A manifest, and the hash of its object.
    pub(crate) fn manifest(&self, number: u64) -> Result<(Manifest, [u8; 32]), BackupError> {
        let missing = || BackupError::damaged(&format!("{}*", self.name.manifest_prefix(number)), "it is missing");
        read_first(&self.repository, number, self.manifests.get(&number).ok_or_else(missing)?)
    }

    /// The log parts of a manifest.
    pub(super) fn logs(&self, number: u64) -> Result<Arc<Logs>, BackupError> {
        if let Some(known) = self.logs.lock().by_number.get(&number) {
            return Ok(known.clone());
        }
        let (manifest, hash) = self.manifest(number)?;
        let logs = Arc::new(Logs { parts: manifest.logs, previous: manifest.previous, hash });
        let size = |part: &LogPart| {
            size_of::<LogPart>() + size_of_val(part.entries.as_slice()) + size_of_val(part.blobs.as_slice())
        };
        let mut kept = self.logs.lock();
        if kept.bytes < KEPT_BYTES_MAX {
            kept.bytes += size_of::<Logs>() + logs.parts.iter().map(size).sum::<usize>();
            kept.by_number.insert(number, logs.clone());
        }
        Ok(logs)
    }

    /// The name of a manifest, for messages.
    pub(crate) fn manifest_name(&self, number: u64) -> String {
        let found = self.manifests.get(&number).and_then(|objects| objects.first());
        found.map_or_else(|| format!("{}*", self.name.manifest_prefix(number)), |object| object.name.clone())
    }

    /// The objects among the manifests that no reader uses.
    pub(crate) fn surplus_manifests(&self) -> impl Iterator<Item = &Object> {
        let unused = |number: u64| usize::from(number <= self.head.number);
        self.manifests.iter().flat_map(move |(number, objects)| objects.iter().skip(unused(*number)))
    }

    pub(crate) fn snapshot(&self, group: GroupId, mark: &SnapshotMark) -> Result<Snapshot, BackupError> {
        let mut snapshots = self.manifest(mark.manifest)?.0.snapshots.into_iter();
        let found = snapshots.find(|snapshot| snapshot.group == group && snapshot.position == mark.position);
        let lacking = || format!("it lacks the snapshot of group {group}");
        found.ok_or_else(|| BackupError::damaged(&self.manifest_name(mark.manifest), lacking()))
    }

    pub(super) fn pack(&self, id: PackId) -> Result<Arc<(Object, Cipher)>, BackupError> {
        if let Some(known) = self.packs.lock().get(&id) {
            return Ok(known.clone());
        }
        let object = self.repository.find(&self.name.pack(id))?;
        let header = self.repository.read(&object, 0..HEADER_BYTES as u64)?;
        let cipher = Cipher::of(&self.repository.key, &object.name, &header).map_err(as_damage)?;
        Ok(self.packs.lock().entry(id).or_insert(Arc::new((object, cipher))).clone())
    }
}

/// Whether the key has authenticated what a newer release wrote. A header can be written without the key.
fn is_proven_newer(error: &BackupError) -> bool {
    matches!(error, BackupError::Newer { what, .. } if !what.starts_with(OTHER_FORMAT))
}

/// The objects of a readable chain have its key and its format, so another header is damage.
pub(super) fn as_damage(error: BackupError) -> BackupError {
    match error {
        BackupError::WrongKey { object, .. } | BackupError::Newer { object, .. } => {
            BackupError::Damaged { object, what: "its header was changed".to_owned() }
        }
        other => other,
    }
}

/// The oldest readable one of the objects with a number, or the fault of the oldest.
fn read_first(repository: &Repository, number: u64, objects: &[Object]) -> Result<(Manifest, [u8; 32]), BackupError> {
    let read = |object: &Object| {
        let bytes = repository.read(object, 0..object.size_bytes)?;
        let manifest = Manifest::open(&repository.key, &object.name, &bytes)?;
        if manifest.number != number {
            return Err(BackupError::damaged(&object.name, format!("it has the number {}", manifest.number)));
        }
        Ok((manifest, blake3::hash(&bytes).into()))
    };
    let mut first_fault = None;
    for object in objects {
        match read(object) {
            Err(error) if error.is_in_object() => first_fault = first_fault.or(Some(error)),
            done => return done,
        }
    }
    Err(first_fault.unwrap_or_else(|| BackupError::Local(format!("manifest {number} has no object"))))
}
