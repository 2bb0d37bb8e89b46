//! Invariant of the hold on mass expiry. Among the leases whose connection is open, at most
//! `max(10, 30 % of those that would come due)` expire within 5 s, unless the expiry hold has
//! engaged and its hold is over. The hold lasts at most a minute, and ten or fewer expiries never
//! engage the expiry hold.

use std::collections::VecDeque;

use zlayer_core::record::{Liveness, NodeId};

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::Fact;

/// Expiries allowed beyond the limit, because proposals may lag behind their decisions and so bunch
/// up.
const SLACK: u64 = 5;

#[derive(Default)]
pub(super) struct ExpiryHold {
    nodes: PerNode<Node>,
    /// Number of active leases.
    leases: u64,
    /// Expiry times of the recent leases whose connection was open.
    ended: VecDeque<Ms>,
    /// Number of leases in each of the last 90 seconds.
    lease_counts: VecDeque<(Ms, u64)>,
    /// End of the expiry hold. Cleared once a window passes without an expiry.
    hold_until: Option<Ms>,
    /// Ticks without an expiry since the hold ended.
    quiet_ticks: u32,
    loaded: u64,
    first_tick_at: Option<Ms>,
    longest_ttl_ms: u64,
}

#[derive(Default)]
struct Node {
    held: bool,
    newest_session: u64,
    lost: bool,
}

impl Invariant for ExpiryHold {
    fn name(&self) -> &'static str {
        "expiry_hold"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted => *self = Self::default(),
            Fact::Loaded { node, liveness, ttl_ms } => {
                self.longest_ttl_ms = self.longest_ttl_ms.max(ttl_ms);
                if matches!(liveness, Liveness::Ready | Liveness::Suspect) {
                    self.nodes.entry(node).held = true;
                    self.leases += 1;
                    self.loaded += 1;
                }
            }
            Fact::Ticked { .. } => {
                self.first_tick_at.get_or_insert(context.now);
                self.end_incident_if_quiet(context);
            }
            Fact::Opened { node, session, .. } => {
                let state = self.nodes.entry(node);
                self.leases += u64::from(!state.held);
                *state = Node { held: true, newest_session: session, lost: false };
            }
            Fact::Resumed { node, session } => self.nodes.entry(node).newest_session = session,
            Fact::Closed { node, session } => {
                let state = self.nodes.entry(node);
                state.lost |= state.newest_session == session;
            }
            Fact::Leaving { node, .. } | Fact::Removed { node } => {
                self.end(node);
            }
            Fact::Audit => {
                self.lease_counts.push_back((context.now, self.leases));
                while self.lease_counts.front().is_some_and(|&(at, _)| context.now - at > 90_000) {
                    self.lease_counts.pop_front();
                }
            }
            Fact::Alarm { due, until } => {
                self.hold_until = Some(until);
                let hold_ms = until.saturating_sub(context.now);
                if hold_ms > context.rules.limits.expiry_hold.hold_ms {
                    return violation(None, format!("expiry is held for {hold_ms} ms"));
                }
                if due <= context.rules.limits.expiry_hold.leases_min {
                    return violation(None, format!("expiry is held for {due} leases"));
                }
            }
            Fact::Proposed { node, to: Liveness::Unreachable, .. } => {
                // A rejected proposal is retried, but its lease is counted only once.
                let was_connected = !self.nodes.entry(node).lost;
                if self.end(node) && was_connected {
                    return self.count_expiry(context, node);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl ExpiryHold {
    /// End a node's lease. Returns whether the node had a lease.
    fn end(&mut self, node: NodeId) -> bool {
        let held = std::mem::take(&mut self.nodes.entry(node).held);
        self.leases -= u64::from(held);
        held
    }

    fn drop_old_expiries(&mut self, context: &Context<'_>) {
        let window_ms = context.rules.limits.expiry_hold.window_ms;
        while self.ended.front().is_some_and(|&at| context.now - at >= window_ms) {
            self.ended.pop_front();
        }
    }

    /// End the incident once the hold is over and no more leases expire.
    fn end_incident_if_quiet(&mut self, context: &Context<'_>) {
        let may_expire = self.hold_until.is_some_and(|until| context.now > until)
            && context.server_time.since_sleep_ms() > 1_500;
        if !may_expire {
            return;
        }
        self.quiet_ticks += 1;
        self.drop_old_expiries(context);
        if self.quiet_ticks >= 10 && self.ended.is_empty() {
            self.hold_until = None;
        }
    }

    /// Count the expiry of a lease whose connection was open, or whose node had not reconnected.
    fn count_expiry(&mut self, context: &Context<'_>, node: NodeId) -> CheckResult {
        let expiry_hold = &context.rules.limits.expiry_hold;
        self.drop_old_expiries(context);
        self.ended.push_back(context.now);
        self.quiet_ticks = 0;
        let limit = expiry_hold
            .leases_min
            .max(self.due_in_window(context) * expiry_hold.share_percent / 100)
            + SLACK;
        match self.hold_until {
            // Some expiries may already be in flight when the hold starts.
            Some(until) if context.now >= until || (self.ended.len() as u64) <= limit => Ok(()),
            None if self.ended.len() as u64 <= limit => Ok(()),
            _ => {
                let ended = self.ended.len();
                violation(node, format!("{ended} leases end within 5 s, {limit} are believed"))
            }
        }
    }

    /// Return the maximum number of leases that could come due within the window.
    fn due_in_window(&self, context: &Context<'_>) -> u64 {
        let config = &context.rules.config;
        let limits = &context.rules.limits;
        let leases = self.lease_counts.iter().map(|&(_, leases)| leases).max().unwrap_or(0);
        let leases = leases.max(self.leases + self.ended.len() as u64);
        let ttl_ms = config.ttl_ms(self.leases).max(1);
        let due_leases = leases * limits.expiry_hold.window_ms.min(ttl_ms) / ttl_ms;
        // The nodes that a new leader has read from the control state all get their leases at its
        // first tick, so those leases all run out together.
        let from = self.first_tick_at.map(|at| at + config.failover_window_ms(self.longest_ttl_ms));
        let returning = from.is_some_and(|from| context.now >= from);
        due_leases + self.ended.len() as u64 + if returning { self.loaded } else { 0 }
    }
}
