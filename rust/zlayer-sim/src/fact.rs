//! Facts: the observable events of a simulation. The trace records them and the invariants check
//! them. Invariants see nothing else, so none of them depends on the engine's internal state.

use zlayer_core::liveness::Ack;
use zlayer_core::record::{Liveness, NodeId, Reason};

use crate::Ms;
use crate::scenario::Fault;

/// Severity of a fault for one worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Impact {
    /// A single message was lost or delayed, a connection was reset, or an overloaded server
    /// rejected a dial. This must never make a lease expire.
    Light,
    /// The worker could not or would not send: it was stopped, is leaving, or has just started.
    Heavy,
    /// The worker was refused, because of a duplicate process or a removal. It backs off for a long
    /// time.
    Refused,
}

/// An observable event. Times are in world time.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fact {
    /// A fault was injected.
    Fault(Fault),
    /// A server process starts.
    Booted,
    /// The server loaded this record at its start.
    Loaded { node: NodeId, liveness: Liveness, ttl_ms: u64 },
    /// The server process has died and lost its in-memory state.
    Died,
    /// The server process is stopped (SIGSTOP, suspend).
    Stopped,
    /// The server process runs again after it was stopped for `ms`.
    Slept { ms: u64 },
    /// The server's next tick will come `ms` later than planned because of load.
    TickLate { ms: u64 },
    /// The server ticked and made `decisions` decisions.
    Ticked { decisions: u64 },
    /// Commits are slow or rejected until the given time.
    Busy { until: Ms },
    /// A node became a member.
    Enrolled { node: NodeId },
    /// A node was removed from the cluster.
    Removed { node: NodeId },
    /// A session was opened, or reopened after its lease had ended. `ack` was sent.
    Opened { node: NodeId, session: u64, ack: Ack },
    /// A heartbeat renewed a lease, and `ack` was sent. `slot` is the time for which the heartbeat
    /// was scheduled.
    Beat { node: NodeId, session: u64, slot: Option<Ms>, ack: Ack },
    /// An older session becomes the node's current session again, because the newer one has ended.
    Resumed { node: NodeId, session: u64 },
    /// The server saw the end of a session's connection.
    Closed { node: NodeId, session: u64 },
    /// The server received this session's report that the worker is shutting down.
    Leaving { node: NodeId, session: u64 },
    /// A worker received an ack. `lease_end` is the end of the granted lease, in the server's awake
    /// time.
    Acknowledged { node: NodeId, lease_end: u64 },
    /// The engine proposes to change a node's liveness.
    Proposed { node: NodeId, to: Liveness, reason: Reason },
    /// The engine received the outcome of its proposal.
    Answered { node: NodeId, committed: bool },
    /// The control state now records this liveness.
    Recorded { node: NodeId, liveness: Liveness },
    /// The hold on mass expiry has engaged.
    Alarm { due: u64, until: Ms },
    /// A process of this node started or stopped running.
    Process { node: NodeId, running: bool },
    /// A fault affected this node's worker.
    Affected { node: NodeId, impact: Impact },
    /// No packet to or from the node's host arrives until the given time.
    Cut { node: NodeId, until: Ms },
    /// A second has passed.
    Audit,
    /// Fault injection has ended.
    Calm,
    /// The simulation ends.
    Ended,
}

impl Fact {
    /// Return the node that the fact is about, if any.
    pub(crate) fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Loaded { node, .. }
            | Self::Enrolled { node }
            | Self::Removed { node }
            | Self::Opened { node, .. }
            | Self::Beat { node, .. }
            | Self::Resumed { node, .. }
            | Self::Closed { node, .. }
            | Self::Leaving { node, .. }
            | Self::Acknowledged { node, .. }
            | Self::Proposed { node, .. }
            | Self::Answered { node, .. }
            | Self::Recorded { node, .. }
            | Self::Process { node, .. }
            | Self::Affected { node, .. }
            | Self::Cut { node, .. } => Some(node),
            Self::Fault(_)
            | Self::Booted
            | Self::Died
            | Self::Stopped
            | Self::Slept { .. }
            | Self::TickLate { .. }
            | Self::Ticked { .. }
            | Self::Busy { .. }
            | Self::Alarm { .. }
            | Self::Audit
            | Self::Calm
            | Self::Ended => None,
        }
    }

    /// Encode the fact for the trace's hash: a tag for its kind, followed by its fields.
    pub(crate) fn hash_words(&self) -> [u64; 4] {
        match *self {
            Self::Fault(fault) => [1, fault as u64, 0, 0],
            Self::Booted => [2, 0, 0, 0],
            Self::Loaded { node, liveness, ttl_ms } => [3, node, liveness as u64, ttl_ms],
            Self::Died => [4, 0, 0, 0],
            Self::Slept { ms } => [5, ms, 0, 0],
            Self::TickLate { ms } => [6, ms, 0, 0],
            Self::Ticked { decisions } => [7, decisions, 0, 0],
            Self::Busy { until } => [8, until, 0, 0],
            Self::Enrolled { node } => [9, node, 0, 0],
            Self::Removed { node } => [10, node, 0, 0],
            Self::Opened { node, session, ack } => {
                [11, node, session, ack.ttl_ms << 32 | ack.next_beat_in_ms]
            }
            Self::Beat { node, session, ack, .. } => {
                [12, node, session, ack.ttl_ms << 32 | ack.next_beat_in_ms]
            }
            Self::Closed { node, session } => [13, node, session, 0],
            Self::Leaving { node, session } => [14, node, session, 0],
            Self::Acknowledged { node, lease_end } => [15, node, lease_end, 0],
            Self::Proposed { node, to, reason } => [16, node, to as u64, reason as u64],
            Self::Answered { node, committed } => [17, node, u64::from(committed), 0],
            Self::Recorded { node, liveness } => [18, node, liveness as u64, 0],
            Self::Alarm { due, until } => [19, due, until, 0],
            Self::Process { node, running } => [20, node, u64::from(running), 0],
            Self::Affected { node, impact } => [21, node, impact as u64, 0],
            Self::Audit => [22, 0, 0, 0],
            Self::Calm => [23, 0, 0, 0],
            Self::Ended => [24, 0, 0, 0],
            Self::Stopped => [25, 0, 0, 0],
            Self::Cut { node, until } => [26, node, until, 0],
            Self::Resumed { node, session } => [27, node, session, 0],
        }
    }
}
