//! The result of a simulation: statistics, or a violated invariant with the events that led to it.

use std::fmt;

use super::jobs::JobSummary;
use crate::Ms;
use crate::report::Clock;

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceSummary {
    /// Decisions that were committed.
    pub decisions: u64,
    /// Replicas that were started on their machines.
    pub started: u64,
    /// Machine faults that were injected.
    pub faults: u64,
    /// Leaders that were elected.
    pub leaders: u64,
    /// Operator requests that were carried out.
    pub requests: u64,
    /// Rollouts that were rolled back.
    pub rolled_back: u64,
    /// Restores of a backup, as the same cluster or as a new one.
    pub restores: u64,
    /// Statistics of the jobs, if the world has any.
    pub jobs: Option<JobSummary>,
}

/// A world that broke an invariant.
#[derive(Debug, Clone)]
pub struct ServiceFailure {
    /// The command-line flag that runs this kind of world.
    pub(super) world: &'static str,
    /// Seed of the world.
    pub seed: u64,
    /// Name of the invariant: from an `invariants` module below `services`, or `progress` or
    /// `replay`.
    pub invariant: &'static str,
    /// Simulated time.
    pub at: Ms,
    /// Description of the violation.
    pub message: String,
    /// The preceding events, oldest first.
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
            "{requests} wishes, {decisions} decisions, {started} replicas started, {rolled_back} rollouts went back, {faults} \
             faults, {leaders} leaders, {restores} restores"
        )?;
        jobs.iter().try_for_each(|jobs| write!(f, "; {jobs}"))
    }
}
