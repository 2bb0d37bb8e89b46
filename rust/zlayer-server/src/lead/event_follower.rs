//! Follows the events of the control state, on the leader and on followers, and applies them to the
//! engine and to the connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use zlayer_core::events::record::{EventKind, EventRecord};
use zlayer_core::liveness::Event;
use zlayer_core::record::NodeId;
use zlayer_net::refusal::SessionRefusal;
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::state::Sessions;

use super::wake_batches::WakeBatches;
use crate::port::state::Port;

/// Maximum number of events read from the control state at once.
const EVENTS_MAX: usize = 1_000;

/// A position in the events of the control state.
pub(crate) struct EventFollower {
    sessions: Arc<Sessions>,
    port: Arc<Port>,
    revisions: watch::Receiver<u64>,
    assignments: watch::Receiver<u64>,
    /// Revision of the newest event that was read.
    seen: u64,
    /// Log index up to which changed assignments have been announced to workers, or queued in
    /// `batches`.
    assigned: u64,
    batches: WakeBatches,
}

impl EventFollower {
    /// Follow from the newest event on.
    pub(crate) fn new(port: Arc<Port>) -> Self {
        let sessions = Arc::clone(&port.sessions);
        let revisions = sessions.common.log.watch();
        let assignments = sessions.common.state.watch_assignments();
        let (seen, assigned) =
            sessions.common.state.with_state(|state| (state.revision(), state.applied_index()));
        Self {
            sessions,
            port,
            revisions,
            assignments,
            seen,
            assigned,
            batches: WakeBatches::default(),
        }
    }

    /// Wait for new events. Meanwhile, notify workers of assignments that change without an event.
    ///
    /// # Errors
    /// The control log has ended.
    pub(crate) async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        loop {
            let due = self.batches.due();
            tokio::select! {
                biased;
                changed = self.revisions.changed() => return changed,
                Ok(()) = self.assignments.changed() => self.notify_workers(),
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.notify_workers();
                }
            }
        }
    }

    /// Apply the events since the last call, and wake the embedding program.
    pub(crate) fn follow(&mut self) {
        self.revisions.borrow_and_update();
        loop {
            let page = self
                .sessions
                .common
                .state
                .with_state(|state| state.events_after(self.seen, EVENTS_MAX));
            let full = page.events.len() == EVENTS_MAX;
            if self.seen + 1 < page.first_kept {
                tracing::warn!(
                    after = self.seen,
                    "events were compacted before they were processed; resynchronizing"
                );
                self.resync_all();
            }
            for event in &page.events {
                self.seen = event.revision;
                self.apply_event(event);
            }
            if !full {
                break;
            }
        }
        self.notify_workers();
        self.port.refresh_join_open();
        self.sessions.common.wake.wake();
    }

    /// Wake the watches of the workers whose assignments have changed.
    fn notify_workers(&mut self) {
        let (changed, applied) = self
            .sessions
            .common
            .state
            .with_state(|state| (state.assigned_after(self.assigned), state.applied_index()));
        self.assigned = applied;
        if let Some(nodes) = changed {
            for node in &nodes {
                self.end_unassigned(Some(*node));
            }
            for node in self.batches.take(nodes, Instant::now()) {
                self.sessions
                    .registry
                    .for_each_of_node(node, Connection::notify_assignments_changed);
            }
        } else {
            self.batches = WakeBatches::default();
            self.sessions.registry.each(Connection::notify_assignments_changed);
            self.end_unassigned(None);
        }
    }

    /// Close the connections, and so the watches, of replicas that are no longer assigned. `node`
    /// limits this to one node.
    fn end_unassigned(&self, node: Option<NodeId>) {
        let connections = &self.sessions.registry.replicas;
        for (node, fence) in connections.connected(node) {
            let state = &self.sessions.common.state;
            if state.with_state(|state| state.replica_grants(node, fence).is_none()) {
                // Not final, as this server may lag behind a new replica. The next call gets the
                // definite answer.
                connections.end((node, fence), SessionRefusal::Aged);
            }
        }
    }

    fn apply_event(&mut self, event: &EventRecord) {
        let node = event.node_id;
        match event.kind {
            EventKind::Enrolled => self.sessions.leases.load_node(node),
            EventKind::Removed | EventKind::ClientRemoved => self.remove_node(node),
            EventKind::DrainStarted => self.set_draining(node, true),
            EventKind::DrainStopped => self.set_draining(node, false),
            // The worker reconnects immediately, and its hello is checked against the new record.
            EventKind::MachineChosen => self.force_reconnect(node),
            // The leader has forgotten the state of the node's replicas. Only a new session makes a
            // worker that hung repeat its report.
            EventKind::Unreachable if self.has_replicas(node) => self.force_reconnect(node),
            // The leader has recorded the departure that was reported here.
            EventKind::Left if !self.sessions.leases.engine.is_leader() => {
                self.sessions.registry.for_each_of_node(node, Connection::mark_left);
            }
            // The engine proposed these itself, or they concern no node.
            EventKind::Joined
            | EventKind::Suspect
            | EventKind::Unreachable
            | EventKind::Recovered
            | EventKind::Left
            | EventKind::TokenCreated
            | EventKind::TokenRevoked
            | EventKind::ExpiryHeld
            | EventKind::SplitBrain
            | EventKind::Stalled
            | EventKind::StallEnded
            | EventKind::GuardDied
            | EventKind::DeletionDeferred
            | EventKind::PortMoved
            | EventKind::MachineChanged
            | EventKind::ServerJoined
            | EventKind::ServerRemoved
            | EventKind::FeatureLevelHeld
            | EventKind::FeatureLevelReleased
            | EventKind::IdentityCopied
            | EventKind::Cordoned
            | EventKind::Uncordoned
            | EventKind::LabelsChanged
            | EventKind::Renamed
            | EventKind::GrantsChanged
            | EventKind::ProjectChanged
            | EventKind::ApplicationChanged
            | EventKind::ApiTokenCreated
            | EventKind::CaRotation
            | EventKind::ApiTokenRotated
            | EventKind::ApiTokenRevoked
            | EventKind::SecretChanged
            | EventKind::SecretRemoved
            | EventKind::ClientEnrolled
            | EventKind::ClientRenamed
            | EventKind::InventoryChanged
            | EventKind::ServiceChanged
            | EventKind::ReplicasChanged
            | EventKind::RolloutChanged
            | EventKind::RunStarted
            | EventKind::RunSucceeded
            | EventKind::RunFailed
            | EventKind::RunCancelled
            | EventKind::RunMissed
            | EventKind::RunPreempted
            | EventKind::ReplicaEntered
            | EventKind::FilesDeleted
            | EventKind::Conflict => {}
        }
    }

    fn has_replicas(&self, node: NodeId) -> bool {
        self.sessions.common.state.with_state(|state| {
            state.assignments(node).is_some_and(|assigned| !assigned.fences().is_empty())
        })
    }

    fn force_reconnect(&self, node: NodeId) {
        self.sessions
            .registry
            .for_each_of_node(node, |connection| connection.end(SessionRefusal::Aged));
    }

    fn remove_node(&self, node: NodeId) {
        self.sessions.registry.forget_node(node, SessionRefusal::Removed);
        self.sessions.leases.engine.handle(Event::Removed { node });
    }

    fn set_draining(&self, node: NodeId, draining: bool) {
        self.sessions.registry.for_each_of_node(node, |connection| {
            connection.draining.store(draining, Ordering::Relaxed);
        });
    }

    /// Bring every node up to date, because some of the events since the last call are no longer
    /// retained.
    fn resync_all(&self) {
        // Check only the ids that this server knows: after a restore, nearly all ids below the next
        // one were never assigned.
        let mut removed = self.sessions.leases.engine.nodes();
        removed.extend(self.sessions.registry.nodes_seen());
        let members = self.sessions.common.state.with_state(|state| {
            removed.retain(|id| state.is_removed(*id));
            state.nodes().map(|node| (node.id, node.draining)).collect::<Vec<_>>()
        });
        for node in removed {
            self.remove_node(node);
        }
        for (node, draining) in members {
            self.sessions.leases.load_node(node);
            self.set_draining(node, draining);
        }
        // A lease may have expired unseen, and the leader then forgot that worker's report.
        self.sessions.worker_reports.reset();
    }
}
