//! Reads chunks in a given order with few requests: neighbours in a pack share one, and several run side by side.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{Chain, Repository, chain::as_damage};
use crate::{
    BackupError,
    format::{
        manifest::Reference,
        names::PackId,
        object::{Cipher, Kind},
    },
    parallel,
};

/// Stored bytes that are read ahead.
const WINDOW_BYTES: u64 = 16 << 20;
/// Bytes of one request, so that a window of neighbours still takes several.
const SPAN_BYTES_MAX: u64 = 4 << 20;

/// The contents of chunks. An error concerns one chunk; the following ones can still be read.
pub(crate) struct Chunks {
    chain: Arc<Chain>,
    kind: Kind,
    unread: VecDeque<Reference>,
    frames: VecDeque<(Reference, Result<Bytes, BackupError>)>,
}

impl Chunks {
    pub(crate) fn new(chain: &Arc<Chain>, kind: Kind, references: impl IntoIterator<Item = Reference>) -> Self {
        Self { chain: chain.clone(), kind, unread: references.into_iter().collect(), frames: VecDeque::new() }
    }

    /// Frees the chunks that were read ahead; they are read again if they are needed.
    pub(crate) fn forget_window(&mut self) {
        while let Some((reference, _)) = self.frames.pop_back() {
            self.unread.push_front(reference);
        }
    }

    fn read_window(&mut self) {
        let mut bytes = 0;
        let taken = std::iter::from_fn(|| {
            let next = (bytes < WINDOW_BYTES).then(|| self.unread.pop_front())??;
            bytes += u64::from(next.length);
            Some(next)
        });
        let window: Vec<Reference> = taken.collect();
        let spans = spans(&window);
        let chain = &self.chain;
        let mut packs: Vec<PackId> = spans.iter().map(|(pack, _)| *pack).collect();
        packs.dedup();
        // Each header is read once. An error is repeated below.
        drop(parallel::map(&packs, |pack| chain.pack(*pack)));
        let read = parallel::map(&spans, |(pack, range)| chain.repository.read(&chain.pack(*pack)?.0, range.clone()));
        for reference in window {
            let start = u64::from(reference.offset);
            let at = spans.partition_point(|(pack, range)| (*pack, range.start) <= (reference.pack, start)) - 1;
            let from = (start - spans[at].1.start) as usize;
            let frame = read[at].clone().map(|span| span.slice(from..from + reference.length as usize));
            self.frames.push_back((reference, frame));
        }
    }
}

impl Iterator for Chunks {
    /// With the name of its pack, for messages.
    type Item = Result<(String, Vec<u8>), BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.frames.is_empty() {
            self.read_window();
        }
        let (reference, frame) = self.frames.pop_front()?;
        Some(frame.and_then(|frame| {
            let (object, cipher) = &*self.chain.pack(reference.pack)?;
            Ok((object.name.clone(), cipher.open(self.kind, reference.offset.into(), &frame)?))
        }))
    }
}

/// The ranges that contain these chunks, ascending.
fn spans(references: &[Reference]) -> Vec<(PackId, Range<u64>)> {
    let mut sorted = references.to_vec();
    sorted.sort_unstable();
    let mut spans: Vec<(PackId, Range<u64>)> = Vec::new();
    for reference in sorted {
        let start = u64::from(reference.offset);
        let joins =
            |range: &Range<u64>| start < range.end || (start == range.end && start - range.start < SPAN_BYTES_MAX);
        match spans.last_mut() {
            Some((pack, range)) if *pack == reference.pack && joins(range) => {
                range.end = range.end.max(reference.end())
            }
            _ => spans.push((reference.pack, start..reference.end())),
        }
    }
    spans
}

/// Authenticates a whole pack, which must have at least this size.
pub(crate) fn check_pack(repository: &Repository, name: &str, size_bytes_min: u64) -> Result<(), BackupError> {
    let object = repository.find(name)?;
    let bytes = repository.read(&object, 0..object.size_bytes.max(size_bytes_min))?;
    Cipher::of(&repository.key, name, &bytes).map_err(as_damage)?.check(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_and_repeats_share_a_request() {
        let chunk = |pack, offset, length| Reference { pack: PackId([pack; 16]), offset, length };
        let found = spans(&[chunk(2, 20, 5), chunk(1, 10, 10), chunk(1, 0, 10), chunk(1, 10, 10), chunk(1, 21, 4)]);
        assert_eq!(found, [(PackId([1; 16]), 0..20), (PackId([1; 16]), 21..25), (PackId([2; 16]), 20..25)]);
    }
}
