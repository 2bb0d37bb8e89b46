//! Simulation of heterogeneous machines, and of programs that exit and are restarted with the
//! default backoff.
//!
//! Each seed runs two scenarios, both checked against what actually happened on the machines:
//!
//! * `crashes`: one service has a fault in its version, its database or a node.
//! * `reasons`: services and jobs fill a fleet, and those that are pending report the reason.
//!
//! Every fifth seed also runs `releases`: an application whose releases succeed or fail as a whole.

mod cluster;
mod crashes;
mod reasons;
mod releases;
mod worker;

use std::fmt;

#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;

use super::failure::ServiceFailure;
use crate::Ms;
use crate::rng::{SimRng, Stream};
use cluster::{Checked, Cluster};

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnevenSummary {
    /// Time from a crashing update until the old version served again everywhere; 0 if there was
    /// none.
    pub rollback_ms: Ms,
    /// Pending reasons that were checked against the machines.
    pub reasons: u64,
    /// Releases that failed, and were undone as a whole.
    pub failed_releases: u64,
}

/// A fleet of heterogeneous machines.
pub struct UnevenWorld {
    seed: u64,
    #[cfg(feature = "planted-bugs")]
    bug: Option<PlanBug>,
}

impl UnevenWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Plant a bug.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub fn with_bug(self, bug: PlanBug) -> Self {
        Self { bug: Some(bug), ..self }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run(self) -> Result<UnevenSummary, Box<ServiceFailure>> {
        Ok(UnevenSummary {
            rollback_ms: self.run_scenario(crashes::run)?,
            reasons: self.run_scenario(reasons::run)?,
            failed_releases: if self.seed.is_multiple_of(5) {
                self.run_scenario(releases::run)?
            } else {
                0
            },
        })
    }

    fn run_scenario(
        &self,
        run: fn(&mut Cluster) -> Checked<u64>,
    ) -> Result<u64, Box<ServiceFailure>> {
        let mut cluster = Cluster::new(SimRng::new(self.seed, Stream::Scenario));
        #[cfg(feature = "planted-bugs")]
        {
            cluster.bug = self.bug;
        }
        run(&mut cluster).map_err(|(invariant, message)| {
            let seed = self.seed;
            let at = cluster.now;
            let before = cluster.facts;
            Box::new(ServiceFailure { world: "--uneven", seed, invariant, at, message, before })
        })
    }
}

impl fmt::Display for UnevenSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rollback_ms, reasons, failed_releases } = self;
        write!(f, "rollback in {rollback_ms} ms, {reasons} reasons checked, ")?;
        write!(f, "{failed_releases} releases undone")
    }
}
