//! The result of a world: figures, or a broken invariant with what led to it.

use std::fmt;

use super::jobs::JobSummary;
use crate::Ms;
use crate::report::Clock;

/// Figures of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceSummary {
    /// Decisions of leaders that were committed.
    pub decisions: u64,
    /// Replicas that were started on their machines.
    pub started: u64,
    /// Faults of machines.
    pub faults: u64,
    /// Leaders so far.
    pub leaders: u64,
    /// Wishes of the operator that were carried out.
    pub requests: u64,
    /// Rollouts that went back to the former version.
    pub rolled_back: u64,
    /// Restores of a backup, as the same cluster or as a new one.
    pub restores: u64,
    /// Figures of the jobs, if the world has any.
    pub jobs: Option<JobSummary>,
}

/// A world that broke an invariant.
#[derive(Debug, Clone)]
pub struct ServiceFailure {
    /// Option of the command that runs worlds of this kind.
    pub(super) world: &'static str,
    /// Seed of the world.
    pub seed: u64,
    /// Name of the invariant: one of an `invariants` module of `services`, `progress` or `replay`.
    pub invariant: &'static str,
    /// Simulated time.
    pub at: Ms,
    /// What was seen.
    pub message: String,
    /// What happened before, oldest first.
    pub(super) before: Vec<(Ms, String)>,
}

impl std::error::Error for ServiceFailure {}

impl fmt::Display for ServiceFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { world, seed, invariant, at, message, before } = self;
        writeln!(f, "seed {seed}: {invariant} is broken at {}\n  {message}", Clock(*at))?;
        writeln!(f, "what happened before:")?;
        for (at, fact) in before {
            writeln!(f, "  {:>13} {fact}", Clock(*at).to_string())?;
        }
        write!(f, "again: cargo run --release -p zlayer-sim -- {world} --seed {seed}")
    }
}

impl fmt::Display for ServiceSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { decisions, started, faults, leaders, requests, rolled_back, restores, jobs } =
            self;
        write!(
            f,
            "{requests} requests, {decisions} decisions, {started} replicas started, {rolled_back} rollouts went back, {faults} \
             faults, {leaders} leaders, {restores} restores"
        )?;
        jobs.iter().try_for_each(|jobs| write!(f, "; {jobs}"))
    }
}
