//! Invariant: a due lease is checked twice, `confirm_ms` apart, and no lease expires for
//! `drain_hold_ms` after the server has slept. A heartbeat that is waiting in a socket can
//! therefore still renew its lease.

use zlayer_core::record::Liveness;

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::Fact;
use crate::server_time::SLEEP_MIN_MS;

#[derive(Default)]
pub(super) struct Doubt {
    nodes: PerNode<Lease>,
    slept: bool,
}

#[derive(Default)]
struct Lease {
    /// Time at which the lease is due, in the server's awake time.
    due: u64,
    /// The lease's expiry was proposed; the proposal may have been rejected.
    expiry_proposed: bool,
    /// When the node's last proposal was answered.
    answered_at: Ms,
}

impl Invariant for Doubt {
    fn name(&self) -> &'static str {
        "doubt"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        let limits = &context.rules.limits;
        match *fact {
            Fact::Opened { node, ack, .. } | Fact::Beat { node, ack, .. } => {
                let lease = self.nodes.entry(node);
                lease.due = lease.due.max(context.server_time.awake() + ack.ttl_ms + ack.grace_ms);
                lease.expiry_proposed = false;
            }
            Fact::Booted => self.nodes.iter_mut().for_each(|(_, lease)| *lease = Lease::default()),
            Fact::Answered { node, .. } => self.nodes.entry(node).answered_at = context.now,
            Fact::Slept { ms } if ms > SLEEP_MIN_MS => self.slept = true,
            Fact::Leaving { node, .. } => *self.nodes.entry(node) = Lease::default(),
            Fact::Proposed { node, to: Liveness::Unreachable, .. } => {
                let lease = self.nodes.entry(node);
                let overdue = context.server_time.awake().saturating_sub(lease.due);
                let decided_now = !std::mem::replace(&mut lease.expiry_proposed, true)
                    && lease.answered_at < context.now;
                if overdue < limits.confirm_ms {
                    let message =
                        format!("expired {overdue} ms after its lease was due, at first look");
                    return violation(node, message);
                }
                let awake = context.server_time.since_sleep_ms();
                if self.slept && decided_now && awake < limits.drain_hold_ms {
                    return violation(node, format!("expired {awake} ms after the server slept"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
