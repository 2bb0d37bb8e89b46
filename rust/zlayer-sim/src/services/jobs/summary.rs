//! Statistics of the jobs in a world.

use std::fmt;

use zlayer_core::job::{JobStep, TaskEnd};

/// Statistics of the jobs in a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobSummary {
    /// Attempts of tasks that were started on their machines.
    pub tasks: u64,
    /// Failed attempts that were recorded.
    pub failed: u64,
    /// Tasks that lanes gave back without starting them.
    pub returned: u64,
    /// Attempts of gangs.
    pub gangs: u64,
    /// Scheduled times that were handled on time.
    pub instants: u64,
    /// Scheduled times that were missed.
    pub missed: u64,
}

impl JobSummary {
    /// Count a step that was committed.
    pub(super) fn count(&mut self, step: &JobStep) {
        for (_, outcome) in &step.outcomes {
            match &outcome.end {
                TaskEnd::Returned => self.returned += u64::from(outcome.count),
                end if end.is_failure() => self.failed += u64::from(outcome.count),
                _ => {}
            }
        }
        self.gangs += u64::from(step.lanes.iter().any(|lane| lane.gang.is_some()));
        if let Some(firing) = step.firing {
            self.instants += u64::from(firing.instant.is_some());
            self.missed += u64::from(firing.missed);
        }
    }
}

impl fmt::Display for JobSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tasks, failed, returned, gangs, instants, missed } = self;
        write!(
            f,
            "{tasks} tasks started, {failed} failed, {returned} returned, {gangs} gangs started, {instants} instants in \
             time, {missed} missed"
        )
    }
}
