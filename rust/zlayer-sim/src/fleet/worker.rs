//! Model of a worker: a session, and replicas that start and stop at once.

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
    /// The server that has its session.
    pub(super) server: Option<usize>,
    /// Id of that session at the present leader.
    pub(super) session: SessionId,
    /// None before the session's first report to the present leader.
    pub(super) lease: Option<SessionLease>,
    /// When it beats or dials next. Timers of other times are void.
    pub(super) wake_at: Ms,
    /// Upper end of the wait before its first dial, as the last ack said.
    pub(super) spread_ms: Ms,
    /// TTL + grace of the last ack, and when that lease ends.
    pub(super) lease_ms: Ms,
    pub(super) lease_end: Ms,
    /// When the leader last heard of its session: by a report, or from its server after an election.
    pub(super) heard_at: Ms,
    /// Dials that failed in a row.
    pub(super) failed_dials: u32,
    /// When it lost its server, until it has another.
    pub(super) lost_at: Option<Ms>,
    /// When its machine lost power.
    pub(super) off_at: Option<Ms>,
    pub(super) desired: Desired,
}

impl Worker {
    /// Take what a server assigns; return whether that is news.
    pub(super) fn watch(&mut self, state: &State, node: NodeId) -> bool {
        let known_revision = self.desired.revision();
        // A server that is behind the worker says nothing until it has caught up.
        let assigned =
            state.assignments(node).filter(|assigned| assigned.revision() > known_revision);
        let update = assigned.and_then(|assigned| assigned.since(known_revision));
        update.is_some_and(|update| self.desired.apply(update).is_ok())
    }

    /// Return what it runs.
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
