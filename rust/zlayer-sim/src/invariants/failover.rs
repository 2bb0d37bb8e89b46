//! Invariant: a new server process gives each node that it loads a lease of
//! `max(failover TTL, longest TTL recorded + grace)` from its first tick, and time to reconnect
//! before the node becomes Suspect.

use zlayer_core::record::{Liveness, Reason};

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::fact::Fact;

#[derive(Default)]
pub(super) struct Failover {
    /// Nodes that were loaded with a lease and have not reconnected yet.
    awaited: PerNode<bool>,
    loaded: u64,
    longest_ttl_ms: u64,
    /// First tick of this server process, in the server's awake time.
    first_tick_at: Option<u64>,
}

impl Invariant for Failover {
    fn name(&self) -> &'static str {
        "failover"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted => *self = Self::default(),
            Fact::Loaded { node, liveness, ttl_ms } => {
                let held = matches!(liveness, Liveness::Ready | Liveness::Suspect);
                *self.awaited.entry(node) = held;
                self.loaded += u64::from(held);
                self.longest_ttl_ms = self.longest_ttl_ms.max(ttl_ms);
            }
            Fact::Ticked { .. } => {
                self.first_tick_at.get_or_insert(context.server_time.awake());
            }
            Fact::Opened { node, .. } => *self.awaited.entry(node) = false,
            Fact::Proposed { node, to, reason } if *self.awaited.entry(node) => {
                return self.check(context, node, to, reason);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Failover {
    fn check(&self, context: &Context<'_>, node: u64, to: Liveness, reason: Reason) -> CheckResult {
        let rules = context.rules;
        // `Fact::Ticked` is recorded after the facts of the tick's decisions.
        let since = self
            .first_tick_at
            .map_or(0, |first_tick_at| context.server_time.awake() - first_tick_at);
        let window = match to {
            Liveness::Unreachable => rules.config.failover_window_ms(self.longest_ttl_ms),
            Liveness::Suspect if reason == Reason::NotReconnected => {
                let ttl_ms = rules.config.ttl_ms(self.loaded);
                let spread_ms = rules.limits.reconnect_spread_ms(self.loaded, ttl_ms);
                rules.limits.reconnect_window_ms.max(spread_ms)
            }
            _ => 0,
        };
        if since >= window {
            return Ok(());
        }
        violation(
            node,
            format!("{to:?} {since} ms after a new server began to wait, not {window} ms"),
        )
    }
}
