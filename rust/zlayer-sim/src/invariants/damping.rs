//! A node that connects and disconnects without end has at most one change a second in the log, and a few at once after a
//! rest. Only the end of a lease waits for nothing.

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
