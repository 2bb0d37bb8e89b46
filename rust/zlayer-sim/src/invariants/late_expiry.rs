//! Invariant: a silent node is recorded Unreachable at most one second after the longest lease that
//! this server process granted it, or, after a failover, after the failover window and its spread.
//! The deadline is extended by the server's sleeps, by slow commits and, for an open connection, by
//! the expiry hold. Two kinds of lease last at least the reconnect window: every lease after a
//! sleep longer than the grace, and a node's first lease.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use zlayer_core::record::{Liveness, NodeId};

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::Fact;
use crate::server_time::SLEEP_MIN_MS;

/// Allowed time from the end of a lease until its expiry is recorded.
const SLACK_MS: i64 = 1_000;

#[derive(Default)]
pub(super) struct LateExpiry {
    nodes: PerNode<Lease>,
    /// Time of each node's next check, one entry per node.
    checks: BinaryHeap<Reverse<(Ms, NodeId)>>,
    loaded: u64,
    /// Number of nodes that were loaded or have enrolled: an upper bound on the number of leases.
    members: u64,
    longest_ttl_ms: u64,
    has_ticked: bool,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or not by itself")]
struct Lease {
    held: bool,
    /// Granted at a failover or at the enrolment; the node has had no session since.
    awaited: bool,
    /// End of the lease, in the server's working time. `due_without_holds` also leaves out the expiry
    /// holds.
    due: i64,
    due_without_holds: i64,
    newest_session: u64,
    /// When the newest session's connection closed.
    lost_at: Option<i64>,
    /// The engine has proposed the lease's expiry.
    expiry_proposed: bool,
    is_watched: bool,
}

impl Invariant for LateExpiry {
    fn name(&self) -> &'static str {
        "late_expiry"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted | Fact::Died => *self = Self::default(),
            Fact::Loaded { node, liveness, ttl_ms } => {
                self.longest_ttl_ms = self.longest_ttl_ms.max(ttl_ms);
                self.members += 1;
                if matches!(liveness, Liveness::Ready | Liveness::Suspect) {
                    let lease = self.nodes.entry(node);
                    lease.held = true;
                    lease.awaited = true;
                    self.loaded += 1;
                }
            }
            Fact::Enrolled { node } => {
                self.members += 1;
                let lease = self.nodes.entry(node);
                lease.held = true;
                lease.awaited = true;
                lease.lost_at = Some(context.server_time.working());
                let config = &context.rules.config;
                let window_ms = config.ttl_ms(self.members) + config.grace_ms();
                self.extend(context, node, window_ms.max(context.rules.limits.reconnect_window_ms));
            }
            Fact::Opened { node, session, ack } => {
                let lease = self.nodes.entry(node);
                let awaited = std::mem::take(&mut lease.awaited);
                let continues = lease.held && !awaited;
                lease.held = true;
                if !continues {
                    lease.due = i64::MIN;
                    lease.due_without_holds = i64::MIN;
                }
                lease.newest_session = session;
                lease.lost_at = None;
                lease.expiry_proposed = false;
                self.extend(context, node, ack.ttl_ms + ack.grace_ms);
            }
            Fact::Beat { node, ack, .. } => self.extend(context, node, ack.ttl_ms + ack.grace_ms),
            Fact::Resumed { node, session } => self.nodes.entry(node).newest_session = session,
            Fact::Closed { node, session } => {
                let lease = self.nodes.entry(node);
                if lease.newest_session == session {
                    lease.lost_at = Some(context.server_time.working());
                }
            }
            Fact::Leaving { node, .. } | Fact::Removed { node } => {
                self.nodes.entry(node).held = false;
            }
            Fact::Proposed { node, to: Liveness::Unreachable, .. } => {
                self.nodes.entry(node).expiry_proposed = true;
            }
            Fact::Recorded { node, liveness: Liveness::Unreachable } => {
                let lease = self.nodes.entry(node);
                lease.held &= !lease.expiry_proposed;
            }
            Fact::Ticked { .. } if !self.has_ticked => self.start_loaded_leases(context),
            Fact::Slept { ms } => self.extend_after_sleep(context, ms),
            Fact::Ticked { .. } | Fact::Audit => return self.check_due_leases(context),
            _ => {}
        }
        Ok(())
    }
}

impl LateExpiry {
    /// Start the leases of loaded nodes at the server's first tick.
    fn start_loaded_leases(&mut self, context: &Context<'_>) {
        self.has_ticked = true;
        let rules = context.rules;
        let ttl_ms = rules.config.ttl_ms(self.loaded);
        let window_ms = rules.config.failover_window_ms(self.longest_ttl_ms)
            + rules.limits.reconnect_spread_ms(self.loaded, ttl_ms);
        // Skip the nodes that have enrolled or reconnected since, whose leases are already watched.
        let is_loaded = |lease: &Lease| lease.held && !lease.is_watched;
        let loaded: Vec<_> = self
            .nodes
            .iter_mut()
            .filter(|(_, lease)| is_loaded(lease))
            .map(|(node, _)| node)
            .collect();
        for node in loaded {
            self.extend(context, node, window_ms);
        }
    }

    /// Extend all leases after a sleep longer than the grace, which is like a failover to workers
    /// that lost their connection.
    fn extend_after_sleep(&mut self, context: &Context<'_>, ms: u64) {
        if ms + 2 * SLEEP_MIN_MS <= context.rules.config.grace_ms() {
            return;
        }
        let held: Vec<_> =
            self.nodes.iter_mut().filter(|(_, lease)| lease.held).map(|(node, _)| node).collect();
        for node in held {
            self.extend(context, node, context.rules.limits.reconnect_window_ms);
        }
    }

    fn extend(&mut self, context: &Context<'_>, node: NodeId, window_ms: u64) {
        let lease = self.nodes.entry(node);
        let due = context.server_time.working_at_renewal() + window_ms as i64;
        lease.due = lease.due.max(due);
        lease.due_without_holds =
            lease.due_without_holds.max(due - context.server_time.expiry_held());
        if !std::mem::replace(&mut lease.is_watched, true) {
            self.checks.push(Reverse((context.now + window_ms, node)));
        }
    }

    fn check_due_leases(&mut self, context: &Context<'_>) -> CheckResult {
        while let Some(&Reverse((at, node))) = self.checks.peek() {
            if at > context.now {
                break;
            }
            self.checks.pop();
            let lease = self.nodes.entry(node);
            if !lease.held {
                lease.is_watched = false;
                continue;
            }
            let overdue = lease.overdue(context);
            if overdue > SLACK_MS {
                return violation(
                    node,
                    format!("silent, and not Unreachable {overdue} ms after its time"),
                );
            }
            let recheck_in_ms = (SLACK_MS - overdue + 1) as u64;
            self.checks.push(Reverse((context.now + recheck_in_ms, node)));
        }
        Ok(())
    }
}

impl Lease {
    fn overdue(&self, context: &Context<'_>) -> i64 {
        match self.lost_at {
            // The expiry hold covers only leases whose connection is open.
            Some(lost_at) => context.server_time.working() - self.due.max(lost_at),
            None => {
                context.server_time.working()
                    - context.server_time.expiry_held()
                    - self.due_without_holds
            }
        }
    }
}
