//! Tracks the nodes' processes that have announced that they are stopping.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;
use zlayer_core::record::NodeId;

/// The nodes whose process has announced that it is stopping.
#[derive(Debug, Default)]
pub struct Departures {
    /// Whether this node has announced that it is stopping.
    has_left: AtomicBool,
    /// The incarnation of each other node that has announced that it is stopping.
    others: watch::Sender<BTreeMap<NodeId, u64>>,
}

impl Departures {
    /// Record that a process of another node is stopping.
    pub fn record(&self, node: NodeId, incarnation: u64) {
        self.others.send_modify(|all| {
            all.insert(node, incarnation);
        });
    }

    /// Record that this process is stopping.
    pub(super) fn record_own(&self) {
        self.has_left.store(true, Ordering::Release);
    }

    /// Whether this node has told the others that it stops.
    pub(super) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Acquire)
    }

    /// Subscribe to the departures of other nodes.
    pub(super) fn watch(&self) -> watch::Receiver<BTreeMap<NodeId, u64>> {
        self.others.subscribe()
    }
}
