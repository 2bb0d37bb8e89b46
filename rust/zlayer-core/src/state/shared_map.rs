//! An ordered copy-on-write map. Clones share their chunks, so cloning even a large state is cheap.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Maximum number of entries per chunk; a larger chunk is split. The size balances two costs: the
/// first change after a clone copies a chunk, and a clone copies one pointer per chunk.
const CHUNK_MAX: usize = 256;

/// A chunk with at most this many entries is merged into its neighbour.
const CHUNK_MIN: usize = CHUNK_MAX / 8;

/// An ordered map of shared chunks.
#[derive(Debug, Clone)]
pub(super) struct SharedMap<K, V> {
    /// Each chunk is keyed by a lower bound: at most its first key, and above all keys of the
    /// previous chunk.
    chunks: BTreeMap<K, Arc<BTreeMap<K, V>>>,
    len: usize,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: BTreeMap::new(), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Return the number of entries.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Return the chunk that has the key, if any does.
    fn chunk<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&Arc<BTreeMap<K, V>>>
    where
        K: Borrow<Q>,
    {
        let upto = (Bound::Unbounded, Bound::Included(key));
        self.chunks.range::<Q, _>(upto).next_back().map(|(_, chunk)| chunk)
    }

    /// Like [`Self::chunk`], but mutably and with the chunk's bound.
    fn chunk_mut<'a, Q: Ord + ?Sized>(
        chunks: &'a mut BTreeMap<K, Arc<BTreeMap<K, V>>>,
        key: &Q,
    ) -> Option<(&'a K, &'a mut Arc<BTreeMap<K, V>>)>
    where
        K: Borrow<Q>,
    {
        chunks.range_mut::<Q, _>((Bound::Unbounded, Bound::Included(key))).next_back()
    }

    /// Return the value of a key.
    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.chunk(key)?.get(key)
    }

    /// Return the stored key that equals `key`.
    pub(super) fn get_key<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&K>
    where
        K: Borrow<Q>,
    {
        self.chunk(key)?.get_key_value(key).map(|(key, _)| key)
    }

    /// Return whether there is such a key.
    pub(super) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Return a mutable reference to the value of a key.
    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (_, chunk) = Self::chunk_mut(&mut self.chunks, key)?;
        // Check first, so that a miss does not copy a shared chunk.
        if !chunk.contains_key(key) {
            return None;
        }
        Arc::make_mut(chunk).get_mut(key)
    }

    /// Set the value of a key, and return the previous value.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.replace(key, value).map(|(_, value)| value)
    }

    /// Store an entry in place of the one with an equal key, and return that one.
    pub(super) fn replace(&mut self, key: K, value: V) -> Option<(K, V)> {
        if self.chunks.first_key_value().is_none_or(|(first, _)| key < *first) {
            let first = self.chunks.pop_first().map(|(_, chunk)| chunk);
            self.chunks.insert(key.clone(), first.unwrap_or_default());
        }
        let (_, chunk) = Self::chunk_mut::<K>(&mut self.chunks, &key)?;
        let chunk = Arc::make_mut(chunk);
        let before = chunk.remove_entry(&key);
        chunk.insert(key, value);
        self.len += usize::from(before.is_none());
        if chunk.len() > CHUNK_MAX
            && let Some(middle) = chunk.keys().nth(CHUNK_MAX / 2).cloned()
        {
            let upper = chunk.split_off(&middle);
            self.chunks.insert(middle, Arc::new(upper));
        }
        before
    }

    /// Remove a key; return its value.
    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.remove_entry(key).map(|(_, value)| value)
    }

    /// Remove a key; return the stored key and its value.
    pub(super) fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let (bound, chunk) = Self::chunk_mut(&mut self.chunks, key)?;
        if !chunk.contains_key(key) {
            return None;
        }
        let chunk = Arc::make_mut(chunk);
        let removed = chunk.remove_entry(key);
        self.len -= 1;
        if chunk.len() <= CHUNK_MIN {
            let bound = bound.clone();
            self.join(&bound);
        }
        removed
    }

    /// Merge a short chunk into the previous one if both fit, so that the number of chunks stays
    /// proportional to the number of entries.
    fn join(&mut self, bound: &K) {
        let Some(chunk) = self.chunks.get(bound).cloned() else { return };
        if chunk.is_empty() {
            self.chunks.remove(bound);
            return;
        }
        let before = (Bound::Unbounded, Bound::Excluded(bound));
        let Some((previous, _)) = self.chunks.range(before).next_back() else { return };
        let previous = previous.clone();
        if let Some(neighbour) = self.chunks.get_mut(&previous)
            && neighbour.len() + chunk.len() <= CHUNK_MAX / 2
        {
            let entries = chunk.iter().map(|(key, value)| (key.clone(), value.clone()));
            Arc::make_mut(neighbour).extend(entries);
            self.chunks.remove(bound);
        }
    }

    /// Return the entries from a key on, in order.
    pub(super) fn range_from<'a, Q: Ord + ?Sized>(
        &'a self,
        from: Bound<&Q>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let mut chunks = self.chunks_from(from);
        let part = chunks.next().map(|(_, chunk)| chunk.range::<Q, _>((from, Bound::Unbounded)));
        part.into_iter().flatten().chain(chunks.flat_map(|(_, chunk)| chunk.iter()))
    }

    /// Return the chunks that may have keys from `from` on, with their bounds.
    fn chunks_from<'a, Q: Ord + ?Sized>(
        &'a self,
        from: Bound<&Q>,
    ) -> impl Iterator<Item = (&'a K, &'a Arc<BTreeMap<K, V>>)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let first = match from {
            Bound::Included(key) | Bound::Excluded(key) => {
                let upto = (Bound::Unbounded, Bound::Included(key));
                self.chunks.range::<Q, _>(upto).next_back().map(|(bound, _)| bound)
            }
            Bound::Unbounded => None,
        };
        let first = first.map_or(Bound::Unbounded, Bound::Included);
        self.chunks.range::<K, _>((first, Bound::Unbounded))
    }

    /// Clone the chunks that hold the first `count` keys from `from` on, as far as keys are
    /// `within` a range. The result may have further keys at both ends.
    pub(super) fn clone_range<Q: Ord + ?Sized>(
        &self,
        from: Bound<&Q>,
        within: impl Fn(&K) -> bool,
        count: usize,
    ) -> Self
    where
        K: Borrow<Q>,
    {
        let mut part = Self::default();
        for (bound, chunk) in self.chunks_from(from) {
            // The first chunk may have nothing but keys before `from`.
            let is_complete = part.len.saturating_sub(CHUNK_MAX) >= count || !within(bound);
            if part.len > 0 && is_complete {
                break;
            }
            part.len += chunk.len();
            part.chunks.insert(bound.clone(), Arc::clone(chunk));
        }
        part
    }

    /// Count the keys that are `within` one range. Only the first and the last chunk may have keys
    /// outside of it, as in the result of [`Self::clone_range`].
    pub(super) fn count_within(&self, within: impl Fn(&K) -> bool) -> usize {
        let mut chunks = self.chunks.values();
        let ends = [chunks.next(), chunks.next_back()].into_iter().flatten();
        self.len - ends.flat_map(|chunk| chunk.keys()).filter(|key| !within(key)).count()
    }

    /// Return all entries, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.values().flat_map(|chunk| chunk.iter())
    }

    /// Return all keys, in order.
    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Return all values, by key.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Return mutable references to all values, in key order. Copies every chunk that is shared
    /// with a clone.
    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.chunks.values_mut().flat_map(|chunk| Arc::make_mut(chunk).values_mut())
    }

    /// Keep only the entries for which `keep` returns true.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&K, &V) -> bool) {
        let kept: Vec<_> = self.iter().filter(|(key, value)| keep(key, value)).collect();
        *self = kept.into_iter().map(|(key, value)| (key.clone(), value.clone())).collect();
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        // Sorting and then filling whole nodes takes a fraction of the time of single insertions.
        let sorted: BTreeMap<K, V> = entries.into_iter().collect();
        let mut map = Self { chunks: BTreeMap::new(), len: sorted.len() };
        let mut add_chunk = |chunk: BTreeMap<K, V>| {
            let bound = chunk.keys().next().cloned();
            map.chunks.extend(bound.map(|bound| (bound, Arc::new(chunk))));
        };
        if sorted.len() <= CHUNK_MAX {
            add_chunk(sorted);
        } else {
            let mut rest = sorted.into_iter();
            while rest.len() > 0 {
                add_chunk(rest.by_ref().take(CHUNK_MAX).collect());
            }
        }
        map
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
        fn check(&self) {
            let mut bounds = self.chunks.keys().skip(1);
            for (bound, chunk) in &self.chunks {
                assert!(!chunk.is_empty() && chunk.len() <= CHUNK_MAX);
                let next = bounds.next();
                assert!(chunk.keys().all(|key| key >= bound && next.is_none_or(|next| key < next)));
            }
            assert_eq!(self.len, self.iter().count());
        }
    }

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(steps in prop::collection::vec((0..2_000_u32, 0..5_u8), 1..4_000)) {
            let mut map = SharedMap::default();
            let mut model = BTreeMap::new();
            let mut copies = Vec::new();
            for (index, (key, step)) in steps.into_iter().enumerate() {
                match step {
                    0..=2 => prop_assert_eq!(map.insert(key, index), model.insert(key, index)),
                    3 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    _ => {
                        let actual = map.get_mut(&key);
                        let expected = model.get_mut(&key);
                        prop_assert_eq!(actual.is_some(), expected.is_some());
                        if let (Some(actual), Some(expected)) = (actual, expected) {
                            (*actual, *expected) = (index, index);
                        }
                    }
                }
                if index % 1_000 == 0 {
                    copies.push((map.clone(), model.clone()));
                }
            }
            copies.push((map, model));
            // Later changes have not reached the copies.
            for (map, model) in copies {
                map.check();
                prop_assert!(map.iter().eq(model.iter()));
                for from in [Bound::Unbounded, Bound::Included(&700), Bound::Excluded(&700)] {
                    let expected = model.range((from, Bound::Unbounded));
                    prop_assert!(map.range_from(from).eq(expected));
                }
            }
        }
    }

    #[test]
    fn removals_merge_chunks() {
        let mut map: SharedMap<u32, ()> = (0..10_000).map(|key| (key, ())).collect();
        let chunk_count = map.chunks.len();
        assert!(chunk_count <= 10_000 / (CHUNK_MAX / 2) + 1, "{chunk_count}");
        for key in (0..10_000).filter(|key| key % 100 != 0) {
            map.remove(&key);
        }
        map.check();
        assert!(map.chunks.len() <= 10, "{} chunks for {}", map.chunks.len(), map.len());
        map.retain(|key, ()| *key < 1_000);
        map.check();
        assert_eq!(map.len(), 10);
    }

    #[test]
    fn a_cloned_range_has_its_keys_and_few_others() {
        let map: SharedMap<u32, ()> = (0..10_000).map(|key| (key, ())).collect();
        for range in [0..0, 5..6, 127..129, 128..4_000, 9_990..20_000] {
            let within = |key: &u32| range.contains(key);
            let from = Bound::Included(&range.start);
            let expected = map.keys().filter(|key| within(key)).count();
            assert_eq!(map.clone_range(from, within, usize::MAX).count_within(within), expected);
            let first = map.clone_range(from, within, 300);
            assert!(first.count_within(within) >= expected.min(300) && first.len() < 1_000);
        }
    }

    #[test]
    fn a_change_after_a_clone_copies_one_chunk() {
        let mut map: SharedMap<u32, u32> = (0..10_000).map(|key| (key, key)).collect();
        let copy = map.clone();
        map.insert(5_000, 0);
        assert_eq!(map.get_mut(&20_000), None);
        let pairs = copy.chunks.values().zip(map.chunks.values());
        assert_eq!(pairs.filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 1);
        assert_eq!(copy.get(&5_000), Some(&5_000));
    }
}
