//! Assignments of one node, as the servers keep them.

use std::collections::{BTreeSet, VecDeque};

use super::item::Assignment;
use super::update::Update;

/// Number of changes retained per node. A worker that missed more gets a snapshot, which is seldom
/// larger.
pub const HISTORY_MAX: usize = 256;

/// When `items` is full, its capacity grows by its length divided by this number. Doubling the
/// capacity would leave a third of a server's largest table unused.
const GROWTH_SHARE: usize = 8;

/// Replicas that one node has to run, with their history.
#[derive(Debug, Clone, Default)]
pub struct NodeAssignments {
    /// Sorted by fence. A new replica has the highest fence, so a vector is as fast as a tree, in
    /// half the memory.
    items: Vec<Assignment>,
    /// The fence (unique number) of each of `items`, in the same order. Each report of the node's
    /// worker is compared with this list.
    fences: Vec<u64>,
    /// Number of `items` that belong to a job, and so have a `lane` of tasks.
    lanes: usize,
    revision: u64,
    /// The changes after the revision `compacted`: for each, its revision and the fence of the
    /// replica that changed.
    history: VecDeque<(u64, u64)>,
    compacted: u64,
}

impl NodeAssignments {
    /// Restore a node's assignments from a log snapshot, without their change history.
    pub fn restored(revision: u64, items: impl IntoIterator<Item = Assignment>) -> Self {
        let mut items: Vec<Assignment> = items.into_iter().collect();
        items.sort_by_key(|item| item.fence);
        items.dedup_by_key(|item| item.fence);
        items.shrink_to_fit();
        let fences = items.iter().map(|item| item.fence).collect();
        let lanes = items.iter().filter(|item| item.lane.is_some()).count();
        Self { items, fences, lanes, revision, history: VecDeque::new(), compacted: revision }
    }

    /// Add or replace an assignment. `revision` must not decrease; several changes may share a
    /// revision.
    pub fn set(&mut self, revision: u64, item: Assignment) {
        self.record_change(revision, item.fence);
        self.lanes += usize::from(item.lane.is_some());
        match self.fences.binary_search(&item.fence) {
            Ok(index) => {
                let before = std::mem::replace(&mut self.items[index], item);
                self.lanes -= usize::from(before.lane.is_some());
            }
            Err(index) => {
                if self.items.len() == self.items.capacity() {
                    let additional = 1 + self.items.len() / GROWTH_SHARE;
                    self.items.reserve_exact(additional);
                    self.fences.reserve_exact(additional);
                }
                self.fences.insert(index, item.fence);
                self.items.insert(index, item);
            }
        }
    }

    /// Unassign these replicas in a single pass.
    pub fn remove(&mut self, revision: u64, fences: &BTreeSet<u64>) {
        for fence in fences {
            if let Some(item) = self.get(*fence) {
                self.lanes -= usize::from(item.lane.is_some());
                self.record_change(revision, *fence);
            }
        }
        self.items.retain(|item| !fences.contains(&item.fence));
        self.fences.retain(|fence| !fences.contains(fence));
        if self.items.len() < self.items.capacity() / 2 {
            self.items.shrink_to_fit();
            self.fences.shrink_to_fit();
        }
    }

    /// Raise the revision. The next update has this fence: with its assignment, or as removed.
    pub(crate) fn record_change(&mut self, revision: u64, fence: u64) {
        self.revision = self.revision.max(revision);
        if self.history.len() == HISTORY_MAX
            && let Some((revision, _)) = self.history.pop_front()
        {
            self.compacted = revision;
        }
        self.history.push_back((self.revision, fence));
    }

    /// Return the update for a worker at this revision; none if the worker is up to date.
    pub fn since(&self, revision: u64) -> Option<Update> {
        if revision == self.revision {
            return None;
        }
        // A revision ahead of ours dates from before the log was restored from a backup.
        if revision < self.compacted || revision > self.revision {
            return Some(self.snapshot());
        }
        let first_unseen = self.history.partition_point(|(changed, _)| *changed <= revision);
        let changed: BTreeSet<u64> =
            self.history.range(first_unseen..).map(|(_, fence)| *fence).collect();
        let (set, removed): (Vec<u64>, Vec<u64>) =
            changed.into_iter().partition(|fence| self.get(*fence).is_some());
        let set = set.iter().filter_map(|fence| self.get(*fence).cloned()).collect();
        Some(Update::Delta { from: revision, to: self.revision, set, removed })
    }

    /// Return a snapshot of all assignments.
    pub fn snapshot(&self) -> Update {
        Update::Snapshot { to: self.revision, set: self.items.clone() }
    }

    /// Revision of the last change.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// All replicas in order of their fences.
    pub fn items(&self) -> impl Iterator<Item = &Assignment> {
        self.items.iter()
    }

    /// Return the fences of all replicas, in order.
    pub fn fences(&self) -> &[u64] {
        &self.fences
    }

    /// Return the replica with this fence.
    pub fn get(&self, fence: u64) -> Option<&Assignment> {
        self.items.get(self.fences.binary_search(&fence).ok()?)
    }

    /// Whether any of the node's replicas belongs to a job.
    pub fn has_lanes(&self) -> bool {
        self.lanes > 0
    }
}
