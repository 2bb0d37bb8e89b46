//! The lifecycle of sessions: how they are opened, replaced, lost and ended.

use std::sync::Arc;

use zlayer_lease::lease::{LeaseError, LeaseHandle};

use super::LivenessEngine;
use super::beat::{Ack, LastBeat, SessionLease};
use super::connection_end::ConnectionEnd;
use super::error::LivenessError;
use super::event::{CloseReason, Effect, Granted, SessionId};
use super::planted_bug::LivenessBug;
use super::tracked_node::{NodeLease, NodePhase, TrackedNode};
use crate::record::{Liveness, NodeId};
use crate::time::MonoMs;

impl LivenessEngine {
    /// Open `session` of `node`, whose first report was received at `now`: grant a lease, pace its
    /// heartbeats, and make the node Ready.
    ///
    /// This is also called after a heartbeat failed with
    /// [`zlayer_lease::lease::LeaseError::Stale`]. Opening the same session again recovers a node
    /// whose lease has expired, or whose newer session of the same process is gone. An older open
    /// session loses its lease; if it belongs to another process, it is also closed.
    ///
    /// # Errors
    ///
    /// The node is unknown, a newer session was opened, this session has ended, or the table is
    /// full. The older session and its lease are then unchanged.
    pub fn open(
        &mut self,
        now: MonoMs,
        node: NodeId,
        session: SessionId,
        incarnation: u64,
        out: &mut Vec<Effect>,
    ) -> Result<(SessionLease, Ack), LivenessError> {
        self.observe(now);
        // This session either becomes the node's current session again, or its server ends it.
        self.replaced.remove(&(node, session));
        let node_state = self.nodes.get(&node).ok_or(LivenessError::UnknownNode { node })?;
        if session < node_state.session && !node_state.may_return_to(incarnation) {
            // Sessions reach the leader through followers in any order, so the newer session may be
            // one that the process has abandoned.
            if node_state.incarnation == incarnation {
                return Err(LivenessError::SessionEnded { node, session });
            }
            return Err(LivenessError::Superseded { node, session, newest: node_state.session });
        }
        let ended = node_state.session_ended || node_state.phase == NodePhase::Left;
        if session == node_state.session && ended {
            return Err(LivenessError::SessionEnded { node, session });
        }
        // The TTL is computed for a fleet that includes this node.
        let n_workers = self.leases() + u64::from(node_state.lease == NodeLease::None);
        let capacity = self.limits.leases_max;
        if n_workers > u64::from(capacity) {
            return Err(LeaseError::Full { capacity }.into());
        }
        let ttl_ms = self.config.ttl_ms(n_workers);
        let window_ms = self.beats.window_ms(ttl_ms).max(self.granted_ms(now, node_state));
        let handle = self.lease_for_session(now, node, window_ms)?;
        let held_slot = self.take_announced_slot(node, session);
        self.record_replacement(node, session, incarnation, out);
        self.drop_lease(node, Some(handle));

        let last_beat = Arc::new(LastBeat::new(held_slot));
        let Some(node_state) = self.nodes.get_mut(&node) else {
            return Err(LivenessError::UnknownNode { node });
        };
        if !node_state.is_connected() || node_state.incarnation != incarnation {
            node_state.damping.count_change();
        }
        node_state.lease = NodeLease::Live(handle);
        node_state.session = session;
        node_state.session_ended = false;
        node_state.is_handed_over = false;
        node_state.is_announced = false;
        node_state.incarnation = incarnation;
        node_state.last_beat = Some(Arc::clone(&last_beat));
        self.stats.sessions_opened += 1;
        self.set_phase(node, NodePhase::Connected);
        self.update_ttl();
        let ack = self.beats.first_beat(&last_beat, now);
        self.propose_if_changed(now, node, out);
        Ok((SessionLease::new(node, session, handle, last_beat), ack))
    }

    /// Register a session that was opened under an earlier leader and continues at another server.
    /// The worker has had no response from this engine, and relies on the lease that the earlier
    /// leader granted. So its new lease lasts, from now, for the longer of that grant and the
    /// present TTL + grace. If the grant is not known, the lease is as long as that of any node
    /// after a failover. The worker's next report calls [`Self::open`] with the same session, and
    /// counts as an ordinary heartbeat.
    ///
    /// If the time of the worker's next heartbeat is known, it stays reserved, so the worker keeps
    /// its rhythm.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn adopt_session(
        &mut self,
        now: MonoMs,
        node: NodeId,
        session: SessionId,
        incarnation: u64,
        Granted { next_beat, lease_ms }: Granted,
        out: &mut Vec<Effect>,
    ) -> Result<(), LivenessError> {
        self.observe(now);
        if let Some(lease_ms) = lease_ms {
            self.record_earlier_grant(now, node, lease_ms);
        }
        let node_state = self.nodes.get(&node).ok_or(LivenessError::UnknownNode { node })?;
        if !node_state.is_awaited() {
            return self.open(now, node, session, incarnation, out).map(drop);
        }
        if let (NodeLease::Live(loaded), None) = (node_state.lease, lease_ms) {
            let window_ms = self.failover_window_ms(self.beats.ttl_ms());
            // The renewal fails only if the lease has just ended. The worker's next report then
            // opens a new lease.
            let _ = self.live.slots().renew(loaded, now, window_ms);
        }
        let next_beat = next_beat.map(|slot| self.beats.adopt(now, slot));
        let Some(node_state) = self.nodes.get_mut(&node) else {
            return Err(LivenessError::UnknownNode { node });
        };
        node_state.last_beat = next_beat.map(|slot| Arc::new(LastBeat::new(Some(slot))));
        if node_state.incarnation != incarnation || node_state.recorded != Liveness::Ready {
            node_state.damping.count_change();
        }
        node_state.session = session;
        node_state.session_ended = false;
        node_state.incarnation = incarnation;
        node_state.is_announced = true;
        self.stats.sessions_opened += 1;
        self.set_phase(node, NodePhase::Connected);
        self.propose_if_changed(now, node, out);
        Ok(())
    }

    /// Record how long a worker may rely on a lease from an earlier leader. If the worker has not
    /// reconnected yet, this replaces the long lease that all nodes get after a failover. The new
    /// lease lasts for the recorded time or the current TTL + grace, whichever is longer.
    pub(super) fn record_earlier_grant(&mut self, now: MonoMs, node: NodeId, lease_ms: u64) {
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        node_state.granted_until = node_state.granted_until.max(now.plus(lease_ms));
        let window_ms = self.beats.window_ms(self.beats.ttl_ms());
        let window_ms = window_ms.max(node_state.granted_until.since(now));
        // A renewal can't shorten a lease, so replace the lease. The table has room for one extra
        // lease for that purpose.
        if node_state.is_awaited()
            && let NodeLease::Live(loaded) = node_state.lease
            && let Ok(handle) = self.live.grant(node, now, window_ms)
        {
            node_state.lease = NodeLease::Live(handle);
            self.live.revoke(loaded);
        }
    }

    /// Move the deadlines of these sessions' leases by `by_ms`: their reports can't arrive, through
    /// no fault of their workers. A lease that was replaced or has ended stays as it is.
    pub fn extend(
        &self,
        now: MonoMs,
        sessions: impl IntoIterator<Item = (NodeId, SessionId)>,
        by_ms: u64,
    ) {
        for (node, session) in sessions {
            let node_state = self.nodes.get(&node).filter(|tracked| tracked.session == session);
            if let Some(NodeLease::Live(handle)) = node_state.map(|tracked| tracked.lease)
                && let Some(deadline) = self.live.deadline(handle)
            {
                let window_ms = deadline.since(now).saturating_add(by_ms);
                // The renewal fails if the lease has ended meanwhile, which needs no handling.
                let _ = self.live.slots().renew(handle, now, window_ms);
            }
        }
    }

    /// Take the time of the next heartbeat that an earlier leader gave to this session, if any.
    fn take_announced_slot(&self, node: NodeId, session: SessionId) -> Option<MonoMs> {
        let node_state = self.nodes.get(&node)?;
        let is_continued = node_state.is_announced && node_state.session == session;
        node_state.last_beat.as_ref().filter(|_| is_continued)?.take_slot()
    }

    /// Return the remaining time of the lease granted to the node's earlier session. If the
    /// response to the new session is lost, the worker still relies on that lease. Grants from
    /// before a failover are known only from announcements; without one, opening a session counts
    /// as a heartbeat.
    fn granted_ms(&self, now: MonoMs, node_state: &TrackedNode) -> u64 {
        let deadline = match node_state.lease {
            NodeLease::None => None,
            NodeLease::Live(_) if node_state.has_loaded_lease() => None,
            // The lease from enrolment was never promised to a session.
            NodeLease::Lost(_) if node_state.phase == NodePhase::Enrolled => None,
            NodeLease::Live(handle) => self.live.deadline(handle),
            NodeLease::Lost(handle) => self.lost.deadline(handle),
        };
        deadline.unwrap_or_default().max(node_state.granted_until).since(now)
    }

    /// Grant a new lease to a new session, so that the old session's handle becomes stale.
    pub(super) fn lease_for_session(
        &mut self,
        now: MonoMs,
        node: NodeId,
        window_ms: u64,
    ) -> Result<LeaseHandle, LivenessError> {
        if self.bug.is(LivenessBug::OldSessionRenews)
            && let Some(NodeLease::Live(handle)) =
                self.nodes.get(&node).map(|node_state| node_state.lease)
        {
            self.live.slots().renew(handle, now, window_ms)?;
            return Ok(handle);
        }
        Ok(self.live.grant(node, now, window_ms)?)
    }

    /// Record that an open session is replaced. A session of another process is closed as a
    /// duplicate.
    pub(super) fn record_replacement(
        &mut self,
        node: NodeId,
        new: SessionId,
        incarnation: u64,
        out: &mut Vec<Effect>,
    ) {
        if self.nodes.get(&node).is_some_and(|tracked| tracked.incarnation != incarnation) {
            self.forget_replaced(node);
        }
        let Some(node_state) = self.nodes.get(&node) else { return };
        if node_state.session == new || node_state.session_ended || !node_state.is_connected() {
            return;
        }
        let old = node_state.session;
        if node_state.incarnation == incarnation {
            self.stats.sessions_replaced += 1;
            if !node_state.is_handed_over {
                self.replaced.insert((node, old));
            }
            return;
        }
        self.stats.sessions_duplicate += 1;
        out.push(Effect::DuplicateSession { node, old, new });
        out.push(Effect::CloseSession { node, session: old, why: CloseReason::Duplicate });
    }

    /// Mark a session as handed over: its connection ended through no fault of the worker, which is
    /// expected to reconnect. The session counts as open for a while, but the node never falls back
    /// to it when a newer session ends.
    pub(super) fn hand_over(&mut self, node: NodeId, session: SessionId) {
        self.replaced.remove(&(node, session));
        if let Some(tracked) =
            self.nodes.get_mut(&node).filter(|tracked| tracked.session == session)
        {
            tracked.is_handed_over = true;
        }
    }

    /// Take the newest of a node's replaced sessions.
    fn take_replaced(&mut self, node: NodeId) -> Option<SessionId> {
        let node_sessions = (node, SessionId(0))..=(node, SessionId(u64::MAX));
        let newest = *self.replaced.range(node_sessions).next_back()?;
        self.replaced.remove(&newest);
        Some(newest.1)
    }

    pub(super) fn forget_replaced(&mut self, node: NodeId) {
        while self.take_replaced(node).is_some() {}
    }

    /// End a session. The node stays connected while its process has another session. Hellos reach
    /// the leader in any order, so the newest session may be one that the worker has abandoned, and
    /// its next heartbeat may be a whole TTL away.
    pub(super) fn disconnect(
        &mut self,
        now: MonoMs,
        node: NodeId,
        session: SessionId,
        end: ConnectionEnd,
        out: &mut Vec<Effect>,
    ) {
        self.replaced.remove(&(node, session));
        let is_current =
            |tracked: &TrackedNode| tracked.session == session && tracked.is_connected();
        let fallback =
            self.nodes.get(&node).is_some_and(is_current).then(|| self.take_replaced(node));
        let Some(node_state) = self.nodes.get_mut(&node) else { return };
        if let Some(fallback) = fallback.flatten() {
            node_state.session = fallback;
            node_state.is_handed_over = false;
            return;
        }
        let is_newest =
            session == node_state.session || self.bug.is(LivenessBug::OldDisconnectHonoured);
        if !is_newest || node_state.session_ended {
            return;
        }
        node_state.session_ended = true;
        node_state.end = end;
        if !node_state.is_connected() {
            return;
        }
        if let Some(last_beat) = &node_state.last_beat {
            self.beats.release(last_beat);
        }
        if let NodeLease::Live(handle) = node_state.lease
            && let Some(deadline) = self.live.deadline(handle)
            && let Ok(moved) = self.lost.grant(node, now, deadline.since(now))
        {
            self.live.revoke(handle);
            node_state.lease = NodeLease::Lost(moved);
        }
        self.stats.suspects += 1;
        self.count_change(node);
        self.set_phase(node, NodePhase::Lost);
        self.propose_if_changed(now, node, out);
    }

    pub(super) fn leave(
        &mut self,
        now: MonoMs,
        node: NodeId,
        session: SessionId,
        out: &mut Vec<Effect>,
    ) {
        let Some(node_state) = self.nodes.get(&node) else { return };
        if session != node_state.session
            || node_state.session_ended
            || node_state.phase == NodePhase::Left
        {
            return;
        }
        self.stats.leaves += 1;
        if let Some(node_state) = self.nodes.get_mut(&node) {
            node_state.damping.count_change();
            node_state.is_leave_pending = true;
            node_state.granted_until = MonoMs::default();
        }
        self.drop_lease(node, None);
        self.set_phase(node, NodePhase::Left);
        self.update_ttl();
        self.propose_if_changed(now, node, out);
    }
}
