//! Assignments by node, derived from the services: what servers send to workers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::assignment::{Assignment, NodeAssignments};
use crate::record::NodeId;
use crate::service::ServiceRecord;

/// Number of changes retained for finding the nodes that changed since an entry. A server checks
/// after every entry.
const CHANGES_MAX: usize = 65_536;

/// Assignments by node.
#[derive(Debug, Clone, Default)]
pub(super) struct AssignmentIndex {
    nodes: BTreeMap<NodeId, Arc<NodeAssignments>>,
    /// The entry index and the node of each change after `truncated_at`.
    changes: VecDeque<(u64, NodeId)>,
    truncated_at: u64,
}

impl AssignmentIndex {
    /// Build the index from a snapshot.
    ///
    /// # Arguments
    /// * `revisions` - the index of the last change of each node that ever had one.
    pub(super) fn restored(
        index: u64,
        revisions: Vec<(NodeId, u64)>,
        services: &BTreeMap<u64, Arc<ServiceRecord>>,
    ) -> Self {
        let mut items: BTreeMap<NodeId, Vec<Assignment>> = BTreeMap::new();
        for service in services.values() {
            for (slot, replica) in service.replicas() {
                let item = Assignment::for_replica(service, slot, replica);
                items.entry(replica.grant.node).or_default().push(item);
            }
        }
        let restore = |(node, revision)| {
            let items = items.remove(&node).unwrap_or_default();
            (node, Arc::new(NodeAssignments::restored(revision, items)))
        };
        let nodes = revisions.into_iter().map(restore).collect();
        Self { nodes, changes: VecDeque::new(), truncated_at: index }
    }

    /// Return the log index of the last change to each node's assignments. Nodes that never had an
    /// assignment are left out.
    pub(super) fn revisions(&self) -> Vec<(NodeId, u64)> {
        self.nodes.iter().map(|(node, assigned)| (*node, assigned.revision())).collect()
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Arc<NodeAssignments>> {
        self.nodes.get(&node)
    }

    pub(super) fn set(&mut self, index: u64, node: NodeId, item: Assignment) {
        Arc::make_mut(self.nodes.entry(node).or_default()).set(index, item);
        self.record_change(index, node);
    }

    /// Remove replicas, each given by its node and its fence.
    pub(super) fn remove(&mut self, index: u64, replicas: impl IntoIterator<Item = (NodeId, u64)>) {
        let mut by_node: BTreeMap<NodeId, BTreeSet<u64>> = BTreeMap::new();
        for (node, fence) in replicas {
            by_node.entry(node).or_default().insert(fence);
        }
        for (node, fences) in by_node {
            if let Some(assigned) = self.nodes.get_mut(&node) {
                Arc::make_mut(assigned).remove(index, &fences);
                self.record_change(index, node);
            }
        }
    }

    /// Have an update sent to a node whose replicas are unchanged. `fence` is that of no replica.
    pub(super) fn touch(&mut self, index: u64, node: NodeId, fence: u64) {
        Arc::make_mut(self.nodes.entry(node).or_default()).record_change(index, fence);
        self.record_change(index, node);
    }

    pub(super) fn remove_node(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    fn record_change(&mut self, index: u64, node: NodeId) {
        if self.changes.back() != Some(&(index, node)) {
            self.changes.push_back((index, node));
        }
        while self.changes.len() > CHANGES_MAX {
            if let Some((index, _)) = self.changes.pop_front() {
                self.truncated_at = index;
            }
        }
    }

    /// Index of the last entry that may have changed an assignment.
    pub(super) fn last_change(&self) -> u64 {
        self.changes.back().map_or(self.truncated_at, |(index, _)| *index)
    }

    /// Return the nodes whose assignments changed after an entry; `None` if the history is too
    /// short, so the caller must check all nodes.
    pub(super) fn changed_after(&self, index: u64) -> Option<BTreeSet<NodeId>> {
        if index < self.truncated_at {
            return None;
        }
        let start = self.changes.partition_point(|(changed, _)| *changed <= index);
        Some(self.changes.range(start..).map(|(_, node)| *node).collect())
    }

    /// Nodes that ever had an assignment.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }
}
