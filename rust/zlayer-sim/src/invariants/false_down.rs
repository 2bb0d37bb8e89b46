//! Invariant: no live and connected worker expires, and a single lost message never expires a
//! lease. When a lease expires, a running worker of that node must have had a reason to be silent:
//!
//! * since its last ack, the worker or its server was cut off, stopped, refused or restarted, or
//!   more than one of its messages was lost, delayed or reset;
//! * and that reason is recent: the server has not since been up and awake for longer than any
//!   backoff of a worker.

use zlayer_core::record::Liveness;

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::{Fact, Impact};

/// Time within which a worker that can send has a session again. It covers several rounds of the
/// longest backoff (15 s) and dial (5 s), or the backoff after a refusal (60 s).
const RECOVERY_MS: u64 = 75_000;
/// Recovery time of a worker that was refused, which keeps the long backoff even if a later dial
/// fails.
const AFTER_REFUSAL_MS: u64 = RECOVERY_MS + 60_000;

/// Time that a worker has to send a heartbeat when it reads an ack after a long stop.
const REACTION_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct FalseDown {
    nodes: PerNode<Worker>,
    server_booted_at: Ms,
}

#[derive(Default)]
struct Worker {
    processes: u32,
    acked_at: Option<Ms>,
    /// Number of minor faults (`Impact::Light`), such as a lost message, since the last ack.
    light_impacts: u32,
    /// Whether a fault has kept the worker from sending since the last ack.
    heavy: bool,
    /// Times of the last two minor faults.
    light_at: [Ms; 2],
    /// Time of the last fault that kept the worker from sending.
    heavy_at: Ms,
    refused_at: Option<Ms>,
}

impl Invariant for FalseDown {
    fn name(&self) -> &'static str {
        "false_down"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted => self.server_booted_at = context.now,
            Fact::Process { node, running: true } => {
                let worker = self.nodes.entry(node);
                worker.processes += 1;
                worker.record_impact(Impact::Heavy, context.now);
            }
            Fact::Process { node, running: false } => {
                let worker = self.nodes.entry(node);
                worker.processes -= 1;
                // The node's other process may have been refused because of this one.
                worker.record_impact(Impact::Heavy, context.now);
            }
            Fact::Cut { node, until } => {
                self.nodes.entry(node).record_impact(Impact::Heavy, context.now);
                self.nodes.entry(node).record_impact(Impact::Heavy, until);
            }
            Fact::Affected { node, impact } => {
                self.nodes.entry(node).record_impact(impact, context.now);
            }
            Fact::Acknowledged { node, .. } => {
                let worker = self.nodes.entry(node);
                worker.acked_at = Some(context.now);
                // An ack that was in flight when the network was cut does not show that the network
                // works.
                worker.light_impacts = 0;
                worker.heavy = worker.heavy_at > context.now;
            }
            Fact::Proposed { node, to: Liveness::Unreachable, .. } => {
                return self.check(context, node);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Worker {
    fn record_impact(&mut self, impact: Impact, now: Ms) {
        match impact {
            Impact::Light => {
                self.light_impacts += 1;
                self.light_at = [self.light_at[1], now];
            }
            Impact::Heavy | Impact::Refused => {
                if impact == Impact::Refused {
                    self.refused_at = Some(now);
                }
                self.heavy = true;
                self.heavy_at = self.heavy_at.max(now);
            }
        }
    }
}

impl FalseDown {
    fn check(&mut self, context: &Context<'_>, node: u64) -> CheckResult {
        let server_booted_at = self.server_booted_at;
        let worker = self.nodes.entry(node);
        if worker.processes == 0 {
            return Ok(());
        }
        if let Some(acked_at) = worker.acked_at.filter(|&at| at > server_booted_at)
            && !worker.heavy
            && worker.light_impacts <= 1
            && context.now - acked_at > REACTION_MS
        {
            let ago = context.now - acked_at;
            let light_impacts = worker.light_impacts;
            let message = format!(
                "given up {ago} ms after an answer, {light_impacts} messages lost or late since"
            );
            return violation(node, message);
        }
        let since_fault_ms = context.now.saturating_sub(worker.heavy_at.max(worker.light_at[0]));
        let undisturbed_ms = context.server_time.uninterrupted_ms().min(since_fault_ms);
        let refused = worker.refused_at.is_some_and(|at| context.now - at <= AFTER_REFUSAL_MS);
        if undisturbed_ms > RECOVERY_MS && !refused {
            return violation(
                node,
                format!("given up, and it could speak for {undisturbed_ms} ms"),
            );
        }
        Ok(())
    }
}
