//! Events and effects of the engine. Plain data, so that a trace of a real server replays in a
//! test.

use serde::{Deserialize, Serialize};

use super::connection_end::ConnectionEnd;
use crate::command::Transition;
use crate::record::{Liveness, NodeId};
use crate::time::MonoMs;

/// Id of a worker's session. Ids are unique within a server process, and increase in the order in
/// which sessions are opened. 0 means no session.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct SessionId(pub u64);

/// An input event for the engine. Opening a session is not an event, because it returns a result:
/// see [`super::LivenessEngine::open`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A record of the control state, passed at start or when leadership begins, before the first
    /// `Tick`. A node that was Ready or Suspect gets a lease with the failover window.
    Loaded {
        /// The node's id.
        node: NodeId,
        /// Recorded liveness.
        liveness: Liveness,
        /// Recorded epoch.
        epoch: u64,
        /// Recorded incarnation.
        incarnation: u64,
        /// Recorded TTL, milliseconds.
        ttl_ms: u64,
    },
    /// A token was redeemed. If the node is recorded as Suspect, its first lease starts now.
    /// Ignored for a node that is already tracked.
    Enrolled {
        /// The node's id.
        node: NodeId,
        /// Recorded liveness.
        liveness: Liveness,
        /// Recorded epoch.
        epoch: u64,
    },
    /// A session's connection is gone. The node counts as disconnected once the last session of its
    /// process is gone.
    Disconnected {
        /// The node's id.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// How the connection ended.
        #[serde(default)]
        end: ConnectionEnd,
    },
    /// A session's connection ended through no fault of its worker. `Disconnected` follows when the
    /// time to reconnect is over.
    HandedOver {
        /// The node's id.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// The worker reported that it stops. Ignored for a session that is not the newest.
    Leaving {
        /// The node's id.
        node: NodeId,
        /// The session that reported it.
        session: SessionId,
    },
    /// A node that is also a server does not respond to the new leader, so it is not expected to
    /// reconnect soon. Ignored for a node that has a session.
    Unheard {
        /// Id of the node.
        node: NodeId,
    },
    /// A worker closed its connection around the time of an election, before its server could tell
    /// the new leader about the session.
    ClosedLately {
        /// The node.
        node: NodeId,
        /// As [`Granted::lease_ms`].
        lease_ms: u64,
    },
    /// The node's record was removed permanently.
    Removed {
        /// The node's id.
        node: NodeId,
    },
    /// The result of the node's [`Effect::Propose`].
    Committed {
        /// The node's id.
        node: NodeId,
        /// The new epoch; `None` if the condition did not hold, or if it is unknown whether the
        /// change was committed.
        epoch: Option<u64>,
    },
    /// The result of [`Effect::Refresh`]: the current record. If the record is gone, `Removed` is
    /// sent instead.
    Refreshed {
        /// The node's id.
        node: NodeId,
        /// Recorded liveness.
        liveness: Liveness,
        /// Recorded epoch.
        epoch: u64,
        /// Recorded incarnation.
        incarnation: u64,
    },
    /// A timer tick, due at every [`super::LivenessEngine::next_wakeup`].
    Tick,
}

/// An action that the engine requests. The caller performs the effects after each call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Commit this transition; answer with `Committed`. At most one is in flight for each node.
    Propose(Transition),
    /// Read the node's record; answer with `Refreshed` or `Removed`.
    Refresh {
        /// The node's id.
        node: NodeId,
    },
    /// End a session; its `Disconnected` may follow and changes nothing.
    CloseSession {
        /// The node's id.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// Reason of the close.
        why: CloseReason,
    },
    /// Two running processes hold one identity. The newer session is served; log a warning.
    DuplicateSession {
        /// The node's id.
        node: NodeId,
        /// The session that is closed.
        old: SessionId,
        /// The session that is served.
        new: SessionId,
    },
    /// The hold on mass expiry was raised. Once for each hold.
    Alarm(ExpiryHeld),
}

/// Why the server ends a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CloseReason {
    /// The node was removed.
    Removed,
    /// Another process with the same identity opened a session.
    Duplicate,
}

/// Details of a raised hold on mass expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryHeld {
    /// Lower bound of the leases that came due within the expiry hold's window.
    pub due: u64,
    /// Total number of leases.
    pub leases: u64,
    /// When the expiry hold is released automatically.
    pub until: MonoMs,
}

/// The terms that an earlier leader granted to a worker, as known to the server that holds its
/// session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Granted {
    /// The time of the worker's next heartbeat.
    pub next_beat: Option<MonoMs>,
    /// Longest time for which the worker may still rely on a lease, milliseconds: at least the TTL
    /// plus grace of the last response.
    pub lease_ms: Option<u64>,
}
