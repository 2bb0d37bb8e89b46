//! [`SortedMap::entry`] and its result.

use crate::map::SortedMap;
use crate::position::Position;

/// The place of one key in a map.
pub enum Entry<'a, K, V> {
    /// The map has the key.
    Occupied(OccupiedEntry<'a, K, V>),
    /// The map does not have the key.
    Vacant(VacantEntry<'a, K, V>),
}

/// The place of a key that a map has.
pub struct OccupiedEntry<'a, K, V> {
    pub(crate) map: &'a mut SortedMap<K, V>,
    pub(crate) position: Position,
}

/// The place of a key that a map does not have.
pub struct VacantEntry<'a, K, V> {
    pub(crate) map: &'a mut SortedMap<K, V>,
    pub(crate) position: Position,
    pub(crate) key: K,
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Look up a key in order to change or insert its value.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.find(&key) {
            Ok(position) => Entry::Occupied(OccupiedEntry { map: self, position }),
            Err(position) => Entry::Vacant(VacantEntry { map: self, position, key }),
        }
    }
}

impl<'a, K, V> Entry<'a, K, V> {
    /// Return the value, after inserting `default` if there is none.
    pub fn or_insert(self, default: V) -> &'a mut V {
        self.or_insert_with(|| default)
    }

    /// Return the value, after inserting the result of `default` if there is none.
    pub fn or_insert_with(self, default: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => entry.insert(default()),
        }
    }

    /// Return the value, after inserting the type's default if there is none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    /// Change the value if there is one.
    #[expect(clippy::return_self_not_must_use, reason = "it is also called for its effect alone")]
    pub fn and_modify(mut self, modify: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            modify(entry.get_mut());
        }
        self
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    /// Return the value.
    pub fn get_mut(&mut self) -> &mut V {
        self.map.value_at(self.position)
    }

    /// Return the value for as long as the map is borrowed.
    pub fn into_mut(self) -> &'a mut V {
        self.map.value_at(self.position)
    }

    /// Remove the entry, and return its value.
    pub fn remove(self) -> V {
        self.map.remove_at(self.position).1
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    /// Insert the key with a value.
    pub fn insert(self, value: V) -> &'a mut V {
        self.map.insert_at(self.position, self.key, value)
    }
}
