//! The additions that turn a world of services into a world with jobs.

use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::job::{JobStep, TaskEnd};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_scheduler::scheduling::Planner;

use super::bug::JobBug;
use super::specs::{self, CLOCK_OFF_MS};
use super::summary::JobSummary;
use crate::Ms;
use crate::journal::EPOCH_MS;
use crate::rng::{SimRng, Stream};
use crate::services::operator::OperatorRequest;

/// The part of a world that concerns its jobs.
pub(in crate::services) struct Workload {
    pub(in crate::services) bug: Option<JobBug>,
    pub(in crate::services) summary: JobSummary,
    rng: SimRng,
}

impl Workload {
    pub(in crate::services) fn new(seed: u64, bug: Option<JobBug>) -> Self {
        Self { bug, summary: JobSummary::default(), rng: SimRng::new(seed, Stream::Workers) }
    }

    /// Draw the job requests of one step. `calm_ms` is the time since fault injection ended, or
    /// `None` before that.
    pub(in crate::services) fn requests(
        &mut self,
        calm_ms: Option<Ms>,
        state: &State,
    ) -> Vec<OperatorRequest> {
        match calm_ms {
            Some(after_ms) => specs::finale(after_ms),
            None if self.rng.once_in(70) => vec![specs::random_request(&mut self.rng, state)],
            None => Vec::new(),
        }
    }

    /// Give a new leader its clock, and the planted bug.
    pub(in crate::services) fn prepare(&mut self, planner: &mut Planner, now: Ms) {
        let time = EPOCH_MS + now - CLOCK_OFF_MS + self.rng.below(2 * CLOCK_OFF_MS);
        planner.set_time(MonoMs(now), UnixMs(time));
        #[cfg(feature = "planted-bugs")]
        planner.plant(self.bug.and_then(JobBug::plan_bug));
    }

    /// Corrupt a job's log entry according to the planted bug.
    pub(in crate::services) fn apply_bug(&mut self, command: &mut Command) {
        let Command::ChangeService { step, .. } = command else { return };
        let Some(JobStep { outcomes, firing, .. }) = &mut step.job else { return };
        match (self.bug, firing) {
            (Some(JobBug::ReturnTakenForSuccess), _) => {
                let returned =
                    outcomes.iter_mut().filter(|(_, outcome)| outcome.end == TaskEnd::Returned);
                returned.for_each(|(_, outcome)| outcome.end = TaskEnd::Succeeded);
            }
            (Some(JobBug::InstantRepeated), Some(firing)) if self.rng.once_in(10) => {
                firing.next = firing.instant.or(firing.next);
            }
            (Some(JobBug::InstantDropped), Some(firing)) if self.rng.once_in(10) => {
                firing.instant = None;
            }
            _ => {}
        }
    }

    /// Count a step if it was committed.
    ///
    /// # Errors
    /// Returns an error if the control state rejects the step as invalid, which means that the
    /// leader's copy of the job has diverged.
    pub(in crate::services) fn record_outcome(
        &mut self,
        step: &JobStep,
        outcome: &Outcome,
    ) -> Result<(), String> {
        match outcome {
            Outcome::Written { .. } => self.summary.count(step),
            Outcome::Refused { refusal: reason @ Refusal::Invalid { .. } }
                if self.bug.is_none() =>
            {
                return Err(format!("{reason}: {step:?}"));
            }
            _ => {}
        }
        Ok(())
    }

    /// Describe what a step does to a job, for the report of a failure.
    pub(in crate::services) fn describe(step: &JobStep) -> String {
        let JobStep { outcomes, hand, assign, excuse, recall, firing, .. } = step;
        let outcomes = outcomes
            .iter()
            .map(|(_, outcome)| (outcome.fence, outcome.first, outcome.count, &outcome.end));
        let outcomes: Vec<_> = outcomes.collect();
        format!(
            "outcomes {outcomes:?}, excuse {excuse:?}, hand {hand:?} {assign:?}, recall {recall:?}, firing {firing:?}"
        )
    }
}
