//! A set of task indexes, kept as ranges.

use serde::{Deserialize, Serialize};

/// Maximum number of task ranges in a request. A run tracks the same number of ranges of failed
/// tasks.
pub const RANGES_MAX: usize = 10_000;

/// Indexes of tasks: the first and the last of each range, in order. Ranges neither overlap nor
/// touch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IndexSet(Vec<(u32, u32)>);

impl IndexSet {
    /// Build a set from the inclusive ranges of a request, and validate them for a run of `count`
    /// tasks.
    ///
    /// # Errors
    /// A description of what is wrong with the ranges.
    pub fn checked(ranges: &[[u32; 2]], count: u32) -> Result<Self, String> {
        if ranges.is_empty() || ranges.len() > RANGES_MAX {
            return Err(format!("1 to {RANGES_MAX} indexes or ranges, got {}", ranges.len()));
        }
        let checked = ranges.iter().map(|&[first, last]| {
            if first > last {
                Err(format!("the range {first}-{last} is backwards: write {last}-{first}"))
            } else if last >= count {
                let highest = count.saturating_sub(1);
                Err(format!("there is no task {last}: the job has tasks 0 to {highest}"))
            } else {
                Ok((first, last))
            }
        });
        checked.collect()
    }

    /// Add the indexes `first..=last`.
    pub fn insert(&mut self, first: u32, last: u32) {
        let from = self.0.partition_point(|(_, end)| end.saturating_add(1) < first);
        let to = self.0.partition_point(|(begin, _)| *begin <= last.saturating_add(1));
        let touched = self.0.drain(from..to);
        let joined = touched
            .fold((first, last), |joined, range| (joined.0.min(range.0), joined.1.max(range.1)));
        self.0.insert(from, joined);
    }

    /// Remove the indexes `first..=last`.
    pub fn remove(&mut self, first: u32, last: u32) {
        let from = self.0.partition_point(|(_, end)| *end < first);
        let to = self.0.partition_point(|(begin, _)| *begin <= last);
        let touched = &self.0[from..to];
        let before =
            touched.first().filter(|range| range.0 < first).map(|range| (range.0, first - 1));
        let after = touched.last().filter(|range| range.1 > last).map(|range| (last + 1, range.1));
        self.0.splice(from..to, before.into_iter().chain(after));
    }

    /// Whether the set contains this index.
    pub fn contains(&self, index: u32) -> bool {
        let position = self.0.partition_point(|(_, last)| *last < index);
        self.0.get(position).is_some_and(|(first, _)| *first <= index)
    }

    /// Return the parts of the set's ranges that lie within `first..=last`.
    pub fn within(&self, first: u32, last: u32) -> impl Iterator<Item = (u32, u32)> {
        let from = self.0.partition_point(|(_, end)| *end < first);
        let touched = self.0[from..].iter().take_while(move |range| range.0 <= last);
        touched.map(move |range| (range.0.max(first), range.1.min(last)))
    }

    /// Whether the set contains any index in `first..=last`.
    pub fn overlaps(&self, first: u32, last: u32) -> bool {
        self.within(first, last).next().is_some()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Return the number of indexes.
    pub fn count(&self) -> u32 {
        self.0.iter().map(|(first, last)| last - first + 1).sum()
    }

    /// Return the first and the last index of each range.
    pub fn ranges(&self) -> &[(u32, u32)] {
        &self.0
    }
}

impl FromIterator<(u32, u32)> for IndexSet {
    fn from_iter<T: IntoIterator<Item = (u32, u32)>>(ranges: T) -> Self {
        let mut set = Self::default();
        for (first, last) in ranges {
            set.insert(first, last);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::IndexSet;

    proptest! {
        #[test]
        fn matches_a_model_set_and_uses_the_fewest_ranges(
            added in prop::collection::vec((0..60u32, 0..5u32), 0..30),
            removed in prop::collection::vec((0..60u32, 0..5u32), 0..5),
        ) {
            let mut set = IndexSet::default();
            let mut model = BTreeSet::new();
            for (first, extra) in added {
                set.insert(first, first + extra);
                model.extend(first..=first + extra);
            }
            for (first, extra) in removed {
                set.remove(first, first + extra);
                model.retain(|index| !(first..=first + extra).contains(index));
            }
            prop_assert_eq!(set.count() as usize, model.len());
            prop_assert!((0..70).all(|index| set.contains(index) == model.contains(&index)));
            prop_assert!(set.ranges().is_sorted_by(|range, next| range.1 + 1 < next.0));
        }
    }
}
