//! Tracks the nodes' processes that have announced that they are stopping.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;
use zlayer_core::record::NodeId;

/// The nodes whose process has announced that it is stopping.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// Whether this node has announced it.
    own: AtomicBool,
    /// The incarnation of each other node that has announced it.
    others: watch::Sender<BTreeMap<NodeId, u64>>,
}

impl Departures {
    /// Note that a process of another node stops.
    pub(crate) fn note(&self, node: NodeId, incarnation: u64) {
        self.others.send_modify(|all| {
            all.insert(node, incarnation);
        });
    }

    /// Note that this process stops.
    pub(super) fn note_own(&self) {
        self.own.store(true, Ordering::Release);
    }

    /// Whether this node has told the others that it stops.
    pub(super) fn has_left(&self) -> bool {
        self.own.load(Ordering::Acquire)
    }

    /// Watch which processes stop.
    pub(super) fn watch(&self) -> watch::Receiver<BTreeMap<NodeId, u64>> {
        self.others.subscribe()
    }
}
