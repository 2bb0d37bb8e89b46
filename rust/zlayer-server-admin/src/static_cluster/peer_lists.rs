//! Compares this node's list of peers with those of the others, so that the list can change on one
//! node at a time.
//!
//! Nodes count each other as alive even if their lists differ. Two rules prevent a second leader:
//!
//! * Where lists differ by one node, that node is *excluded* for as long as a list lacks it: it is
//!   not ready, does not lead, and runs no replicas. So all nodes that take part list each other,
//!   and the majorities of both lists overlap.
//! * A node that meets a list which differs by more, or which it can't compare, does not act as the
//!   leader. It stops nothing: that list may be a mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::record::{LAST_SERVER_ID, NodeId};
use zlayer_requests::answers::members::PeerListsView;

/// Ids as ranges of first and last id. They are compact, since every probe carries them.
pub(super) type IdRanges = Vec<(NodeId, NodeId)>;

/// Compress a set of ids into ranges.
pub(super) fn to_ranges(ids: &BTreeSet<NodeId>) -> IdRanges {
    let mut runs = IdRanges::new();
    for id in ids {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == *id => *last = *id,
            _ => runs.push((*id, *id)),
        }
    }
    runs
}

/// How the list of another node differs from this node's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Difference {
    /// The lists differ in anything, including an address or a label.
    differs: bool,
    /// The lists differ by more than one node.
    is_far: bool,
    /// The other list does not include this node.
    pub(super) lacks_own: bool,
}

/// This node's peer list, and how the probed nodes' lists differ from it.
#[derive(Debug)]
pub(crate) struct PeerLists {
    own_id: NodeId,
    ids: BTreeSet<NodeId>,
    pub(super) hash: String,
    /// An entry for each node that has been probed.
    seen: Mutex<BTreeMap<NodeId, Difference>>,
}

impl PeerLists {
    pub(super) fn new(own_id: NodeId, ids: BTreeSet<NodeId>, hash: String) -> Self {
        Self { own_id, ids, hash, seen: Mutex::default() }
    }

    fn seen(&self) -> MutexGuard<'_, BTreeMap<NodeId, Difference>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the ids in this node's peer list, as ranges.
    pub(super) fn runs(&self) -> IdRanges {
        to_ranges(&self.ids)
    }

    /// Compare another node's list with this one's.
    pub(super) fn compare(&self, hash: &str, runs: &[(NodeId, NodeId)]) -> Difference {
        let differs = hash != self.hash;
        let ids: BTreeSet<NodeId> =
            runs.iter().flat_map(|(first, last)| *first..=LAST_SERVER_ID.min(*last)).collect();
        let apart = ids.difference(&self.ids).count() + self.ids.difference(&ids).count();
        Difference {
            differs: differs || apart > 0,
            is_far: apart > 1,
            lacks_own: !ids.contains(&self.own_id),
        }
    }

    /// Record the result of a probe, which is `None` if the node did not respond. Returns whether
    /// it has changed.
    ///
    /// A list that lacks this node is remembered: a removed node must not take over when it loses
    /// sight of the others.
    pub(super) fn record(&self, id: NodeId, difference: Option<Difference>) -> bool {
        let mut seen = self.seen();
        let kept = || seen.get(&id).filter(|before| before.lacks_own).cloned();
        let current = difference.or_else(kept).unwrap_or_default();
        let before = seen.insert(id, current.clone());
        if current.differs && before.as_ref() != Some(&current) {
            tracing::warn!(
                node = id,
                lacks_this_node = current.lacks_own,
                stops_changes = current.is_far,
                "a node has a different cluster.peers: {} shows what is left to do",
                Advice::new(AdviceVerb::Status, "")
            );
        }
        before != Some(current)
    }

    /// Whether this node may take part: it has probed all others, and is not excluded.
    pub(super) fn is_admitted(&self) -> bool {
        let seen = self.seen();
        seen.len() + 1 >= self.ids.len() && !seen.values().any(excludes)
    }

    /// Whether every list that this node knows of includes this node.
    pub(super) fn is_listed(&self) -> bool {
        !self.seen().values().any(|seen| seen.lacks_own)
    }

    /// Whether the lists are close enough for a leader to act.
    pub(super) fn are_close(&self) -> bool {
        !self.seen().values().any(|seen| seen.is_far)
    }

    /// The differences, for operators; `None` if there are none.
    pub(crate) fn view(&self) -> Option<PeerListsView> {
        let seen = self.seen();
        let ids = |predicate: fn(&Difference) -> bool| -> Vec<NodeId> {
            seen.iter().filter(|(_, seen)| predicate(seen)).map(|(id, _)| *id).collect()
        };
        let view = PeerListsView {
            different: ids(|seen| seen.differs),
            too_different: ids(|seen| seen.is_far),
            excluded_by: ids(excludes),
        };
        (!view.different.is_empty()).then_some(view)
    }
}

fn excludes(seen: &Difference) -> bool {
    seen.lacks_own && !seen.is_far
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lists(own_id: NodeId, ids: &[NodeId]) -> PeerLists {
        PeerLists::new(own_id, ids.iter().copied().collect(), format!("{ids:?}"))
    }

    fn probe(from: &PeerLists, target: &PeerLists) {
        from.record(target.own_id, Some(from.compare(&target.hash, &target.runs())));
    }

    #[test]
    fn a_new_node_is_admitted_once_every_list_includes_it() {
        let (new, old) = ([1, 2, 3, 7], [1, 2, 3]);
        let added = lists(7, &new);
        assert_eq!(added.runs(), [(1, 3), (7, 7)]);
        probe(&added, &lists(1, &new));
        added.record(2, None);
        assert!(!added.is_admitted(), "the list of 3 is not known yet");
        probe(&added, &lists(3, &old));
        assert!(!added.is_admitted() && added.are_close());
        added.record(3, None);
        assert!(!added.is_admitted(), "silence does not admit it");
        probe(&added, &lists(3, &new));
        assert!(added.is_admitted() && added.view().is_none());
    }

    #[test]
    fn existing_nodes_continue_while_lists_differ_by_one_node() {
        let first = lists(1, &[1, 2]);
        probe(&first, &lists(2, &[1, 2, 3]));
        assert!(first.is_admitted() && first.are_close());
        assert_eq!(first.view().map(|view| view.different), Some(vec![2]));
    }

    #[test]
    fn a_list_that_differs_by_more_stops_changes_and_excludes_nobody() {
        let first = lists(1, &[1, 2, 3]);
        probe(&first, &lists(2, &[1, 2, 3]));
        probe(&first, &lists(3, &[1, 2, 3, 4, 5]));
        assert!(first.is_admitted() && !first.are_close());
        first.record(3, None);
        assert!(first.are_close(), "the node with that list was stopped");
        probe(&first, &lists(3, &[3]));
        assert!(first.is_admitted() && !first.are_close() && !first.is_listed());
    }
}
