//! Finds the chains in a destination.

use std::sync::Arc;

use securanet_model::UnixMillis;

use super::{Chain, Cluster};
use crate::{
    BackupError, BackupKey, Progress,
    destination::{Destination, Object},
    format::names::{ChainName, is_cluster},
};

/// A destination, as far as a reader trusts it.
#[derive(Clone)]
pub struct Repository {
    pub(crate) destination: Arc<dyn Destination>,
    pub(crate) key: BackupKey,
    written_before: Option<UnixMillis>,
    progress: Progress,
}

/// A chain without a readable manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unreadable {
    /// The chain.
    pub name: ChainName,
    /// The fault of its newest manifest; none if it has no manifest.
    pub error: Option<BackupError>,
}

impl Repository {
    /// Reads nothing yet.
    #[must_use]
    pub fn new(destination: Arc<dyn Destination>, key: BackupKey) -> Self {
        Self { destination, key, written_before: None, progress: Arc::new(|_| {}) }
    }

    /// Ignores all objects that were stored at or after this time.
    #[must_use]
    pub fn written_before(self, written_before: Option<UnixMillis>) -> Self {
        Self { written_before, ..self }
    }

    /// Reports all bytes that are read.
    #[must_use]
    pub fn with_progress(self, progress: Progress) -> Self {
        Self { progress, ..self }
    }

    /// All clusters with their chains, ascending by id.
    ///
    /// # Errors
    /// Those of the destination. A fault of an object is part of the result.
    pub fn clusters(&self) -> Result<Vec<Cluster>, BackupError> {
        self.cluster_ids()?.into_iter().map(|id| self.read_cluster(id)).collect()
    }

    /// The cluster whose id begins with `from`; without it, the only one.
    ///
    /// # Errors
    /// [`BackupError::Choice`] if there is none or several; the fault of its newest chain if none is readable, such as
    /// [`BackupError::WrongKey`]; those of the destination.
    pub fn cluster(&self, from: Option<&str>) -> Result<Cluster, BackupError> {
        let place = self.destination.location();
        let all = self.cluster_ids()?;
        let start = from.unwrap_or_default().trim().to_ascii_lowercase();
        let mut found = Vec::new();
        for id in all.iter().filter(|id| id.starts_with(&start)) {
            let cluster = self.read_cluster(id.clone())?;
            // Otherwise all its manifests are after `written_before`, or it has none yet.
            if !cluster.chains.is_empty() || cluster.unreadable.iter().any(|chain| chain.error.is_some()) {
                found.push(cluster);
            }
        }
        let ids = found.iter().map(|cluster| cluster.id.as_str()).collect::<Vec<_>>().join(", ");
        let problem = match (found.pop(), self.written_before) {
            (Some(cluster), _) if found.is_empty() => return cluster.readable(),
            (Some(_), _) => format!("has backups of several clusters: choose one of {ids} with --from"),
            (None, Some(_)) => "has no such backup that was stored before that time".to_owned(),
            (None, None) if from.is_some() && !all.is_empty() => {
                format!("has no backup of cluster {start}; its clusters are {}", all.join(", "))
            }
            (None, None) => "has no backup".to_owned(),
        };
        Err(BackupError::Choice(format!("{place} {problem}")))
    }

    fn cluster_ids(&self) -> Result<Vec<String>, BackupError> {
        Ok(self.destination.folders("")?.into_iter().filter(|folder| is_cluster(folder)).collect())
    }

    fn read_cluster(&self, id: String) -> Result<Cluster, BackupError> {
        let mut cluster = Cluster { id, chains: Vec::new(), unreadable: Vec::new() };
        for node in self.destination.folders(&format!("{}/", cluster.id))? {
            for id in self.destination.folders(&format!("{}/{node}/", cluster.id))? {
                let name = ChainName { cluster: cluster.id.clone(), node: node.clone(), id };
                match Chain::open(self, name)? {
                    Ok(chain) => cluster.chains.push(Arc::new(chain)),
                    Err(unreadable) => cluster.unreadable.push(unreadable),
                }
            }
        }
        cluster.chains.sort_by(|a, b| a.name().id.cmp(&b.name().id));
        cluster.unreadable.sort_by(|a, b| a.name.id.cmp(&b.name.id));
        Ok(cluster)
    }

    pub(crate) fn trusts(&self, object: &Object) -> bool {
        self.written_before.is_none_or(|limit| object.stored < limit)
    }

    pub(crate) fn read(&self, object: &Object, range: std::ops::Range<u64>) -> Result<bytes::Bytes, BackupError> {
        if range.end > object.size_bytes {
            let what = format!("it has {} bytes instead of at least {}", object.size_bytes, range.end);
            return Err(BackupError::damaged(&object.name, what));
        }
        if range.end - range.start > crate::format::object::OBJECT_BYTES_MAX {
            return Err(BackupError::damaged(&object.name, "it is larger than any object of a backup"));
        }
        let bytes = if range.is_empty() { bytes::Bytes::new() } else { self.destination.read(object, range)? };
        (self.progress)(bytes.len() as u64);
        Ok(bytes)
    }

    /// An object that the backup refers to.
    pub(crate) fn find(&self, name: &str) -> Result<Object, BackupError> {
        let found = self.destination.find(name)?.filter(|object| self.trusts(object));
        found.ok_or_else(|| BackupError::damaged(name, "it is missing"))
    }
}
