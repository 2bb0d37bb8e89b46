//! Model of a worker: a session, and replicas that start and stop instantly.

use zlayer_core::assignment::Desired;
use zlayer_core::liveness::{SessionId, SessionLease};
use zlayer_core::record::{FIRST_WORKER_ID, NodeId};
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaState, ReplicaStatus};

use crate::Ms;

/// Return the position of a node among the workers.
pub(super) fn index(node: NodeId) -> usize {
    (node - FIRST_WORKER_ID) as usize
}

/// A worker and its machine.
#[derive(Debug, Default)]
pub(super) struct Worker {
    /// Index of the server that holds the worker's session.
    pub(super) server: Option<usize>,
    /// Id of the session at the current leader.
    pub(super) session: SessionId,
    /// `None` until the session's first report to the current leader.
    pub(super) lease: Option<SessionLease>,
    /// Time of the next heartbeat or dial. Queued timers for other times are stale.
    pub(super) wake_at: Ms,
    /// Maximum delay before the first redial, as specified by the last ack.
    pub(super) spread_ms: Ms,
    /// TTL plus grace, as granted by the last ack. `lease_end` is the end of that lease.
    pub(super) lease_ms: Ms,
    pub(super) lease_end: Ms,
    /// Time at which the leader last heard of the session: from a report, or from its server after
    /// an election.
    pub(super) heard_at: Ms,
    /// Number of consecutive failed dials.
    pub(super) failed_dials: u32,
    /// Time at which the worker lost its server; `None` once it has reconnected.
    pub(super) lost_at: Option<Ms>,
    /// Time at which the machine lost power.
    pub(super) off_at: Option<Ms>,
    pub(super) desired: Desired,
}

impl Worker {
    /// Apply the assignments from a server's state; return whether they changed.
    pub(super) fn watch(&mut self, state: &State, node: NodeId) -> bool {
        let known_revision = self.desired.revision();
        // A server that is behind the worker sends nothing until it has caught up.
        let assigned =
            state.assignments(node).filter(|assigned| assigned.revision() > known_revision);
        let update = assigned.and_then(|assigned| assigned.since(known_revision));
        update.is_some_and(|update| self.desired.apply(update).is_ok())
    }

    /// Return the report of the replicas that the worker runs.
    pub(super) fn report(&self) -> NodeReport {
        let replicas = self.desired.items().map(|item| ReplicaStatus {
            fence: item.fence,
            state: if item.stopping { ReplicaState::Ended } else { ReplicaState::Healthy },
            restarts: 0,
            detail: String::new(),
            cause: None,
            successor: None,
        });
        let revision = self.desired.revision();
        NodeReport { revision, replicas: replicas.collect(), ..NodeReport::default() }
    }
}
