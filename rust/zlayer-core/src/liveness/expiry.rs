//! Expiry of leases at ticks, with protection against pauses of this server.

use super::event::{Effect, ExpiryHeld};
use super::expiry_hold::HoldDecision;
use super::limits::ExpiryHoldLimits;
use super::planted_bug::LivenessBug;
use super::tracked_node::{NodeLease, NodePhase, TrackedNode};
use super::{LivenessEngine, LoadedLeases};
use crate::record::NodeId;
use crate::time::MonoMs;

impl LivenessEngine {
    /// Check whether this server was paused, and if so, move all deadlines by that time.
    pub(super) fn observe(&mut self, now: MonoMs) {
        let gap_ms = self.watch.observe(now, &self.limits);
        if gap_ms == 0 || self.bug.is(LivenessBug::NoShift) {
            return;
        }
        self.live.shift_by(gap_ms);
        self.lost.shift_by(gap_ms);
        self.awaited_until = self.awaited_until.plus(gap_ms);
        if let Some(loaded) = &mut self.loaded {
            loaded.from = loaded.from.plus(gap_ms);
        }
        self.stats.shifts += 1;
        self.stats.shift_ms_total += gap_ms;
        // To a worker whose connection broke during the pause, this looked like a failover: its
        // dials failed, and its back-off is now longer than the grace.
        if gap_ms > self.config.grace_ms() {
            let window_ms = self.limits.reconnect_window_ms;
            self.live.promote(now, |_| window_ms, 0);
            self.lost.promote(now, |_| window_ms, 0);
        }
    }

    /// At the first tick after node records were loaded, extend those nodes' leases to the longest
    /// TTL in any record. A record only has the TTL from when its node's last session opened, and
    /// the worker may have been granted a longer one since. But the TTL follows the fleet's size,
    /// and is the same for all workers, so the maximum over all records bounds what each worker may
    /// have received.
    pub(super) fn promote(&mut self, now: MonoMs) {
        let Some(ttl_ms_max) = self.loading.take() else { return };
        let spread_ms = self.limits.reconnect_spread_ms(self.leases(), self.beats.ttl_ms());
        let window_ms = self.failover_window_ms(ttl_ms_max);
        // A worker that has reconnected before this tick, or whose server has announced its
        // session, keeps its ordinary lease.
        let is_loaded = |node| self.nodes.get(&node).is_some_and(TrackedNode::has_loaded_lease);
        self.live.promote(now, |node| if is_loaded(node) { window_ms } else { 0 }, spread_ms);
        self.loaded = Some(LoadedLeases {
            leases: self.awaited.len() as u64,
            from: now.plus(window_ms),
            spread_ms,
        });
        // Allow 1.5 times the spread, because the last workers to dial need time to connect.
        let reconnect_ms = self.limits.reconnect_window_ms.max(spread_ms + spread_ms / 2);
        self.awaited_until = now.plus(reconnect_ms);
    }

    pub(super) fn tick(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        self.promote(now);
        let horizon = if self.bug.is(LivenessBug::NoDrainHold) {
            self.watch.record_tick(now, &self.limits);
            Some(now)
        } else {
            self.watch.record_tick(now, &self.limits)
        };
        let mut budget = self.limits.decisions_max;
        self.propose_changes_of_refreshed_nodes(now, &mut budget, out);
        self.propose_damped(now, &mut budget, out);
        if let Some(horizon) = horizon {
            self.suspect_awaited(now, &mut budget, out);
            self.expire_lost(now, horizon, &mut budget, out);
            self.expire_live(now, horizon, &mut budget, out);
        }
        self.backlog = budget == 0;
    }

    pub(super) fn propose_changes_of_refreshed_nodes(
        &mut self,
        now: MonoMs,
        budget: &mut usize,
        out: &mut Vec<Effect>,
    ) {
        while *budget > 0
            && let Some(node) = self.unsettled.pop_front()
        {
            *budget -= 1;
            self.propose_if_changed(now, node, out);
        }
    }

    pub(super) fn suspect_awaited(
        &mut self,
        now: MonoMs,
        budget: &mut usize,
        out: &mut Vec<Effect>,
    ) {
        while *budget > 0
            && now >= self.awaited_until
            && let Some(node) = self.awaited.pop_front()
        {
            *budget -= usize::from(self.mark_missed(now, node, out));
        }
    }

    /// Mark a node that was loaded from the control state, and has not reconnected, as `Missed`.
    /// Returns whether the engine was still waiting for that node.
    pub(super) fn mark_missed(&mut self, now: MonoMs, node: NodeId, out: &mut Vec<Effect>) -> bool {
        let awaited =
            self.nodes.get(&node).is_some_and(|node_state| node_state.phase == NodePhase::Awaited);
        if awaited {
            self.stats.not_reconnected += 1;
            self.count_change(node);
            self.set_phase(node, NodePhase::Missed);
            self.propose_if_changed(now, node, out);
        }
        awaited
    }

    pub(super) fn expire_lost(
        &mut self,
        now: MonoMs,
        horizon: MonoMs,
        budget: &mut usize,
        out: &mut Vec<Effect>,
    ) {
        let mut expired = std::mem::take(&mut self.expired);
        self.lost.expire(horizon, *budget, &mut expired);
        self.end_leases(now, &mut expired, budget, out);
        self.expired = expired;
    }

    pub(super) fn expire_live(
        &mut self,
        now: MonoMs,
        horizon: MonoMs,
        budget: &mut usize,
        out: &mut Vec<Effect>,
    ) {
        if *budget == 0 || self.expiry_hold.is_holding(now) {
            return;
        }
        let mut due = self.live.count_due(horizon, usize::MAX) as u64;
        let mut expected = self.due_per_window();
        if let Some(loaded) = self.loaded_leases_coming_due(now) {
            // The leases of the nodes that were loaded from the control state expire one after
            // another, but count as one batch: the expiry hold delays all of them or none.
            expected += loaded.leases;
            due = if due > 0 { due.max(self.awaited_leases) } else { 0 };
        }
        match self.expiry_hold.decide(now, due, expected, &self.limits.expiry_hold) {
            HoldDecision::Pass => {}
            HoldDecision::Hold => return,
            HoldDecision::Raise { due, until } => {
                self.stats.expiry_holds += 1;
                out.push(Effect::Alarm(ExpiryHeld { due, leases: self.leases(), until }));
                return;
            }
        }
        let mut expired = std::mem::take(&mut self.expired);
        self.live.expire(horizon, *budget, &mut expired);
        self.expiry_hold.record_expired(now, expired.len() as u64);
        self.end_leases(now, &mut expired, budget, out);
        self.expired = expired;
    }

    /// Return how many leases would run out within one window of the hold on mass expiry if all
    /// heartbeats stopped. Only leases that heartbeats renew are counted.
    fn due_per_window(&self) -> u64 {
        let beating = self.live.len() - self.awaited_leases;
        let ttl_ms = self.beats.ttl_ms().max(1);
        beating.saturating_mul(self.limits.expiry_hold.window_ms.min(ttl_ms)) / ttl_ms
    }

    /// Return the leases of the nodes that were loaded from the control state, but only during the
    /// period in which those leases run out.
    fn loaded_leases_coming_due(&mut self, now: MonoMs) -> Option<LoadedLeases> {
        let loaded = self.loaded.filter(|loaded| now >= loaded.from)?;
        let ExpiryHoldLimits { hold_ms, window_ms, .. } = self.limits.expiry_hold;
        // Include one hold period, after which the leases that the expiry hold delayed expire.
        let last = loaded.from.plus(loaded.spread_ms + hold_ms + window_ms * 2);
        if now > last {
            self.loaded = None;
        }
        Some(loaded)
    }

    /// End these nodes' leases and propose the changes.
    pub(super) fn end_leases(
        &mut self,
        now: MonoMs,
        expired: &mut Vec<NodeId>,
        budget: &mut usize,
        out: &mut Vec<Effect>,
    ) {
        if expired.is_empty() {
            return;
        }
        *budget = budget.saturating_sub(expired.len());
        for node in expired.drain(..) {
            let Some(node_state) = self.nodes.get_mut(&node) else { continue };
            node_state.lease = NodeLease::None;
            if let Some(last_beat) = &node_state.last_beat {
                self.beats.release(last_beat);
            }
            self.stats.expiries += 1;
            node_state.damping.count_change();
            self.set_phase(node, NodePhase::Expired);
            self.propose_if_changed(now, node, out);
        }
        self.update_ttl();
    }
}
