//! Removal of workers that have been gone for longer than `cluster.node_retention`.
//!
//! Only the leader removes nodes, and it waits first: a machine that starts together with its
//! servers needs time to connect, and a temporarily wrong clock must not remove a node.

use crate::record::{FIRST_WORKER_ID, Liveness, NodeId};
use crate::state::State;
use crate::time::{MonoMs, UnixMs};

/// Time that a leader waits before its first removal, unless the retention is shorter, milliseconds.
const SETTLE_MS: u64 = 3_600_000;

/// The retention of nodes during one leadership.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// How long an absent worker is retained, in milliseconds.
    pub keep_ms: u64,
    /// When the leadership began, by the monotonic clock and in the cluster's time.
    pub began: (MonoMs, UnixMs),
}

/// What the leader knows at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    /// The leader's monotonic time.
    pub now: MonoMs,
    /// The cluster's time.
    pub time: UnixMs,
    /// Whether the servers' clocks disagree, or expiry is held because too many nodes are silent.
    pub is_in_doubt: bool,
}

/// The decision about a worker that has been absent for longer than the retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overdue {
    /// The worker is removed.
    Remove,
    /// The worker stays, because it had replicas when it was lost. Removing it would override their
    /// disconnect policy.
    MayRunReplicas,
}

impl Retention {
    /// Decide whether to remove a node. Returns `None` if the node is within the retention, may
    /// have volume data, or the leader is in doubt.
    pub fn decide_removal(&self, state: &State, id: NodeId, moment: Moment) -> Option<Overdue> {
        let led_ms = moment.now.since(self.began.0);
        // A server's node is removed together with the server.
        if moment.is_in_doubt || led_ms < SETTLE_MS.min(self.keep_ms) || id < FIRST_WORKER_ID {
            return None;
        }
        // Use the monotonic clock as a bound, so that a forward jump of the wall clock does not age
        // nodes.
        let time = moment.time.0.min(self.began.1.0.saturating_add(led_ms));
        let node = state.node(id)?;
        if node.since_ms.0.saturating_add(self.keep_ms) > time {
            return None;
        }
        let has_replicas = || {
            state.assignments(id).is_some_and(|assignments| assignments.items().next().is_some())
        };
        match node.liveness {
            Liveness::Ready | Liveness::Suspect => None,
            Liveness::Unreachable if has_replicas() => Some(Overdue::MayRunReplicas),
            // A removed node could not return to the slots that need its data.
            _ if state.may_have_data(id) => None,
            Liveness::Unreachable | Liveness::Left => Some(Overdue::Remove),
        }
    }
}
