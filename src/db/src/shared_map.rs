//! A copy-on-write ordered map: clones are very cheap, and share all data until one of them is modified.
//!
//! The map consists of chunks. For every clone in use, a write copies only the list of chunks, one chunk of keys and
//! the record that it changes. So a query about a hundred thousand nodes can be answered from a clone while writes
//! continue.
//!
//! # Invariants
//!
//! - Keys increase strictly, within each chunk and from one chunk to the next.
//! - Each chunk has between one and `CHUNK_MAX` entries.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// Maximum number of entries in a chunk.
const CHUNK_MAX: usize = 256;

/// Consecutive entries.
#[derive(Clone, Debug)]
struct Chunk<K, V> {
    /// Keys above this one belong to later chunks, if there are any.
    bound: K,
    /// Ordered by key; never empty.
    entries: Arc<Vec<(K, Arc<V>)>>,
}

/// An ordered map that is cheap to copy.
#[derive(Debug)]
pub(super) struct SharedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
    /// Where the last key was found, as `chunk * CHUNK_MAX + place`. Usually the same key is looked up several times,
    /// and then the next one.
    hint: AtomicUsize,
}

/// The entries of a map that a reader has seen. It keeps none of them in memory, only their addresses, which a write
/// changes while a weak reference exists.
#[derive(Debug)]
pub(super) struct Seen<K, V> {
    chunks: Vec<SeenChunk<K, V>>,
}

#[derive(Debug)]
struct SeenChunk<K, V> {
    entries: Weak<Vec<(K, Arc<V>)>>,
    values: Vec<Weak<V>>,
}

impl<K, V> Default for Seen<K, V> {
    fn default() -> Self {
        Self { chunks: Vec::new() }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0, hint: AtomicUsize::new(0) }
    }
}

impl<K, V> Clone for SharedMap<K, V> {
    fn clone(&self) -> Self {
        Self { chunks: self.chunks.clone(), len: self.len, hint: self.hint.load(Ordering::Relaxed).into() }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Returns the chunk that contains a key or would get it, and the position in it.
    fn find(&self, key: &K) -> (usize, Result<usize, usize>) {
        let Some((_, bounded)) = self.chunks.split_last() else { return (0, Err(0)) };
        let hint = self.hint.load(Ordering::Relaxed);
        for guess in [hint, hint + 1] {
            let (chunk, place) = (guess / CHUNK_MAX, guess % CHUNK_MAX);
            if self.chunks.get(chunk).and_then(|chunk| chunk.entries.get(place)).is_some_and(|(found, _)| found == key)
            {
                self.hint.store(guess, Ordering::Relaxed);
                return (chunk, Ok(place));
            }
        }
        let chunk = bounded.partition_point(|chunk| chunk.bound < *key);
        let found = self.chunks[chunk].entries.binary_search_by(|(other, _)| other.cmp(key));
        let (Ok(place) | Err(place)) = found;
        self.hint.store(chunk * CHUNK_MAX + place, Ordering::Relaxed);
        (chunk, found)
    }

    fn entries_mut(&mut self, chunk: usize) -> &mut Vec<(K, Arc<V>)> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[chunk].entries)
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub(super) fn get_key_value(&self, key: &K) -> Option<(&K, &V)> {
        let (chunk, Ok(place)) = self.find(key) else { return None };
        let (key, value) = &self.chunks[chunk].entries[place];
        Some((key, value))
    }

    /// Returns the mutable value of a key. A missing value is created.
    pub(super) fn entry(&mut self, key: &K) -> &mut V
    where
        V: Default,
    {
        let (chunk, place) = match self.find(key) {
            (chunk, Ok(place)) => (chunk, place),
            (chunk, Err(place)) => self.insert_at(chunk, place, key.clone(), V::default()),
        };
        Arc::make_mut(&mut self.entries_mut(chunk)[place].1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        match self.find(&key) {
            (chunk, Ok(place)) => self.entries_mut(chunk)[place].1 = Arc::new(value),
            (chunk, Err(place)) => drop(self.insert_at(chunk, place, key, value)),
        }
    }

    /// Inserts an entry where [`Self::find`] missed it, and returns where it is.
    fn insert_at(&mut self, mut chunk: usize, mut place: usize, key: K, value: V) -> (usize, usize) {
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks.is_empty() {
            chunks.push(Chunk { bound: key.clone(), entries: Arc::default() });
        }
        if chunks[chunk].entries.len() >= CHUNK_MAX {
            // Names are usually added in order, so a full chunk at the end is not split.
            let is_last = chunk + 1 == chunks.len() && place == CHUNK_MAX;
            let middle = if is_last { CHUNK_MAX } else { CHUNK_MAX / 2 };
            let full = &mut chunks[chunk];
            let entries = Arc::new(Arc::make_mut(&mut full.entries).split_off(middle));
            let bound = std::mem::replace(&mut full.bound, full.entries[middle - 1].0.clone());
            chunks.insert(chunk + 1, Chunk { bound, entries });
            if place >= middle {
                (chunk, place) = (chunk + 1, place - middle);
            }
        }
        let entries = self.entries_mut(chunk);
        debug_assert!(entries.len() < CHUNK_MAX, "a full chunk must be split first");
        entries.insert(place, (key, Arc::new(value)));
        self.len += 1;
        (chunk, place)
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, Ok(place)) = self.find(key) else { return None };
        let entries = self.entries_mut(chunk);
        let (_, value) = entries.remove(place);
        if entries.is_empty() {
            Arc::make_mut(&mut self.chunks).remove(chunk);
        }
        self.len -= 1;
        Some(Arc::unwrap_or_clone(value))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of entries.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the keys whose values are new since the last call with `seen`. It reads only the chunks that have
    /// changed.
    pub(super) fn unseen(&self, seen: &mut Seen<K, V>) -> Vec<&K> {
        let is_same = |chunk: &Chunk<K, V>, old: &SeenChunk<K, V>| Arc::as_ptr(&chunk.entries) == old.entries.as_ptr();
        if self.chunks.len() == seen.chunks.len() && self.chunks.iter().zip(&seen.chunks).all(|(a, b)| is_same(a, b)) {
            return Vec::new();
        }
        let mut old: BTreeMap<_, _> = seen.chunks.drain(..).map(|chunk| (chunk.entries.as_ptr(), chunk)).collect();
        let mut changed = Vec::new();
        for chunk in self.chunks.iter() {
            seen.chunks.push(old.remove(&Arc::as_ptr(&chunk.entries)).unwrap_or_else(|| {
                changed.push(chunk);
                let values = chunk.entries.iter().map(|(_, value)| Arc::downgrade(value)).collect();
                SeenChunk { entries: Arc::downgrade(&chunk.entries), values }
            }));
        }
        let mut known: Vec<_> = old.values().flat_map(|chunk| &chunk.values).map(Weak::as_ptr).collect();
        known.sort_unstable();
        let entries = changed.into_iter().flat_map(|chunk| chunk.entries.iter());
        entries.filter(|(_, value)| known.binary_search(&Arc::as_ptr(value)).is_err()).map(|(key, _)| key).collect()
    }

    /// Returns all entries in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter()).map(|(key, value)| (key, &**value))
    }

    /// Returns the keys above one that need not exist, or else all keys, in order. It does not visit the others.
    pub(super) fn keys_after<'a>(&'a self, key: Option<&K>) -> impl Iterator<Item = &'a K> + use<'a, K, V> {
        let (chunk, place) = match key.map(|key| self.find(key)) {
            Some((chunk, Ok(place))) => (chunk, place + 1),
            Some((chunk, Err(place))) => (chunk, place),
            None => (0, 0),
        };
        self.chunks[chunk..].iter().flat_map(|chunk| chunk.entries.iter()).skip(place).map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_shared_map_matches_an_ordinary_map_and_its_clones_never_change() {
        let (mut ours, mut theirs) = (SharedMap::<u32, u32>::default(), BTreeMap::new());
        let mut copies = Vec::new();
        let mut random = 1_u32;
        for step in 0..20_000_u32 {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            // First in order, as in an inventory, then at random.
            let key = if step < 2_000 { step } else { (random >> 16) % 5_000 };
            if step > 2_000 && random % 5 < 2 {
                assert_eq!(ours.remove(&key), theirs.remove(&key));
            } else {
                *ours.entry(&key) += step;
                *theirs.entry(key).or_default() += step;
            }
            assert_eq!(ours.get(&key), theirs.get(&key));
            if step % 3_000 == 0 {
                // Whole chunks go, including the first and the last.
                let start = step / 3_000 % 5 * 1_000;
                (start..start + 1_000).for_each(|key| assert_eq!(ours.remove(&key), theirs.remove(&key)));
            }
            if step % 2_500 == 0 {
                copies.push((ours.clone(), theirs.clone()));
            }
        }
        copies.push((ours, theirs));
        for (ours, theirs) in copies {
            assert!(ours.iter().eq(theirs.iter()));
            assert!(ours.chunks.iter().all(|chunk| (1..=CHUNK_MAX).contains(&chunk.entries.len())));
            assert_eq!(ours.len(), theirs.len());
            assert!(ours.keys_after(None).eq(theirs.keys()));
            let next_three = |key: u32| theirs.range(key + 1..).map(|(key, _)| key).take(3);
            assert!((0..5_001).all(|key| ours.keys_after(Some(&key)).take(3).eq(next_three(key))));
            assert!((0..5_000).all(|key| ours.get(&key) == theirs.get(&key)));
        }
    }
}
