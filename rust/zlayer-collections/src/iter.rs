//! The iterators of the map and the set.

use std::iter::Flatten;
use std::{slice, vec};

use crate::position::Position;

/// An iterator over the entries between two keys.
pub struct Range<'a, K, V> {
    chunks: &'a [Vec<(K, V)>],
    start: Position,
    end: Position,
}

impl<'a, K, V> Range<'a, K, V> {
    pub(crate) fn new(chunks: &'a [Vec<(K, V)>], start: Position, end: Position) -> Self {
        Self { chunks, start, end }
    }
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.start == self.end {
            return None;
        }
        let entries = &self.chunks[self.start.chunk];
        let (key, value) = &entries[self.start.index];
        self.start.index += 1;
        if self.start.index == entries.len() {
            self.start = Position { chunk: self.start.chunk + 1, index: 0 };
        }
        Some((key, value))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.start == self.end {
            return None;
        }
        if self.end.index == 0 {
            self.end.chunk -= 1;
            self.end.index = self.chunks[self.end.chunk].len();
        }
        self.end.index -= 1;
        let (key, value) = &self.chunks[self.end.chunk][self.end.index];
        Some((key, value))
    }
}

impl<K, V> Default for Range<'_, K, V> {
    fn default() -> Self {
        Self::new(&[], Position::START, Position::START)
    }
}

impl<K, V> Clone for Range<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

/// An iterator over the entries of a map.
pub struct Iter<'a, K, V> {
    entries: Range<'a, K, V>,
    remaining: usize,
}

impl<'a, K, V> Iter<'a, K, V> {
    pub(crate) fn new(entries: Range<'a, K, V>, remaining: usize) -> Self {
        Self { entries, remaining }
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self::new(self.entries.clone(), self.remaining)
    }
}

/// An iterator that consumes a map.
pub struct IntoIter<K, V> {
    entries: Flatten<vec::IntoIter<Vec<(K, V)>>>,
    remaining: usize,
}

impl<K, V> IntoIter<K, V> {
    pub(crate) fn new(chunks: Vec<Vec<(K, V)>>, remaining: usize) -> Self {
        Self { entries: chunks.into_iter().flatten(), remaining }
    }
}

/// Implement the iterator traits for a type that counts its `entries` in `remaining`.
macro_rules! counted_iterator {
    ($name:ident<$($generic:tt),+>, $item:ty) => {
        impl<$($generic),+> Iterator for $name<$($generic),+> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                self.remaining = self.remaining.saturating_sub(1);
                self.entries.next()
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.remaining, Some(self.remaining))
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($generic),+> DoubleEndedIterator for $name<$($generic),+> {
            fn next_back(&mut self) -> Option<$item> {
                self.remaining = self.remaining.saturating_sub(1);
                self.entries.next_back()
            }
        }

        impl<$($generic),+> ExactSizeIterator for $name<$($generic),+> {}
    };
}

counted_iterator!(Iter<'a, K, V>, (&'a K, &'a V));
counted_iterator!(IntoIter<K, V>, (K, V));

/// An iterator over the entries of a map, with mutable values.
pub struct IterMut<'a, K, V>(pub(crate) Flatten<slice::IterMut<'a, Vec<(K, V)>>>);

/// An iterator over the keys of a map, or the items of a set.
pub struct Keys<'a, K, V>(pub(crate) Iter<'a, K, V>);

/// An iterator over the values of a map.
pub struct Values<'a, K, V>(pub(crate) Iter<'a, K, V>);

/// An iterator over the mutable values of a map.
pub struct ValuesMut<'a, K, V>(pub(crate) IterMut<'a, K, V>);

/// An iterator that consumes a map and yields its keys, or consumes a set.
pub struct IntoKeys<K, V>(pub(crate) IntoIter<K, V>);

/// An iterator over the items of a set between two bounds.
pub struct SetRange<'a, T>(pub(crate) Range<'a, T, ()>);

/// Implement the iterator traits for a type that yields a part of each entry of the iterator that it wraps.
macro_rules! projecting_iterator {
    ($name:ident<$($generic:tt),+>, $item:ty, |$entry:pat_param| $part:expr) => {
        impl<$($generic),+> Iterator for $name<$($generic),+> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                let $entry = self.0.next()?;
                Some($part)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                self.0.size_hint()
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($generic),+> DoubleEndedIterator for $name<$($generic),+> {
            fn next_back(&mut self) -> Option<$item> {
                let $entry = self.0.next_back()?;
                Some($part)
            }
        }
    };
}

projecting_iterator!(IterMut<'a, K, V>, (&'a K, &'a mut V), |(key, value)| (key, value));
projecting_iterator!(Keys<'a, K, V>, &'a K, |(key, _)| key);
projecting_iterator!(Values<'a, K, V>, &'a V, |(_, value)| value);
projecting_iterator!(ValuesMut<'a, K, V>, &'a mut V, |(_, value)| value);
projecting_iterator!(IntoKeys<K, V>, K, |(key, _)| key);
projecting_iterator!(SetRange<'a, T>, &'a T, |(item, ())| item);

impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
impl<K, V> ExactSizeIterator for Values<'_, K, V> {}
impl<K, V> ExactSizeIterator for IntoKeys<K, V> {}

impl<K, V> Clone for Keys<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K, V> Clone for Values<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}
