//! Invariants of every world, one in each file. Each receives all facts and keeps its own record of them.
//!
//! | file | invariant |
//! |---|---|
//! | `early_expiry` | no lease ends before TTL + grace from the receipt of the last beat that was answered |
//! | `late_expiry` | a silent node is recorded Unreachable one second after that, and what [`crate`] allows |
//! | `doubt` | a due lease is checked twice; after a sleep the sockets are read first |
//! | `false_down` | no live worker expires while it can send; one lost message costs no lease |
//! | `failover` | what a new server process waits for, before it calls anybody Suspect or Unreachable |
//! | `suspicion` | a closed connection is Suspect at once, or when damping allows it, and nothing else is |
//! | `damping` | a node has one change a second, a few at once after a rest; only expiries wait for nothing |
//! | `one_session` | only the newest session of a node renews its lease |
//! | `record` | a second after a change, or after damping allows it, the control state records it |
//! | `pacing` | planned and arriving beats stay within the cap; first reports keep to their spread |
//! | `brake` | too many expiries at once are held back, a few never are |
//! | `convergence` | once the faults are over, the record agrees with the processes |

mod brake;
mod change_rate;
mod convergence;
mod damping;
mod doubt;
mod early_expiry;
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

/// All invariants and the times that they use.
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
            Box::<brake::Brake>::default(),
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
