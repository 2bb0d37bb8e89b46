//! One second after a node changed, the control state records it: Ready with a session, Suspect without its
//! connection, Unreachable without a lease, Left after a leaving report. Pauses, slow commits and rejected proposals
//! extend that second by their length. Where the node's changes come too fast, it begins when damping allows the
//! next one.

use std::collections::BTreeSet;

use zlayer_core::record::{Liveness, NodeId};

use super::change_rate::ChangeRate;
use super::invariant::{CheckResult, Invariant, Moment, broken};
use super::per_node::PerNode;
use crate::fact::Fact;

/// Most time that the record may lag.
const LAG_MS: i64 = 1_000;

#[derive(Default)]
pub(super) struct Record {
    nodes: PerNode<Node>,
    /// Nodes to compare, with the time from which the lag counts.
    open: BTreeSet<(i64, NodeId)>,
}

#[derive(Default)]
struct Node {
    newest: u64,
    recorded: Option<Liveness>,
    /// What should be recorded; `None`: anything.
    truth: Option<Liveness>,
    /// When that changed, or when damping allows the change, if that is later.
    since: i64,
    rate: ChangeRate,
}

impl Invariant for Record {
    fn name(&self) -> &'static str {
        "record"
    }

    fn note(&mut self, moment: &Moment<'_>, fact: &Fact) -> CheckResult {
        match *fact {
            Fact::Booted | Fact::Died => {
                self.nodes.each().for_each(|(_, node)| {
                    *node = Node { recorded: node.recorded, ..Node::default() };
                });
            }
            Fact::Opened { node, session, .. } => {
                self.nodes.of(node).newest = session;
                self.becomes(moment, node, Some(Liveness::Ready));
            }
            Fact::Resumed { node, session } => self.nodes.of(node).newest = session,
            Fact::Closed { node, session } => {
                let at = self.nodes.of(node);
                if at.newest == session && at.truth == Some(Liveness::Ready) {
                    self.becomes(moment, node, Some(Liveness::Suspect));
                }
            }
            Fact::Leaving { node, session } if self.nodes.of(node).newest == session => {
                self.becomes(moment, node, Some(Liveness::Left));
            }
            // Other invariants judge whether the proposal is right.
            Fact::Proposed { node, to, .. } => {
                let decided = matches!(to, Liveness::Unreachable | Liveness::Suspect);
                if decided && self.nodes.of(node).truth != Some(to) {
                    self.becomes(moment, node, Some(to));
                }
                self.nodes.of(node).rate.propose(moment.now, &moment.rules.limits);
            }
            Fact::Answered { node, committed } => self.nodes.of(node).rate.answer(committed),
            Fact::Removed { node } => self.becomes(moment, node, None),
            Fact::Recorded { node, liveness } => {
                let at = self.nodes.of(node);
                at.recorded = Some(liveness);
                // A late commit may make the record wrong; the lag counts from now.
                if at.truth.is_some_and(|truth| truth != liveness) {
                    self.open.insert((moment.server_time.able(), node));
                }
            }
            Fact::Audit | Fact::Ticked { .. } => return self.compare(moment),
            _ => {}
        }
        Ok(())
    }
}

impl Record {
    fn becomes(&mut self, moment: &Moment<'_>, node: NodeId, truth: Option<Liveness>) {
        let at = self.nodes.of(node);
        at.truth = truth;
        at.since = moment.server_time.able();
        if truth != Some(Liveness::Unreachable) {
            let due = at.rate.due(&moment.rules.limits);
            at.since += due.saturating_sub(moment.now) as i64;
        }
        if truth.is_some() && truth != at.recorded {
            self.open.insert((at.since, node));
        }
    }

    fn compare(&mut self, moment: &Moment<'_>) -> CheckResult {
        let able = moment.server_time.able();
        while let Some(&(since, node)) = self.open.first() {
            // The clock steps back a little when excused time is added; then this waits.
            if able - since <= LAG_MS {
                break;
            }
            self.open.pop_first();
            let at = self.nodes.of(node);
            let Some(truth) = at.truth.filter(|&truth| at.recorded != Some(truth)) else {
                continue;
            };
            if able - at.since > LAG_MS {
                let (recorded, lag) = (at.recorded, able - at.since);
                let what = format!("{truth:?} for {lag} ms, and recorded as {recorded:?}");
                return broken(node, what);
            }
            self.open.insert((at.since, node));
        }
        Ok(())
    }
}
