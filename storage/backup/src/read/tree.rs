//! Reads the rows of a tree: all of them in order, or only the chunks of a key range.

use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

use parking_lot::Mutex;
use securanet_kv::{Direction, KeyRange, Visit};

use super::{Chain, Chunks};
use crate::{
    BackupError,
    format::{
        manifest::{Reference, Tree, decode},
        object::Kind,
        tree::Row,
    },
};

/// Beyond this size the cache starts again.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// The rows of a tree.
pub(crate) struct TreeReader {
    chain: Arc<Chain>,
    tree: Tree,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    chunks: HashMap<Reference, Arc<Vec<Row>>>,
    bytes: usize,
}

impl TreeReader {
    pub(crate) fn new(chain: &Arc<Chain>, tree: Tree) -> Self {
        Self { chain: chain.clone(), tree, cache: Mutex::default() }
    }

    /// Calls `each` with the rows of all chunks, in order.
    pub(crate) fn for_each(
        &self,
        mut each: impl FnMut(Vec<Row>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.leaves(&mut |_| true, &mut |leaves| {
            for chunk in Chunks::new(&self.chain, Kind::Rows, leaves) {
                let (pack, content) = chunk?;
                each(decode(&pack, &content)?)?;
            }
            Ok(())
        })
    }

    /// Calls `each` with the references to rows, in order. Chunks that `enters` refuses are skipped with all below them.
    pub(crate) fn leaves(
        &self,
        enters: &mut dyn FnMut(Reference) -> bool,
        each: &mut dyn FnMut(Vec<Reference>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let mut waiting = vec![(self.tree.height, Vec::from_iter(self.tree.root))];
        while let Some((height, mut chunks)) = waiting.pop() {
            chunks.retain(|chunk| enters(*chunk));
            let Some(below) = height.checked_sub(1) else {
                each(chunks)?;
                continue;
            };
            let mut lists = Vec::new();
            for chunk in Chunks::new(&self.chain, Kind::Rows, chunks) {
                let (pack, content) = chunk?;
                let rows: Vec<Row> = decode(&pack, &content)?;
                lists.push((below, rows.iter().map(|row| decode(&pack, &row.value)).collect::<Result<_, _>>()?));
            }
            waiting.extend(lists.into_iter().rev());
        }
        Ok(())
    }

    /// The value of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BackupError> {
        let mut found = None;
        self.visit(&KeyRange::new(key, [key, &[0]].concat()), Direction::Forward, &mut |_, value| {
            found = Some(value.to_vec());
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Calls `visit` with the rows of a range until it breaks.
    pub(crate) fn visit(&self, range: &KeyRange, direction: Direction, visit: Visit<'_>) -> Result<(), BackupError> {
        let Some(root) = self.tree.root else { return Ok(()) };
        self.visit_below(root, self.tree.height, range, direction, visit).map(drop)
    }

    fn visit_below(
        &self,
        chunk: Reference,
        height: u8,
        range: &KeyRange,
        direction: Direction,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<()>, BackupError> {
        let rows = self.cached(chunk)?;
        let end = range.end.as_ref().map_or(rows.len(), |end| rows.partition_point(|row| row.key < *end));
        let start = match height {
            0 => rows.partition_point(|row| row.key < range.start),
            // The chunk that begins before the range may reach into it.
            _ => rows.partition_point(|row| row.key <= range.start).saturating_sub(1),
        };
        let mut within = rows.get(start..end).unwrap_or_default().iter();
        while let Some(row) = if direction == Direction::Forward { within.next() } else { within.next_back() } {
            let flow = match height.checked_sub(1) {
                None => visit(&row.key, &row.value),
                Some(below) => {
                    let child = decode(&self.chain.name().pack(chunk.pack), &row.value)?;
                    self.visit_below(child, below, range, direction, visit)?
                }
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn cached(&self, chunk: Reference) -> Result<Arc<Vec<Row>>, BackupError> {
        if let Some(rows) = self.cache.lock().chunks.get(&chunk) {
            return Ok(rows.clone());
        }
        let (pack, content) = Chunks::new(&self.chain, Kind::Rows, [chunk]).next().transpose()?.unwrap_or_default();
        let rows: Arc<Vec<Row>> = Arc::new(decode(&pack, &content)?);
        let mut cache = self.cache.lock();
        if cache.bytes > CACHE_BYTES_MAX {
            *cache = Cache::default();
        }
        cache.bytes += content.len() + rows.len() * size_of::<Row>();
        cache.chunks.insert(chunk, rows.clone());
        Ok(rows)
    }
}
