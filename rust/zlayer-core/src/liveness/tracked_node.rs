//! One node as the engine tracks it: the recorded state, the observed state, and the change in
//! flight.

use std::sync::Arc;

use zlayer_lease::lease::LeaseHandle;

use super::beat::LastBeat;
use super::connection_end::ConnectionEnd;
use super::damping::Damping;
use super::event::SessionId;
use crate::record::{Liveness, Reason};
use crate::time::MonoMs;

/// Phase of a node as this server observes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodePhase {
    /// Without a session or lease since this engine started.
    Unseen,
    /// Enrolled a moment ago: the first lease runs, and there was no session yet.
    Enrolled,
    /// Loaded from the control state with a lease, and still within its time to reconnect.
    Awaited,
    /// With a session and a lease.
    Connected,
    /// The connection is gone; the lease runs.
    Lost,
    /// Not reconnected within the reconnect window; the lease runs.
    Missed,
    /// The lease ended. The session may still be open.
    Expired,
    /// The node reported that it is stopping.
    Left,
}

/// The node's lease, by the table that holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeLease {
    None,
    /// A lease that heartbeats renew, or that was granted when the node was loaded from the control
    /// state. The hold on mass expiry counts these leases.
    Live(LeaseHandle),
    /// The lease of a lost connection, which cannot be renewed.
    Lost(LeaseHandle),
}

/// Change of the node's record that is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PendingChange {
    None,
    /// Proposed liveness and incarnation (0 keeps the recorded one).
    Proposed(Liveness, u64),
    /// The record is being read again.
    Refreshing,
}

/// A node and what the engine knows of it. About 100 bytes, plus 40 for the last beat of a session.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or not by itself")]
pub(super) struct TrackedNode {
    /// Recorded liveness.
    pub(super) recorded: Liveness,
    /// Recorded epoch.
    pub(super) epoch: u64,
    /// Recorded incarnation.
    pub(super) incarnation_recorded: u64,
    /// Incarnation of the newest session, or the recorded one.
    pub(super) incarnation: u64,
    /// The newest session; the default for none.
    pub(super) session: SessionId,
    /// The newest session's connection is gone.
    pub(super) session_ended: bool,
    /// The newest session is gone, and counts as open only while its worker has time to open
    /// another.
    pub(super) is_handed_over: bool,
    /// How the newest session's connection ended.
    pub(super) end: ConnectionEnd,
    /// The session was opened under an earlier leader, and its worker has had no response from this
    /// engine.
    pub(super) is_announced: bool,
    /// Time until which the worker may rely on an earlier leader's response, if that was announced.
    pub(super) granted_until: MonoMs,
    pub(super) phase: NodePhase,
    pub(super) lease: NodeLease,
    pub(super) pending: PendingChange,
    pub(super) damping: Damping,
    /// The node has reported that it is leaving, and waits for that to be committed.
    pub(super) is_leave_pending: bool,
    /// Last beat of the newest session.
    pub(super) last_beat: Option<Arc<LastBeat>>,
}

impl TrackedNode {
    pub(super) fn new(recorded: Liveness, epoch: u64, incarnation: u64) -> Self {
        let phase = match recorded {
            Liveness::Ready | Liveness::Suspect | Liveness::Unreachable => NodePhase::Unseen,
            Liveness::Left => NodePhase::Left,
        };
        Self {
            recorded,
            epoch,
            incarnation_recorded: incarnation,
            incarnation,
            session: SessionId::default(),
            session_ended: true,
            is_handed_over: false,
            end: ConnectionEnd::default(),
            is_announced: false,
            granted_until: MonoMs::default(),
            phase,
            lease: NodeLease::None,
            pending: PendingChange::None,
            damping: Damping::default(),
            is_leave_pending: false,
            last_beat: None,
        }
    }

    /// Return what should be recorded, and why; `None` if the record may stay as it is.
    fn observed_liveness(&self) -> Option<(Liveness, Reason)> {
        match self.phase {
            NodePhase::Unseen | NodePhase::Enrolled | NodePhase::Awaited => None,
            NodePhase::Connected => Some((Liveness::Ready, Reason::SessionOpened)),
            NodePhase::Lost => Some((Liveness::Suspect, Reason::ConnectionLost)),
            NodePhase::Missed => Some((Liveness::Suspect, Reason::NotReconnected)),
            NodePhase::Expired => Some((Liveness::Unreachable, Reason::LeaseExpired)),
            NodePhase::Left => Some((Liveness::Left, Reason::Leaving)),
        }
    }

    /// Return the change to propose, unless one is in flight. A new process on a Ready node counts
    /// as a change. So does a `leaving` report from a session that was too short to be recorded,
    /// because the worker waits for that report to be committed.
    pub(super) fn change_due(&self) -> Option<(Liveness, Reason)> {
        let (to, reason) = self.observed_liveness()?;
        let new_process = to == Liveness::Ready && self.incarnation != self.incarnation_recorded;
        let new_departure = to == Liveness::Left && self.is_leave_pending;
        let is_change = to != self.recorded || new_process || new_departure;
        (self.pending == PendingChange::None && is_change).then_some((to, reason))
    }

    /// Return whether an older session of this process may continue. That is the case if the newest
    /// session is gone: the worker abandoned it before its hello was answered, and still uses the
    /// older session.
    pub(super) fn may_return_to(&self, incarnation: u64) -> bool {
        let same_process = self.incarnation == incarnation;
        self.session_ended && same_process && self.phase != NodePhase::Left
    }

    /// Return whether the node has had no session since it enrolled, as far as is known.
    pub(super) fn is_new(&self) -> bool {
        self.incarnation == 0 && self.session == SessionId::default()
    }

    /// Return whether the node was loaded with a lease and has not reconnected since.
    pub(super) fn is_awaited(&self) -> bool {
        matches!(self.phase, NodePhase::Awaited | NodePhase::Missed)
    }

    /// Return whether the node still has the lease that it was loaded with, so that this engine
    /// does not know what its worker was granted.
    pub(super) fn has_loaded_lease(&self) -> bool {
        (self.is_awaited() || self.is_announced) && self.granted_until == MonoMs::default()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.phase == NodePhase::Connected
    }
}
