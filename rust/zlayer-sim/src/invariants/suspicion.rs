//! When the connection of a node's newest session closes, Suspect is proposed at once: in the same call, or, while
//! another proposal for the node is in flight, at most a tick after its answer. A node whose changes come too fast is Suspect at
//! the first tick at which damping allows it. A node whose newest session is open is never Suspect for a lost connection.
//! An older session takes the place of the newest only if it is open still.

use zlayer_core::liveness::LivenessLimits;
use zlayer_core::record::{Liveness, Reason};

use super::change_rate::ChangeRate;
use super::invariant::{CheckResult, Invariant, Moment, broken};
use super::per_node::PerNode;
use crate::Ms;
use crate::fact::Fact;

#[derive(Default)]
pub(super) struct Suspicion {
    nodes: PerNode<Session>,
    /// Nodes whose session closed and for which no proposal was made yet.
    owed: Vec<u64>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is true or not by itself")]
struct Session {
    newest: u64,
    open: bool,
    /// Sessions that were open when another one replaced them, and have not closed.
    replaced: Vec<u64>,
    /// The session has a lease and has not left.
    counts: bool,
    /// A proposal is in flight.
    in_flight: bool,
    recorded: Option<Liveness>,
    owed: bool,
    rate: ChangeRate,
}

impl Invariant for Suspicion {
    fn name(&self) -> &'static str {
        "suspicion"
    }

    fn note(&mut self, moment: &Moment<'_>, fact: &Fact) -> CheckResult {
        let limits = &moment.rules.limits;
        match *fact {
            Fact::Booted | Fact::Died => {
                self.owed.clear();
                self.nodes.each().for_each(|(_, at)| {
                    *at = Session { recorded: at.recorded, ..Session::default() };
                });
            }
            Fact::Opened { node, session, .. } => {
                let at = self.nodes.of(node);
                at.replaced.extend((at.open && at.newest != session).then_some(at.newest));
                (at.newest, at.open, at.counts, at.owed) = (session, true, true, false);
            }
            Fact::Leaving { node, session } => {
                let at = self.nodes.of(node);
                at.counts &= at.newest != session;
            }
            Fact::Removed { node } => *self.nodes.of(node) = Session::default(),
            Fact::Resumed { node, session } => {
                let at = self.nodes.of(node);
                if !at.replaced.contains(&session) {
                    return broken(node, format!("session {session} is resumed, and has closed"));
                }
                at.newest = session;
            }
            Fact::Closed { node, session } => {
                let at = self.nodes.of(node);
                at.replaced.retain(|one| *one != session);
                if session == at.newest && at.open {
                    at.open = false;
                    at.owed = at.counts;
                    self.owed.extend(at.owed.then_some(node));
                }
            }
            Fact::Recorded { node, liveness } => self.nodes.of(node).recorded = Some(liveness),
            Fact::Answered { node, committed } => {
                let at = self.nodes.of(node);
                at.in_flight = false;
                at.rate.answer(committed);
            }
            Fact::Proposed { node, to, reason } => {
                let at = self.nodes.of(node);
                at.in_flight = true;
                at.rate.propose(moment.now, limits);
                if to == Liveness::Suspect && reason == Reason::ConnectionLost && at.open {
                    let what = format!("Suspect, and its session {} is open", at.newest);
                    return broken(node, what);
                }
                if to != Liveness::Ready {
                    at.owed = false;
                }
                at.counts &= to != Liveness::Unreachable;
            }
            Fact::Ticked { .. } => return self.collect(moment.now, limits),
            _ => {}
        }
        Ok(())
    }
}

impl Suspicion {
    /// Check after a tick that a proposal is owed only for nodes with one in flight, that are recorded already, or whose
    /// changes come too fast.
    fn collect(&mut self, now: Ms, limits: &LivenessLimits) -> CheckResult {
        let mut owed = std::mem::take(&mut self.owed);
        owed.retain(|&node| self.nodes.of(node).owed);
        let unpaid = owed.iter().find(|&&node| {
            let at = self.nodes.of(node);
            let may_propose = !at.in_flight && at.rate.due(limits) <= now;
            may_propose && at.recorded != Some(Liveness::Suspect)
        });
        if let Some(&node) = unpaid {
            return broken(node, "its connection closed, and nobody called it Suspect".into());
        }
        owed.retain(|&node| {
            let at = self.nodes.of(node);
            at.in_flight || at.rate.due(limits) > now
        });
        self.owed = owed;
        Ok(())
    }
}
