//! An ordered map and set that compile to much less code than the standard library's.
//!
//! The compiler generates a whole B-tree for every pair of key and value types, and a sort for every `collect()` into one.
//! This project has about 200 such pairs. [`SortedMap`] and [`SortedSet`] have the methods, the order of iteration and the
//! serialized form of `BTreeMap` and `BTreeSet`, but store their entries in sorted vectors of bounded length.

mod encoding;
mod entry;
mod iter;
mod map;
mod position;
mod set;
#[cfg(test)]
mod tests;

pub use entry::{Entry, OccupiedEntry, VacantEntry};
pub use iter::{IntoIter, IntoKeys, Iter, IterMut, Keys, Range, SetRange, Values, ValuesMut};
pub use map::SortedMap;
pub use set::SortedSet;
