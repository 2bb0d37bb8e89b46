//! Invariant: once there have been no faults for long enough, a running node is Ready, a stopped
//! node is Unreachable or Left, and no proposal is in flight.

use zlayer_core::record::Liveness;

use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::fact::Fact;

#[derive(Default)]
pub(super) struct Convergence {
    nodes: PerNode<Node>,
}

#[derive(Default)]
struct Node {
    processes: u32,
    recorded: Option<Liveness>,
    in_flight: bool,
}

impl Invariant for Convergence {
    fn name(&self) -> &'static str {
        "convergence"
    }

    fn observe(&mut self, _: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Process { node, running } => {
                let processes = &mut self.nodes.entry(node).processes;
                *processes = if running { *processes + 1 } else { *processes - 1 };
            }
            Fact::Booted => self.nodes.iter_mut().for_each(|(_, node)| node.in_flight = false),
            Fact::Enrolled { node } => self.nodes.entry(node).recorded = Some(Liveness::Suspect),
            Fact::Recorded { node, liveness } => self.nodes.entry(node).recorded = Some(liveness),
            Fact::Removed { node } => self.nodes.entry(node).recorded = None,
            Fact::Proposed { node, .. } => self.nodes.entry(node).in_flight = true,
            Fact::Answered { node, .. } => self.nodes.entry(node).in_flight = false,
            Fact::Ended => return self.check(),
            _ => {}
        }
        Ok(())
    }
}

impl Convergence {
    fn check(&mut self) -> CheckResult {
        for (id, node) in self.nodes.iter_mut() {
            // A removed node's process keeps dialling, and is refused.
            let Some(recorded) = node.recorded else { continue };
            let gone = matches!(recorded, Liveness::Unreachable | Liveness::Left);
            if node.in_flight {
                return violation(id, "something is under way for it, and nothing happens".into());
            }
            if node.processes == 0 && !gone {
                return violation(id, format!("{recorded:?}, and nothing of it runs"));
            }
            if node.processes > 0 && recorded != Liveness::Ready {
                return violation(
                    id,
                    format!("{recorded:?}, and it runs and nothing is in its way"),
                );
            }
        }
        Ok(())
    }
}
