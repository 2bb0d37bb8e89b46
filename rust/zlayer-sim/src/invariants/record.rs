//! Invariant: the control state records a node's change within one second: Ready with a session,
//! Suspect without a connection, Unreachable without a lease, and Left after a leaving report.
//! Pauses, slow commits and rejected proposals extend that second by their length. For a flapping
//! node, the second starts when damping allows the next change.

use std::collections::BTreeSet;

use zlayer_core::record::{Liveness, NodeId};

use super::change_rate::ChangeRate;
use super::invariant::{CheckResult, Context, Invariant, violation};
use super::per_node::PerNode;
use crate::fact::Fact;

/// Maximum time by which the control state may lag.
const LAG_MS: i64 = 1_000;

#[derive(Default)]
pub(super) struct Record {
    nodes: PerNode<Node>,
    /// Nodes to compare, with the time from which the lag counts.
    open: BTreeSet<(i64, NodeId)>,
}

#[derive(Default)]
struct Node {
    newest_session: u64,
    recorded: Option<Liveness>,
    /// The liveness that should be recorded; `None` allows any.
    expected: Option<Liveness>,
    /// Time at which `expected` changed, or at which damping allows the change, whichever is later.
    since: i64,
    rate: ChangeRate,
}

impl Invariant for Record {
    fn name(&self) -> &'static str {
        "record"
    }

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted | Fact::Died => {
                self.nodes.iter_mut().for_each(|(_, node)| {
                    *node = Node { recorded: node.recorded, ..Node::default() };
                });
            }
            Fact::Opened { node, session, .. } => {
                self.nodes.entry(node).newest_session = session;
                self.set_expected(context, node, Some(Liveness::Ready));
            }
            Fact::Resumed { node, session } => self.nodes.entry(node).newest_session = session,
            Fact::Closed { node, session } => {
                let state = self.nodes.entry(node);
                if state.newest_session == session && state.expected == Some(Liveness::Ready) {
                    self.set_expected(context, node, Some(Liveness::Suspect));
                }
            }
            Fact::Leaving { node, session } if self.nodes.entry(node).newest_session == session => {
                self.set_expected(context, node, Some(Liveness::Left));
            }
            // Other invariants check whether the proposal is correct.
            Fact::Proposed { node, to, .. } => {
                let decided = matches!(to, Liveness::Unreachable | Liveness::Suspect);
                if decided && self.nodes.entry(node).expected != Some(to) {
                    self.set_expected(context, node, Some(to));
                }
                self.nodes.entry(node).rate.propose(context.now, &context.rules.limits);
            }
            Fact::Answered { node, committed } => self.nodes.entry(node).rate.answer(committed),
            Fact::Removed { node } => self.set_expected(context, node, None),
            Fact::Recorded { node, liveness } => {
                let state = self.nodes.entry(node);
                state.recorded = Some(liveness);
                // A late commit may make the record wrong; the lag counts from now.
                if state.expected.is_some_and(|expected| expected != liveness) {
                    self.open.insert((context.server_time.working(), node));
                }
            }
            Fact::Audit | Fact::Ticked { .. } => return self.compare(context),
            _ => {}
        }
        Ok(())
    }
}

impl Record {
    fn set_expected(&mut self, context: &Context<'_>, node: NodeId, expected: Option<Liveness>) {
        let state = self.nodes.entry(node);
        state.expected = expected;
        state.since = context.server_time.working();
        if expected != Some(Liveness::Unreachable) {
            let due = state.rate.due(&context.rules.limits);
            state.since += due.saturating_sub(context.now) as i64;
        }
        if expected.is_some() && expected != state.recorded {
            self.open.insert((state.since, node));
        }
    }

    fn compare(&mut self, context: &Context<'_>) -> CheckResult {
        let working_time = context.server_time.working();
        while let Some(&(since, node)) = self.open.first() {
            // `working_time` counts only the time in which the server could make decisions. It
            // steps back a little when the delay of a late tick is deducted afterwards, which only
            // delays this check.
            if working_time - since <= LAG_MS {
                break;
            }
            self.open.pop_first();
            let state = self.nodes.entry(node);
            let Some(expected) =
                state.expected.filter(|&expected| state.recorded != Some(expected))
            else {
                continue;
            };
            if working_time - state.since > LAG_MS {
                let recorded = state.recorded;
                let lag = working_time - state.since;
                let message = format!("{expected:?} for {lag} ms, and recorded as {recorded:?}");
                return violation(node, message);
            }
            self.open.insert((state.since, node));
        }
        Ok(())
    }
}
