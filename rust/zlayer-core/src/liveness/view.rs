//! Views of the engine: for the status page, the node list and the metrics.

use serde::{Deserialize, Serialize};

use super::event::SessionId;
use crate::time::MonoMs;

/// Sums over all nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Members, whatever their state.
    pub nodes: u64,
    /// Number of nodes that hold a lease. The TTL is computed from this number.
    pub leases: u64,
    /// Nodes with a session.
    pub connected: u64,
    /// Transitions that wait for their commit.
    pub in_flight: u64,
    /// The TTL that is currently granted, milliseconds.
    pub ttl_ms: u64,
    /// Whether the hold on mass expiry is in force.
    pub expiry_held: bool,
}

/// Monotonic counters since the engine was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LivenessStats {
    /// Sessions that were opened.
    pub sessions_opened: u64,
    /// Opened sessions that replaced a live session of the same process.
    pub sessions_replaced: u64,
    /// Opened sessions that replaced a live session of another process.
    pub sessions_duplicate: u64,
    /// Connections lost without `leaving`.
    pub suspects: u64,
    /// Loaded nodes that did not come back in time.
    pub not_reconnected: u64,
    /// Leases that ended without a beat.
    pub expiries: u64,
    /// Nodes that said `leaving`.
    pub leaves: u64,
    /// Gaps between ticks that shifted the deadlines.
    pub shifts: u64,
    /// Sum of those gaps, milliseconds.
    pub shift_ms_total: u64,
    /// Longest delay of a tick, milliseconds.
    pub tick_lag_ms_max: u64,
    /// Times that the expiry hold began.
    pub expiry_holds: u64,
    /// Changes that were not proposed individually, because they came too fast.
    pub changes_folded: u64,
    /// Proposals whose condition did not hold.
    pub refreshes: u64,
}

/// One node as this server observes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// Deadline of the node's lease; `None` if it holds none.
    pub deadline: Option<MonoMs>,
    /// When the node's next heartbeat is due; `None` without a session.
    pub next_beat: Option<MonoMs>,
    /// When the last heartbeat of the node's newest session was received.
    pub last_beat: Option<MonoMs>,
    /// The last TTL granted to the node, milliseconds; 0 if there was none yet.
    pub ttl_ms: u64,
    /// The node's newest session, which may have ended.
    pub session: Option<SessionId>,
    /// Whether that session is open.
    pub connected: bool,
}
