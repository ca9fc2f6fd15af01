//! Sorted rows as a tree of chunks, whose boundaries depend on the rows and not on their position.
//!
//! A keyed hash of a row's key decides whether a chunk ends with it. So a change affects only the chunk around it and the
//! lists above, and the next snapshot shares all others. A list has the first key and the reference of each chunk below.

use securanet_model::{content::bytes_field, record};
use serde::{Deserialize, Serialize};

use super::manifest::{Reference, Tree};
use crate::BackupError;

/// Smaller chunks compress badly; larger ones make the next snapshot and the restore of one account larger.
const CHUNK_BYTES_MIN: usize = 4 << 10;
/// The mean distance of boundaries after the minimum.
const BOUNDARY_BYTES: u64 = 12 << 10;
const CHUNK_BYTES_MAX: usize = 256 << 10;

/// A row of a state, of the blobs, or of a list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    #[serde(with = "bytes_field")]
    pub(crate) key: Vec<u8>,
    #[serde(with = "bytes_field")]
    pub(crate) value: Vec<u8>,
}

/// Stores the record of a chunk's rows.
pub(crate) type Store<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Reference, BackupError>;

/// A tree under construction.
pub(crate) struct TreeBuilder {
    hash_key: [u8; 32],
    /// The open chunk of each level, rows first.
    levels: Vec<OpenChunk>,
}

#[derive(Default)]
struct OpenChunk {
    rows: Vec<Row>,
    bytes: usize,
}

impl TreeBuilder {
    pub(crate) const fn new(hash_key: [u8; 32]) -> Self {
        Self { hash_key, levels: Vec::new() }
    }

    /// Adds the next row.
    pub(crate) fn add(&mut self, row: Row, store: Store<'_>) -> Result<(), BackupError> {
        self.add_at(0, row, store)
    }

    fn add_at(&mut self, level: usize, row: Row, store: Store<'_>) -> Result<(), BackupError> {
        if self.levels.len() == level {
            self.levels.push(OpenChunk::default());
        }
        let open = &mut self.levels[level];
        let bytes = row.key.len() + row.value.len();
        open.bytes += bytes;
        // A list has at least two rows, so that each level is smaller than the one below.
        let may_end = open.bytes >= CHUNK_BYTES_MIN && (level == 0 || !open.rows.is_empty());
        let ends = may_end && (open.bytes >= CHUNK_BYTES_MAX || draw(&self.hash_key, level, &row.key) < bytes as u64);
        open.rows.push(row);
        if ends { self.close(level, store) } else { Ok(()) }
    }

    fn close(&mut self, level: usize, store: Store<'_>) -> Result<(), BackupError> {
        let rows = std::mem::take(&mut self.levels[level]).rows;
        let Some(first) = rows.first() else { return Ok(()) };
        let value = record::encode(&store(&record::encode(&rows))?);
        self.add_at(level + 1, Row { key: first.key.clone(), value }, store)
    }

    /// Stores the open chunks.
    pub(crate) fn finish(mut self, store: Store<'_>) -> Result<Tree, BackupError> {
        let mut height = 0_u8;
        while usize::from(height) + 1 < self.levels.len() {
            self.close(height.into(), store)?;
            height += 1;
        }
        let root = self.levels.pop().map(|top| store(&record::encode(&top.rows))).transpose()?;
        Ok(Tree { root, height })
    }
}

/// A number below [`BOUNDARY_BYTES`] that only the key's owner can predict.
fn draw(hash_key: &[u8; 32], level: usize, key: &[u8]) -> u64 {
    let mut hasher = blake3::Hasher::new_keyed(hash_key);
    let hash = hasher.update(&(level as u64).to_be_bytes()).update(key).finalize();
    u64::from_be_bytes(std::array::from_fn(|at| hash.as_bytes()[at])) % BOUNDARY_BYTES
}

/// BLAKE3 of rows: each key and each value, after its length in eight bytes.
#[derive(Default)]
pub(crate) struct Digest(blake3::Hasher);

impl Digest {
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) {
        for part in [key, value] {
            self.0.update(&(part.len() as u64).to_be_bytes()).update(part);
        }
    }

    pub(crate) fn finish(&self) -> [u8; 32] {
        self.0.finalize().into()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::{super::names::PackId, *};

    /// The chunks of a tree with a row for each number, and its height.
    fn chunks(numbers: impl Iterator<Item = u32>) -> (HashSet<Vec<u8>>, u8) {
        let mut chunks = HashSet::new();
        let mut store = |chunk: &[u8]| {
            chunks.insert(chunk.to_vec());
            let hash = blake3::hash(chunk);
            Ok(Reference { pack: PackId(std::array::from_fn(|at| hash.as_bytes()[at])), offset: 0, length: 0 })
        };
        let mut builder = TreeBuilder::new([1; 32]);
        for number in numbers {
            builder.add(Row { key: number.to_be_bytes().to_vec(), value: vec![0; 1000] }, &mut store).unwrap();
        }
        let tree = builder.finish(&mut store).unwrap();
        (chunks, tree.height)
    }

    #[test]
    fn removed_row_changes_few_chunks() {
        let (before, height) = chunks(0..30_000);
        let (after, _) = chunks((0..30_000).filter(|number| *number != 100));
        assert!(before.len() > 1500 && height == 2, "{} chunks, height {height}", before.len());
        assert!((3..10).contains(&after.difference(&before).count()));
    }
}
