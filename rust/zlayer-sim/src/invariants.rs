//! Invariants of the liveness simulation, one per file. Each receives every fact and keeps its own
//! state.
//!
//! | file | invariant |
//! |---|---|
//! | `early_expiry` | no lease expires before TTL + grace from the last acknowledged heartbeat |
//! | `late_expiry` | a silent node is Unreachable a second later, plus the delays in [`crate`] |
//! | `doubt` | a due lease is checked twice; after a sleep the sockets are read first |
//! | `false_down` | no worker expires while it can send; one lost message never expires a lease |
//! | `failover` | a new server process waits before it marks a node Suspect or Unreachable |
//! | `suspicion` | a closed connection, and nothing else, is Suspect as soon as damping allows |
//! | `damping` | a node changes once per second, with a small burst; expiries are never delayed |
//! | `one_session` | only the newest session of a node renews its lease |
//! | `record` | the control state records a change within a second of when damping allows it |
//! | `pacing` | heartbeats stay within the cap, and reconnects within their spread |
//! | `expiry_hold` | a mass expiry is held back, and a few expiries never are |
//! | `convergence` | once the faults end, the recorded liveness matches the processes |

mod change_rate;
mod convergence;
mod damping;
mod doubt;
mod early_expiry;
mod expiry_hold;
mod failover;
mod false_down;
mod invariant;
mod late_expiry;
mod one_session;
mod pacing;
mod per_node;
mod record;
mod suspicion;
#[cfg(test)]
mod tests;

use invariant::{Breach, Context, Invariant};
pub(crate) use invariant::{Peaks, Rules};

use crate::Ms;
use crate::fact::Fact;
use crate::report::Violation;
use crate::server_time::ServerTime;

/// All invariants, and the clocks that they share.
pub(crate) struct Invariants {
    rules: Rules,
    server_time: ServerTime,
    all: Vec<Box<dyn Invariant>>,
}

impl Invariants {
    pub(crate) fn new(rules: Rules) -> Self {
        let all: Vec<Box<dyn Invariant>> = vec![
            Box::<early_expiry::EarlyExpiry>::default(),
            Box::<doubt::Doubt>::default(),
            Box::<failover::Failover>::default(),
            Box::<false_down::FalseDown>::default(),
            Box::<suspicion::Suspicion>::default(),
            Box::<damping::Damping>::default(),
            Box::<one_session::OneSession>::default(),
            Box::new(pacing::Pacing::new(&rules)),
            Box::<expiry_hold::ExpiryHold>::default(),
            Box::<late_expiry::LateExpiry>::default(),
            Box::<record::Record>::default(),
            Box::<convergence::Convergence>::default(),
        ];
        Self { rules, server_time: ServerTime::default(), all }
    }

    /// Pass a fact to all invariants. Returns the first violation.
    pub(crate) fn observe(&mut self, now: Ms, fact: &Fact) -> Option<Violation> {
        self.server_time.observe(now, fact);
        let context = Context { now, server_time: &self.server_time, rules: &self.rules };
        self.all.iter_mut().find_map(|invariant| {
            let Breach { node, message } = invariant.observe(&context, fact).err()?;
            Some(Violation { invariant: invariant.name(), at: now, node, message })
        })
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    pub(crate) fn server_time(&self) -> &ServerTime {
        &self.server_time
    }

    pub(crate) fn peaks(&self) -> Peaks {
        self.all.iter().find_map(|invariant| invariant.peaks()).unwrap_or_default()
    }
}
