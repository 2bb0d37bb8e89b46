//! The map: a sorted vector that is split into chunks.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::{Bound, Index, RangeBounds};

use crate::iter::{IntoIter, IntoKeys, Iter, IterMut, Keys, Range, Values, ValuesMut};
use crate::position::Position;

/// Maximum number of entries in a chunk, and so the most that an insertion or a removal moves.
pub(crate) const CHUNK_MAX: usize = if cfg!(test) { 4 } else { 128 };

/// An ordered map. Its methods behave like those of [`std::collections::BTreeMap`].
///
/// A lookup is two binary searches. Adding or removing a chunk moves one pointer for each later chunk, which is negligible up to
/// a few million entries.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// The entries in ascending order of their keys. No chunk is empty.
    pub(crate) chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

impl<K, V> SortedMap<K, V> {
    /// Create an empty map without allocating.
    pub const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    /// Return the number of entries.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether the map has no entries.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Remove all entries, and free their memory.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Iterate over the entries in order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter::new(Range::new(&self.chunks, Position::START, self.end()), self.len)
    }

    /// Iterate over the entries in order, with mutable values.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut(self.chunks.iter_mut().flatten())
    }

    /// Iterate over the keys in order.
    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    /// Iterate over the values in the order of their keys.
    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    /// Iterate over mutable values in the order of their keys.
    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut(self.iter_mut())
    }

    /// Consume the map, and iterate over its keys in order.
    pub fn into_keys(self) -> IntoKeys<K, V> {
        IntoKeys(self.into_iter())
    }

    /// Consume the map, and iterate over its values in the order of their keys.
    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> + ExactSizeIterator {
        self.into_iter().map(|(_, value)| value)
    }

    /// Return the entry with the lowest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// Return the entry with the highest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Remove and return the entry with the lowest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at(Position::START)) }
    }

    /// Remove the entry with the lowest key if that key satisfies `predicate`, and return its value.
    pub fn pop_first_if(&mut self, predicate: impl FnOnce(&K) -> bool) -> Option<V> {
        let (key, _) = self.first_key_value()?;
        predicate(key).then(|| self.remove_at(Position::START).1)
    }

    /// Keep only the entries for which `keep` returns true. The entries are visited in order.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.retain_dyn(&mut keep);
    }

    /// The body of [`Self::retain`], compiled once for each type of map rather than for each closure.
    fn retain_dyn(&mut self, keep: &mut dyn FnMut(&K, &mut V) -> bool) {
        self.len = 0;
        self.chunks.retain_mut(|chunk| {
            chunk.retain_mut(|(key, value)| keep(key, value));
            shrink_if_sparse(chunk);
            self.len += chunk.len();
            !chunk.is_empty()
        });
        shrink_if_sparse(&mut self.chunks);
    }

    const fn end(&self) -> Position {
        Position { chunk: self.chunks.len(), index: 0 }
    }

    /// Insert an entry at the position that [`Self::find`] has returned for its key.
    pub(crate) fn insert_at(&mut self, position: Position, key: K, value: V) -> &mut V {
        let Position { mut chunk, mut index } = position;
        if position == self.end() {
            // Ascending keys fill each chunk completely.
            match self.chunks.last() {
                Some(last) if last.len() < CHUNK_MAX => (chunk, index) = (chunk - 1, last.len()),
                Some(_) => self.chunks.push(Vec::new()),
                // Many maps never get a second entry.
                None => self.chunks = vec![Vec::with_capacity(1)],
            }
        } else if self.chunks[chunk].len() == CHUNK_MAX {
            let upper_half = self.chunks[chunk].split_off(CHUNK_MAX / 2);
            self.chunks.insert(chunk + 1, upper_half);
            if index > CHUNK_MAX / 2 {
                chunk += 1;
                index -= CHUNK_MAX / 2;
            }
        }
        self.len += 1;
        let entries = &mut self.chunks[chunk];
        entries.insert(index, (key, value));
        &mut entries[index].1
    }

    pub(crate) fn remove_at(&mut self, position: Position) -> (K, V) {
        let chunk = &mut self.chunks[position.chunk];
        let entry = chunk.remove(position.index);
        self.len -= 1;
        if chunk.is_empty() {
            self.chunks.remove(position.chunk);
            shrink_if_sparse(&mut self.chunks);
        } else {
            shrink_if_sparse(chunk);
        }
        entry
    }

    pub(crate) fn value_at(&mut self, position: Position) -> &mut V {
        &mut self.chunks[position.chunk][position.index].1
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Return the position of a key, or as an error the position at which the key belongs.
    pub(crate) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let chunk = count_leading(self.chunks.len(), |chunk| {
            let entries = &self.chunks[chunk];
            entries[entries.len() - 1].0.borrow().cmp(key).is_lt()
        });
        let Some(entries) = self.chunks.get(chunk) else { return Err(self.end()) };
        // The last key of this chunk is not below `key`.
        let index =
            count_leading(entries.len() - 1, |index| entries[index].0.borrow().cmp(key).is_lt());
        let position = Position { chunk, index };
        if entries[index].0.borrow().cmp(key).is_eq() { Ok(position) } else { Err(position) }
    }

    /// Return the position of the first key that is not below `key`.
    fn position_before<Q: Ord + ?Sized>(&self, key: &Q) -> Position
    where
        K: Borrow<Q>,
    {
        let (Ok(position) | Err(position)) = self.find(key);
        position
    }

    /// Return the position of the first key that is above `key`.
    fn position_after<Q: Ord + ?Sized>(&self, key: &Q) -> Position
    where
        K: Borrow<Q>,
    {
        match self.find(key) {
            Ok(Position { chunk, index }) if index + 1 < self.chunks[chunk].len() => {
                Position { chunk, index: index + 1 }
            }
            Ok(Position { chunk, .. }) => Position { chunk: chunk + 1, index: 0 },
            Err(position) => position,
        }
    }

    /// Return the stored key and its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.find(key) else { return None };
        let (key, value) = &self.chunks[position.chunk][position.index];
        Some((key, value))
    }

    /// Return the value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.find(key) else { return None };
        Some(&self.chunks[position.chunk][position.index].1)
    }

    /// Return the value of a key, mutably.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.find(key) else { return None };
        Some(self.value_at(position))
    }

    /// Whether the map has this key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        matches!(self.find(key), Ok(Position { .. }))
    }

    /// Set the value of a key, and return the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(position) => Some(std::mem::replace(self.value_at(position), value)),
            Err(position) => {
                self.insert_at(position, key, value);
                None
            }
        }
    }

    /// Insert an entry, without a search if its key is the highest. Most maps are built in order.
    pub(crate) fn insert_likely_last(&mut self, key: K, value: V) {
        match self.last_key_value() {
            Some((last, _)) if last.cmp(&key).is_ge() => drop(self.insert(key, value)),
            _ => _ = self.insert_at(self.end(), key, value),
        }
    }

    /// Remove a key, and return the stored key and its value.
    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(position) = self.find(key) else { return None };
        Some(self.remove_at(position))
    }

    /// Remove a key, and return its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.remove_entry(key)?.1)
    }

    /// Iterate in order over the entries whose keys are in a range. A range that ends before its start is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let start = match range.start_bound() {
            Bound::Included(key) => self.position_before(key),
            Bound::Excluded(key) => self.position_after(key),
            Bound::Unbounded => Position::START,
        };
        let end = match range.end_bound() {
            Bound::Included(key) => self.position_after(key),
            Bound::Excluded(key) => self.position_before(key),
            Bound::Unbounded => self.end(),
        };
        Range::new(&self.chunks, start, end.max(start))
    }

    /// Return the entry with the highest key that is not above `key`, with a mutable value.
    pub fn floor_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(&K, &mut V)>
    where
        K: Borrow<Q>,
    {
        let (key, value) = match self.position_after(key) {
            Position { chunk, index: 0 } => self.chunks[..chunk].last_mut()?.last_mut()?,
            Position { chunk, index } => &mut self.chunks[chunk][index - 1],
        };
        Some((key, value))
    }

    /// Remove and return the entries from `key` on.
    #[must_use]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let position = self.position_before(key);
        let mut chunks = self.chunks.split_off(position.chunk);
        if position.index > 0 {
            let upper_part = chunks[0].split_off(position.index);
            self.chunks.push(std::mem::replace(&mut chunks[0], upper_part));
        }
        let len = chunks.iter().map(Vec::len).sum();
        self.len -= len;
        Self { chunks, len }
    }

    /// Move all entries of `other` into this map. They replace entries with the same keys.
    pub fn append(&mut self, other: &mut Self) {
        if self.is_empty() {
            std::mem::swap(self, other);
        } else {
            self.extend(std::mem::take(other));
        }
    }
}

/// Return how many of the indexes `0..len` satisfy a predicate that is true up to some index, and false from there on.
#[inline]
fn count_leading(len: usize, is_leading: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = low + (high - low) / 2;
        if is_leading(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// Keep the memory of a vector in proportion to its length.
fn shrink_if_sparse<T>(items: &mut Vec<T>) {
    if items.len() * 4 < items.capacity() {
        items.shrink_to(items.len() * 2);
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for SortedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for SortedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len);
        for entry in self {
            entry.hash(state);
        }
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        let Some(value) = self.get(key) else { panic!("no entry found for key") };
        value
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(*key, *value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        for (key, value) in entries {
            map.insert_likely_last(key, value);
        }
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        IntoIter::new(self.chunks, self.len)
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}
