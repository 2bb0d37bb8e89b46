//! Simulation of a cluster that several projects and owners share, with slow commits and changing
//! leaders.
//!
//! Each seed runs five scenarios, all checked against what actually ran on the machines:
//!
//! * `shares`: projects with full queues get shares in proportion to their weights, and a newcomer
//!   starts when the next task ends.
//! * `large_run`: a gang starts although its owner and another owner have endless small tasks.
//! * `slow_lanes`: owners whose lanes take long to prepare all get work done.
//! * `mixed`: arrays, gangs and services with quotas, priorities, preemption and needs all finish.
//! * `backfill`: small jobs use the capacity that is reserved for a large run, and never delay it.
//!
//! `invariants` holds the checks that run at every step.

mod backfill;
mod cluster;
mod fairness;
mod invariants;
mod mixed;
mod replay;
mod worker;

use std::fmt;

#[cfg(feature = "planted-bugs")]
use zlayer_scheduler::reconcile::PlanBug;

use super::failure::ServiceFailure;
use crate::Ms;
use crate::rng::{SimRng, Stream};
use cluster::Cluster;
use invariants::Checked;
pub use replay::BatchJob;

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SharedSummary {
    /// The largest deviation of a share from its weight's entitlement, in thousandths of the
    /// entitlement.
    pub share_error: u64,
    /// Tasks that were preempted.
    pub preempted: u64,
}

/// A cluster that several projects share.
pub struct SharedWorld {
    seed: u64,
    #[cfg(feature = "planted-bugs")]
    bug: Option<PlanBug>,
}

impl SharedWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Create the world for a seed, with a planted bug.
    #[cfg(feature = "planted-bugs")]
    pub fn with_bug(seed: u64, bug: PlanBug) -> Self {
        Self { seed, bug: Some(bug) }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run(self) -> Result<SharedSummary, Box<ServiceFailure>> {
        let preempted = self.run_scenario(mixed::run)?;
        self.run_scenario(fairness::large_run)?;
        self.run_scenario(fairness::large_run_in_quota)?;
        self.run_scenario(fairness::slow_lanes)?;
        self.run_backfill()?;
        Ok(SharedSummary { share_error: self.run_scenario(fairness::shares)?, preempted })
    }

    /// Run only the scenario `backfill`. Return the number of tasks that passed the large run.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run_backfill(&self) -> Result<u64, Box<ServiceFailure>> {
        self.run_scenario(backfill::run)
    }

    /// Run batch jobs that are sorted by arrival, for a benchmark. Return when each one started.
    ///
    /// # Errors
    /// Returns an error if a job is refused or does not succeed.
    pub fn replay(self, jobs: &[BatchJob]) -> Result<Vec<Ms>, Box<ServiceFailure>> {
        self.run_scenario(|cluster| replay::run(cluster, jobs))
    }

    /// Queue the runs of many projects on a full fleet, for a benchmark. `measure` receives a
    /// function that performs the next step and returns its number of decisions.
    ///
    /// # Errors
    /// Returns an error if the cluster refuses a run.
    pub fn crowd(
        self,
        (projects, runs): (u64, u64),
        measure: impl FnOnce(&mut dyn FnMut() -> usize),
    ) -> Result<(), Box<ServiceFailure>> {
        self.run_scenario(|cluster| {
            fairness::crowd(cluster, projects, runs)?;
            measure(&mut || cluster.step().unwrap_or_else(|(_, message)| panic!("{message}")));
            Ok(())
        })
    }

    fn run_scenario<T>(
        &self,
        run: impl FnOnce(&mut Cluster) -> Checked<T>,
    ) -> Result<T, Box<ServiceFailure>> {
        let mut cluster = Cluster::new(SimRng::new(self.seed, Stream::Scenario));
        #[cfg(feature = "planted-bugs")]
        cluster.bug.clone_from(&self.bug);
        run(&mut cluster).map_err(|(invariant, message)| {
            let seed = self.seed;
            let at = cluster.now;
            let before = cluster.facts;
            Box::new(ServiceFailure { world: "--shared", seed, invariant, at, message, before })
        })
    }
}

impl fmt::Display for SharedSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let error = self.share_error as f64 / 10.0;
        let preempted = self.preempted;
        write!(f, "shares within {error} %, {preempted} tasks preempted")
    }
}
