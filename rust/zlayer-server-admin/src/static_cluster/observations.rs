//! Holds this node's observations of the others behind a lock, and notifies a waiter of changes.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_core::servers::peer_view::{PeerView, StaticRules};
use zlayer_core::time::MonoMs;

use super::peer_lists::IdRanges;

/// The result of the last probe of each other node.
#[derive(Debug)]
pub(super) struct Observations {
    view: Mutex<PeerView>,
    /// The highest feature level that each node supports.
    levels: Mutex<BTreeMap<NodeId, FeatureLevel>>,
    /// For each node, the nodes that it reports as unreachable.
    misses: Mutex<BTreeMap<NodeId, Option<IdRanges>>>,
    notify: Notify,
}

impl Observations {
    pub(super) fn new(rules: StaticRules) -> Self {
        Self {
            view: Mutex::new(PeerView::new(rules)),
            levels: Mutex::default(),
            misses: Mutex::default(),
            notify: Notify::new(),
        }
    }

    /// Record the feature level that a node announces.
    pub(super) fn record_level(&self, id: NodeId, level: FeatureLevel) {
        let mut levels = self.levels.lock().unwrap_or_else(PoisonError::into_inner);
        levels.insert(id, level);
    }

    /// Return the feature level of a node that has answered a probe of this process.
    pub(super) fn probed_feature_level(&self, id: NodeId) -> Option<FeatureLevel> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner).get(&id).copied()
    }

    /// Record the nodes that another node reports as unreachable.
    pub(super) fn record_misses(&self, id: NodeId, runs: Option<IdRanges>) {
        self.misses.lock().unwrap_or_else(PoisonError::into_inner).insert(id, runs);
    }

    /// Return the nodes that another node last reported as unreachable, if it has reported any
    /// list.
    pub(super) fn misses(&self, id: NodeId) -> Option<IdRanges> {
        self.misses.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned().flatten()
    }

    /// Lock the view to read it.
    pub(super) fn view(&self) -> MutexGuard<'_, PeerView> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wait until a node reports a different leader or fails a probe, or until this node has caught
    /// up with a peer.
    pub(super) async fn changed(&self) {
        self.notify.notified().await;
    }

    /// End the wait of [`Observations::changed`].
    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }

    /// See [`PeerView::caught_up`].
    pub(super) fn caught_up(&self, id: NodeId, is_ready: bool) {
        if self.view().caught_up(id, is_ready) {
            self.notify.notify_one();
        }
    }

    /// See [`PeerView::record_success`].
    pub(super) fn record_success(&self, id: NodeId, at: MonoMs, leader: NodeId) {
        let mut view = self.view();
        if view.leader_reported_by(id) != Some(leader) {
            self.notify.notify_one();
        }
        view.record_success(id, at, leader);
    }

    /// See [`PeerView::record_failure`].
    pub(super) fn record_failure(&self, id: NodeId, reason: &str) -> bool {
        let mut view = self.view();
        let had_leader = view.leader_reported_by(id).is_some();
        let is_new = view.record_failure(id, reason);
        if had_leader || is_new {
            self.notify.notify_one();
        }
        is_new
    }
}
