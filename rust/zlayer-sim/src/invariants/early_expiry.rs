//! Invariant: no lease expires early. A lease lasts TTL + grace, in the server's awake time, from
//! any heartbeat that this server process acknowledged, even if a later session replaced that one.
//! After a failover, the acks that the worker received from an earlier process count until the node
//! reconnects. The first lease starts when the node enrols, and lasts at least the reconnect
//! window.

use zlayer_core::record::Liveness;

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::fact::Fact;

#[derive(Default)]
pub(super) struct EarlyExpiry {
    nodes: PerNode<LeaseEnds>,
}

/// Granted ends of a node's leases, in the server's awake time.
#[derive(Default)]
struct LeaseEnds {
    /// Granted by this server process.
    granted: u64,
    /// Granted by the enrolment, or by an earlier process in an ack that reached the worker.
    inherited: u64,
    received: u64,
}

impl Invariant for EarlyExpiry {
    fn name(&self) -> &'static str {
        "early_expiry"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Opened { node, ack, .. } | Fact::Beat { node, ack, .. } => {
                let ends = self.nodes.entry(node);
                let until = context.server_time.awake() + ack.ttl_ms + ack.grace_ms;
                ends.granted = ends.granted.max(until);
                // From now on, only the leases granted by this process count.
                ends.inherited = 0;
            }
            Fact::Acknowledged { node, lease_end } => {
                let ends = self.nodes.entry(node);
                ends.received = ends.received.max(lease_end);
            }
            Fact::Enrolled { node } => {
                let config = &context.rules.config;
                let window_ms = config.ttl_ms(1) + config.grace_ms();
                let window_ms = window_ms.max(context.rules.limits.reconnect_window_ms);
                self.nodes.entry(node).inherited = context.server_time.awake() + window_ms;
            }
            Fact::Booted => self.nodes.iter_mut().for_each(|(_, ends)| {
                ends.granted = 0;
                ends.inherited = ends.received;
            }),
            // A worker that leaves gives up its lease.
            Fact::Leaving { node, .. } => *self.nodes.entry(node) = LeaseEnds::default(),
            Fact::Proposed { node, to: Liveness::Unreachable, .. } => {
                let awake = context.server_time.awake();
                let ends = self.nodes.entry(node);
                let until = ends.granted.max(ends.inherited);
                if awake < until {
                    let early = until - awake;
                    return violation(
                        node,
                        format!("its lease ends {early} ms before its promise"),
                    );
                }
            }
            _ => {}
        }
        Ok(())
    }
}
