//! Invariant: when the connection of a node's newest session closes, Suspect is proposed in the
//! same call. If another proposal for the node is in flight, Suspect follows within a tick of its
//! outcome. A flapping node becomes Suspect at the first tick that damping allows. A node whose
//! newest session is open is never Suspect for a lost connection. An older session replaces the
//! newest only if it is still open.

use zlayer_core::liveness::LivenessLimits;
use zlayer_core::record::{Liveness, Reason};

use super::change_rate::ChangeRate;
use super::invariant::{CheckResult, Context, Invariant, violation};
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
    has_lease: bool,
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

    fn observe(&mut self, context: &Context<'_>, fact: &Fact) -> CheckResult {
        let limits = &context.rules.limits;
        match *fact {
            Fact::Booted | Fact::Died => {
                self.owed.clear();
                self.nodes.iter_mut().for_each(|(_, state)| {
                    *state = Session { recorded: state.recorded, ..Session::default() };
                });
            }
            Fact::Opened { node, session, .. } => {
                let state = self.nodes.entry(node);
                state
                    .replaced
                    .extend((state.open && state.newest != session).then_some(state.newest));
                state.newest = session;
                state.open = true;
                state.has_lease = true;
                state.owed = false;
            }
            Fact::Leaving { node, session } => {
                let state = self.nodes.entry(node);
                state.has_lease &= state.newest != session;
            }
            Fact::Removed { node } => *self.nodes.entry(node) = Session::default(),
            Fact::Resumed { node, session } => {
                let state = self.nodes.entry(node);
                if !state.replaced.contains(&session) {
                    return violation(
                        node,
                        format!("session {session} is resumed, and has closed"),
                    );
                }
                state.newest = session;
            }
            Fact::Closed { node, session } => {
                let state = self.nodes.entry(node);
                state.replaced.retain(|replaced| *replaced != session);
                if session == state.newest && state.open {
                    state.open = false;
                    state.owed = state.has_lease;
                    self.owed.extend(state.owed.then_some(node));
                }
            }
            Fact::Recorded { node, liveness } => self.nodes.entry(node).recorded = Some(liveness),
            Fact::Answered { node, committed } => {
                let state = self.nodes.entry(node);
                state.in_flight = false;
                state.rate.answer(committed);
            }
            Fact::Proposed { node, to, reason } => {
                let state = self.nodes.entry(node);
                state.in_flight = true;
                state.rate.propose(context.now, limits);
                if to == Liveness::Suspect && reason == Reason::ConnectionLost && state.open {
                    let message = format!("Suspect, and its session {} is open", state.newest);
                    return violation(node, message);
                }
                if to != Liveness::Ready {
                    state.owed = false;
                }
                state.has_lease &= to != Liveness::Unreachable;
            }
            Fact::Ticked { .. } => return self.check_owed_proposals(context.now, limits),
            _ => {}
        }
        Ok(())
    }
}

impl Suspicion {
    /// Check after a tick that Suspect has been proposed for every closed session. Exempt are nodes
    /// that have a proposal in flight, are already recorded Suspect, or are being damped.
    fn check_owed_proposals(&mut self, now: Ms, limits: &LivenessLimits) -> CheckResult {
        let mut owed = std::mem::take(&mut self.owed);
        owed.retain(|&node| self.nodes.entry(node).owed);
        let overdue = owed.iter().find(|&&node| {
            let state = self.nodes.entry(node);
            let may_propose = !state.in_flight && state.rate.due(limits) <= now;
            may_propose && state.recorded != Some(Liveness::Suspect)
        });
        if let Some(&node) = overdue {
            return violation(node, "its connection closed, and nobody called it Suspect".into());
        }
        owed.retain(|&node| {
            let state = self.nodes.entry(node);
            state.in_flight || state.rate.due(limits) > now
        });
        self.owed = owed;
        Ok(())
    }
}
