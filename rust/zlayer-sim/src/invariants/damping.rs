//! Invariant: a flapping node writes at most one change per second to the log, after an initial
//! burst. Only the expiry of a lease is never delayed.

use zlayer_core::record::Liveness;

use super::change_rate::ChangeRate;
use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::fact::Fact;

#[derive(Default)]
pub(super) struct Damping {
    nodes: PerNode<ChangeRate>,
}

impl Invariant for Damping {
    fn name(&self) -> &'static str {
        "damping"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted => *self = Self::default(),
            Fact::Proposed { node, to, .. } => {
                let rate = self.nodes.entry(node);
                let early = rate.due(&context.rules.limits).saturating_sub(context.now);
                rate.propose(context.now, &context.rules.limits);
                if early > 0 && to != Liveness::Unreachable {
                    return violation(node, format!("{to:?} is proposed {early} ms too soon"));
                }
            }
            Fact::Answered { node, committed } => self.nodes.entry(node).answer(committed),
            _ => {}
        }
        Ok(())
    }
}
