//! Node records: loading them, proposing changes, and handling the results.

use super::LivenessEngine;
use super::event::{CloseReason, Effect};
use super::planted_bug::LivenessBug;
use super::tracked_node::{NodeLease, NodePhase, PendingChange, TrackedNode};
use crate::command::Transition;
use crate::record::{Liveness as State, NodeId, Reason};
use crate::time::MonoMs;

impl LivenessEngine {
    pub(super) fn load(&mut self, now: MonoMs, node: NodeId, node_state: TrackedNode, ttl_ms: u64) {
        if self.nodes.contains_key(&node) {
            return;
        }
        self.loading = Some(self.loading.unwrap_or(0).max(ttl_ms));
        let holds_lease = matches!(node_state.recorded, State::Ready | State::Suspect);
        self.nodes.insert(node, node_state);
        if !holds_lease {
            return;
        }
        // If the lease table is full, the node gets no lease and keeps its recorded state. It is
        // refused when it reconnects.
        if self.leases() >= u64::from(self.limits.leases_max) {
            return;
        }
        let granted = self.live.grant(node, now, self.failover_window_ms(ttl_ms));
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        if let Ok(handle) = granted {
            node_state.lease = NodeLease::Live(handle);
            self.set_phase(node, NodePhase::Awaited);
            self.awaited.push_back(node);
            self.update_ttl();
        }
    }

    /// Begin the first lease of a node that has enrolled: as long as a renewed lease, and at least
    /// the reconnect window, since many may have enrolled at once and connect one after the other.
    pub(super) fn enrol(&mut self, now: MonoMs, node: NodeId, liveness: State, epoch: u64) {
        if self.nodes.contains_key(&node) {
            return;
        }
        self.nodes.insert(node, TrackedNode::new(liveness, epoch, 0));
        if liveness != State::Suspect || self.leases() >= u64::from(self.limits.leases_max) {
            return;
        }
        let ttl_ms = self.config.ttl_ms(self.leases() + 1);
        // Heartbeats do not renew this lease, and the expiry hold does not count it, because no
        // worker relies on it.
        let window_ms = self.beats.window_ms(ttl_ms).max(self.limits.reconnect_window_ms);
        let granted = self.lost.grant(node, now, window_ms);
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        if let Ok(handle) = granted {
            node_state.lease = NodeLease::Lost(handle);
            self.set_phase(node, NodePhase::Enrolled);
            self.update_ttl();
        }
    }

    /// Count a change in a node's observed state.
    pub(super) fn count_change(&mut self, node: NodeId) {
        if let Some(node_state) = self.nodes.get_mut(&node) {
            node_state.damping.count_change();
        }
    }

    pub(super) fn failover_window_ms(&self, ttl_ms: u64) -> u64 {
        if self.bug.is(LivenessBug::PlainFailoverWindow) {
            self.beats.ttl_ms()
        } else {
            self.config.failover_window_ms(ttl_ms)
        }
    }

    pub(super) fn remove(&mut self, node: NodeId, out: &mut Vec<Effect>) {
        self.drop_lease(node, None);
        self.set_phase(node, NodePhase::Unseen);
        self.set_pending(node, PendingChange::None);
        self.forget_replaced(node);
        let Some(node_state) = self.nodes.remove(&node) else { return };
        self.update_ttl();
        if !node_state.session_ended {
            let session = node_state.session;
            out.push(Effect::CloseSession { node, session, why: CloseReason::Removed });
        }
    }

    pub(super) fn commit(
        &mut self,
        now: MonoMs,
        node: NodeId,
        epoch: Option<u64>,
        out: &mut Vec<Effect>,
    ) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        let PendingChange::Proposed(to, incarnation) = node_state.pending else { return };
        let epoch = if self.bug.is(LivenessBug::RefusalTakenForCommit) {
            epoch.or(Some(node_state.epoch))
        } else {
            epoch
        };
        let Some(epoch) = epoch else {
            self.stats.refreshes += 1;
            node_state.damping.undo_proposal(&self.limits);
            self.set_pending(node, PendingChange::Refreshing);
            out.push(Effect::Refresh { node });
            return;
        };
        node_state.recorded = to;
        node_state.epoch = epoch;
        node_state.is_leave_pending &= to != State::Left;
        if incarnation != 0 {
            node_state.incarnation_recorded = incarnation;
        }
        self.set_pending(node, PendingChange::None);
        self.propose_if_changed(now, node, out);
    }

    /// Adopt the node's current record. The next decision waits for a tick, so that a log that
    /// rejects everything gets at most ten proposals per second for a node.
    pub(super) fn refresh(&mut self, node: NodeId, liveness: State, epoch: u64, incarnation: u64) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        if matches!(node_state.pending, PendingChange::Proposed(..)) {
            return;
        }
        node_state.recorded = liveness;
        node_state.epoch = epoch;
        node_state.incarnation_recorded = incarnation;
        self.set_pending(node, PendingChange::None);
        self.unsettled.push_back(node);
    }

    /// Propose the change of the node's record that is due, unless one is in flight.
    pub(super) fn propose_if_changed(&mut self, now: MonoMs, node: NodeId, out: &mut Vec<Effect>) {
        let Some(node_state) = self.nodes.get(&node) else { return };
        let Some((to, reason)) = node_state.change_due() else { return };
        if to != State::Unreachable
            && let Some(due) = node_state.damping.due(now, &self.limits)
        {
            self.damp(node, due);
            return;
        }
        let last_beat = node_state.last_beat.as_ref();
        let (incarnation, ttl_ms) = match to {
            State::Ready => {
                (node_state.incarnation, last_beat.map_or(0, |last_beat| last_beat.ttl_ms()))
            }
            State::Suspect | State::Unreachable | State::Left => (0, 0),
        };
        let detail = match (to, last_beat.and_then(|last_beat| last_beat.beat_at())) {
            (State::Suspect, Some(beat_at)) if reason == Reason::ConnectionLost => {
                let silent_ms = now.since(beat_at);
                let secs = silent_ms / 1_000;
                let tenths = silent_ms % 1_000 / 100;
                format!("{}, {secs}.{tenths} s after its last beat", node_state.end)
            }
            (State::Unreachable, Some(beat_at)) => {
                format!("no beat for {} s", now.since(beat_at) / 1_000)
            }
            (State::Unreachable, None) if node_state.is_new() => {
                "it has not connected since it enrolled".to_owned()
            }
            _ => String::new(),
        };
        let closed_by_peer =
            (to, reason) == (State::Suspect, Reason::ConnectionLost) && node_state.end.is_by_peer();
        let epoch = node_state.epoch;
        let limits = self.limits;
        let folded = match self.nodes.get_mut(&node) {
            Some(node_state) => node_state.damping.propose(now, &limits),
            None => 0,
        };
        self.stats.changes_folded += u64::from(folded);
        self.set_pending(node, PendingChange::Proposed(to, incarnation));
        out.push(Effect::Propose(Transition {
            node_id: node,
            epoch,
            to,
            reason,
            incarnation,
            ttl_ms,
            detail,
            folded,
            closed_by_peer,
        }));
    }

    /// Delay a node's change until `due`.
    pub(super) fn damp(&mut self, node: NodeId, due: MonoMs) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        if !std::mem::replace(&mut node_state.damping.is_queued, true) {
            self.damped.insert((due, node));
        }
    }

    /// Propose the changes that have waited long enough.
    pub(super) fn propose_damped(
        &mut self,
        now: MonoMs,
        budget: &mut usize,
        out: &mut Vec<Effect>,
    ) {
        while *budget > 0
            && let Some(&(due, node)) = self.damped.first()
            && due <= now
        {
            *budget -= 1;
            self.damped.pop_first();
            if let Some(node_state) = self.nodes.get_mut(&node) {
                node_state.damping.is_queued = false;
            }
            self.propose_if_changed(now, node, out);
        }
    }
}
