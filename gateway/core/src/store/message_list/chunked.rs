//! A list that is sorted by UID and whose clones share their memory.
//!
//! A change copies the affected chunks and the table of chunks: 40 KiB for one message in a million. Invariants: no
//! chunk is empty or has spare capacity, and UIDs ascend strictly.

use std::{ops::Index, sync::Arc};

use securanet_model::{Uid, account::UidSet};

/// Items of a full chunk. In unit tests it is small, so that short lists have many chunks.
const CHUNK_ITEMS_MAX: usize = if cfg!(test) { 4 } else { 1024 };

/// An item of a [`Chunked`] list.
pub trait HasUid: Copy {
    /// The sort key.
    fn uid(&self) -> Uid;
}

impl HasUid for Uid {
    fn uid(&self) -> Uid {
        *self
    }
}

/// Items by ascending UID; positions count from 0. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Chunked<T> {
    chunks: Arc<Vec<Chunk<T>>>,
}

#[derive(Clone, Debug)]
struct Chunk<T> {
    /// Position of the first item in the list.
    start: usize,
    items: Arc<[T]>,
}

impl<T: HasUid> Chunk<T> {
    fn end(&self) -> usize {
        self.start + self.items.len()
    }

    fn last(&self) -> T {
        self.items[self.items.len() - 1]
    }

    /// Whether the set has a UID between the first and the last of this chunk.
    fn overlaps(&self, uids: &UidSet) -> bool {
        let before = uids.ranges().partition_point(|range| range.1 < self.items[0].uid());
        uids.ranges().get(before).is_some_and(|range| range.0 <= self.last().uid())
    }
}

impl<T: HasUid> Chunked<T> {
    /// Number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.chunks.last().map_or(0, Chunk::end)
    }

    /// Whether there are no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The item with the highest UID.
    #[must_use]
    pub fn last(&self) -> Option<T> {
        self.chunks.last().map(Chunk::last)
    }

    /// Number of items with a lower UID.
    #[must_use]
    pub fn count_below(&self, uid: Uid) -> usize {
        self.locate(uid).map_or(self.len(), |(chunk, item)| self.chunks[chunk].start + item)
    }

    /// The position of the item with this UID.
    #[must_use]
    pub fn position(&self, uid: Uid) -> Option<usize> {
        self.find(uid).map(|(chunk, item)| self.chunks[chunk].start + item)
    }

    /// The positions of the items from the first to the last UID.
    #[must_use]
    pub fn positions(&self, (first, last): (Uid, Uid)) -> std::ops::Range<usize> {
        self.count_below(first)..self.position(last).map_or_else(|| self.count_below(last), |position| position + 1)
    }

    /// The items from a position on.
    pub fn iter_from(&self, position: usize) -> impl Iterator<Item = T> + '_ {
        let chunks = self.chunks[self.chunk_at(position)..].iter();
        chunks.flat_map(move |chunk| &chunk.items[position.saturating_sub(chunk.start)..]).copied()
    }

    /// The items with these UIDs.
    pub fn among<'a>(&'a self, uids: &'a UidSet) -> impl Iterator<Item = T> + 'a {
        let positions = uids.ranges().iter().map(|&range| self.positions(range));
        positions.flat_map(|positions| self.iter_from(positions.start).take(positions.len()))
    }

    /// Replaces the item with the same UID, if there is one.
    pub fn replace(&mut self, new: T) {
        if let Some((chunk, item)) = self.find(new.uid()) {
            Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk].items)[item] = new;
        }
    }

    /// Removes the items with these UIDs.
    pub fn remove(&mut self, uids: &UidSet) {
        if uids.is_empty() {
            return;
        }
        let mut chunks: Vec<Chunk<T>> = Vec::with_capacity(self.chunks.len());
        for chunk in self.chunks.iter() {
            let mut items = match chunk.overlaps(uids) {
                true => chunk.items.iter().copied().filter(|item| !uids.contains(item.uid())).collect(),
                false => chunk.items.clone(),
            };
            if items.is_empty() {
                continue;
            }
            // Small neighbours are merged, so that the table of chunks shrinks with the list.
            if let Some(previous) = chunks.pop_if(|previous| previous.items.len() + items.len() <= CHUNK_ITEMS_MAX) {
                items = [&previous.items[..], &items[..]].concat().into();
            }
            chunks.push(Chunk { start: chunks.last().map_or(0, Chunk::end), items });
        }
        self.chunks = Arc::new(chunks);
    }

    /// Whether both use the same memory.
    #[cfg(test)]
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks)
    }

    fn chunk_at(&self, position: usize) -> usize {
        self.chunks.partition_point(|chunk| chunk.end() <= position)
    }

    /// Chunk and index of the first item with this UID or a higher one.
    fn locate(&self, uid: Uid) -> Option<(usize, usize)> {
        let chunk = self.chunks.partition_point(|chunk| chunk.last().uid() < uid);
        Some((chunk, self.chunks.get(chunk)?.items.partition_point(|item| item.uid() < uid)))
    }

    fn find(&self, uid: Uid) -> Option<(usize, usize)> {
        self.locate(uid).filter(|&(chunk, item)| self.chunks[chunk].items[item].uid() == uid)
    }
}

/// The new items must have ascending UIDs above those of the list.
impl<T: HasUid> Extend<T> for Chunked<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, new: I) {
        let mut new = new.into_iter().peekable();
        while new.peek().is_some() {
            let chunks = Arc::make_mut(&mut self.chunks);
            let last = chunks.pop_if(|last| last.items.len() < CHUNK_ITEMS_MAX);
            let before = last.as_ref().map_or(&[][..], |last| &last.items);
            let added: Vec<T> = new.by_ref().take(CHUNK_ITEMS_MAX - before.len()).collect();
            let items = before.iter().copied().chain(added).collect();
            chunks.push(Chunk { start: chunks.last().map_or(0, Chunk::end), items });
        }
    }
}

impl<T: HasUid> FromIterator<T> for Chunked<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut list = Self::default();
        list.extend(items);
        list
    }
}

impl<T> Default for Chunked<T> {
    fn default() -> Self {
        Self { chunks: Arc::default() }
    }
}

impl<T: HasUid> Index<usize> for Chunked<T> {
    type Output = T;

    fn index(&self, position: usize) -> &T {
        let chunk = &self.chunks[self.chunk_at(position)];
        &chunk.items[position - chunk.start]
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::store::test_shards::seeded;

    proptest! {
        #![proptest_config(seeded(200))]

        #[test]
        fn list_behaves_like_a_vector(steps in vec((0..12_u32, vec((0..150_u32, 0..12_u32), 0..4)), 0..12)) {
            let (mut list, mut expected, mut next) = (Chunked::default(), Vec::new(), 1);
            for (added, removed) in steps {
                let (clone, before) = (list.clone(), expected.clone());
                let new = (next..next + added).map(|number| Uid::new(2 * number));
                list.extend(new.clone());
                expected.extend(new);
                next += added;
                let ranges = removed.iter().map(|&(first, more)| (Uid::new(first), Uid::new(first + more)));
                let removed = UidSet::from_ranges(ranges);
                prop_assert!(list.among(&removed).eq(expected.iter().copied().filter(|uid| removed.contains(*uid))));
                list.remove(&removed);
                expected.retain(|uid| !removed.contains(*uid));

                prop_assert!(clone.iter_from(0).eq(before), "a clone does not change");
                prop_assert!((0..list.len()).map(|position| list[position]).eq(expected.iter().copied()));
                prop_assert!(list.chunks.len() <= 2 * list.len() / CHUNK_ITEMS_MAX + 1);
                for uid in (0..2 * next).chain([u32::MAX]).map(Uid::new) {
                    prop_assert_eq!(list.position(uid), expected.binary_search(&uid).ok());
                    prop_assert_eq!(list.count_below(uid), expected.partition_point(|other| *other < uid));
                }
            }
        }
    }

    #[test]
    fn change_copies_only_the_affected_chunks() {
        let list: Chunked<Uid> = (1..=98).map(Uid::new).collect();
        let mut changed = list.clone();
        changed.remove(&UidSet::from_uids([Uid::new(10)]));
        changed.replace(Uid::new(50));
        changed.extend([Uid::new(99)]);
        let pairs = list.chunks.iter().zip(changed.chunks.iter());
        assert_eq!(pairs.filter(|(old, new)| !Arc::ptr_eq(&old.items, &new.items)).count(), 3);
    }
}
