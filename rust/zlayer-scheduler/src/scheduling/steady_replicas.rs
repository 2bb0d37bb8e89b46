//! The steady replicas: those for which reports need no processing while they stay healthy.
//!
//! A report lists all replicas of its node, and nearly all are unchanged. Merging sorted lists of
//! fences finds the changed ones without a lookup in any fleet-wide map.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;

/// For each node, the sorted fences of its steady replicas: service replicas that count as healthy,
/// and whose last status was [`super::ReplicaStatus::healthy`]. That status is not stored for them.
#[derive(Debug, Clone, Default)]
pub(super) struct Steady(BTreeMap<NodeId, Vec<u64>>);

impl Steady {
    pub(super) fn insert(&mut self, node: NodeId, fence: u64) {
        let fences = self.0.entry(node).or_default();
        if let Err(index) = fences.binary_search(&fence) {
            fences.insert(index, fence);
        }
    }

    /// Remove a replica; return whether it was steady.
    pub(super) fn remove(&mut self, node: NodeId, fence: u64) -> bool {
        let Some(fences) = self.0.get_mut(&node) else { return false };
        fences.binary_search(&fence).map(|index| fences.remove(index)).is_ok()
    }

    /// Remove the replicas of a node, and return them.
    pub(super) fn take(&mut self, node: NodeId) -> Vec<u64> {
        self.0.remove(&node).unwrap_or_default()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.0.iter().flat_map(|(node, fences)| fences.iter().map(|fence| (*node, *fence)))
    }

    /// Return the `assigned` fences of a node except those that are steady and still `healthy`.
    /// Both are sorted.
    pub(super) fn others(&self, node: NodeId, assigned: &[u64], mut healthy: &[u64]) -> Vec<u64> {
        let mut steady = self.0.get(&node).map_or(&[][..], Vec::as_slice);
        let mut others = Vec::new();
        for &fence in assigned {
            if !(skip_to(&mut steady, fence) && skip_to(&mut healthy, fence)) {
                others.push(fence);
            }
        }
        others
    }
}

/// Drop the fences up to this one from a sorted list; return whether it was among them.
fn skip_to(fences: &mut &[u64], fence: u64) -> bool {
    while let [first, rest @ ..] = *fences
        && *first <= fence
    {
        *fences = rest;
        if *first == fence {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn merge_matches_a_linear_search(
            assigned in btree_set(0..30_u64, 0..30),
            before in btree_set(0..30_u64, 0..30),
            healthy in btree_set(0..30_u64, 0..30),
        ) {
            let mut steady = Steady::default();
            before.iter().rev().for_each(|fence| steady.insert(7, *fence));
            let is_other = |fence: &u64| !before.contains(fence) || !healthy.contains(fence);
            let expected: Vec<u64> = assigned.iter().copied().filter(is_other).collect();
            let actual = steady.others(7, &Vec::from_iter(assigned), &Vec::from_iter(healthy));
            prop_assert_eq!(actual, expected);
        }
    }
}
