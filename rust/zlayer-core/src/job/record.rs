//! The runs of a job, and the state of its schedule.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::history::History;
use super::lane::Lane;
use super::retry::RetryPolicy;
use super::run::{Halt, RunRecord, RunState};
use super::spec::JobSpec;
use super::step::Firing;
use crate::level_range::FeatureLevel;
use crate::record::NodeId;
use crate::schedule::Overlap;
use crate::time::UnixMs;

/// Maximum number of unfinished runs per job.
pub const UNFINISHED_RUNS_MAX: usize = 100;

/// Feature level of [`JobRecord::reopened`] and [`RunRecord::before_retry`].
pub const REOPENED_LEVEL: FeatureLevel = 10;

/// The job-specific part of a service record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobRecord {
    /// Runs by number. Copies of the record share the runs that neither has changed.
    pub runs: BTreeMap<u64, Arc<RunRecord>>,
    /// Number of the newest run; 0 before the first.
    pub last_run: u64,
    /// Highest run number that may have been used before a restore from a backup; 0 without a
    /// restore.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lost_up_to: u64,
    /// Time of the next scheduled run.
    pub next_run_ms: Option<UnixMs>,
    /// When `next_run_ms` was computed; none if it has not been yet.
    pub planned_ms: Option<UnixMs>,
    /// Counts of run outcomes so far.
    pub totals: RunTotals,
    /// Number of the failed and cancelled runs in `totals` that were reopened afterwards. The
    /// totals themselves are counters in metrics, and so never fall.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub reopened: u64,
    /// When a scheduled run was last missed or skipped.
    pub last_missed_ms: Option<UnixMs>,
    /// When a run last succeeded.
    pub last_success_ms: Option<UnixMs>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Run counts since the job was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RunTotals {
    /// Runs that succeeded.
    pub succeeded: u64,
    /// Runs that failed.
    pub failed: u64,
    /// Runs that were cancelled.
    pub cancelled: u64,
    /// Scheduled runs that were missed because no server could start them.
    pub missed: u64,
    /// Scheduled runs that were skipped because an earlier run had not ended.
    pub skipped: u64,
}

impl JobRecord {
    /// Return the runs that have not ended, oldest first.
    pub fn unfinished(&self) -> impl Iterator<Item = (u64, &RunRecord)> {
        let runs = self.runs.iter().map(|(number, run)| (*number, run.as_ref()));
        runs.filter(|(_, run)| run.ended_ms.is_none())
    }

    /// Return the runs that may execute now: all unfinished runs if they may overlap, else the one
    /// that has started, or the oldest. A run that waits for its dependencies is excluded.
    pub fn current(&self, spec: &JobSpec) -> Vec<u64> {
        let has_begun = self.unfinished().any(|(_, run)| run.started_ms.is_some());
        let may_execute = |(position, (_, run)): &(usize, (u64, &RunRecord))| {
            spec.allows_overlap() || run.started_ms.is_some() || !has_begun && *position == 0
        };
        let unblocked = self.unfinished().filter(|(_, run)| !run.waits_for_needs());
        unblocked.enumerate().filter(may_execute).map(|(_, (number, _))| number).collect()
    }

    /// Return a mutable reference to a run.
    pub fn run_mut(&mut self, number: u64) -> Option<&mut RunRecord> {
        self.runs.get_mut(&number).map(Arc::make_mut)
    }

    /// Return the error message for a missing run of the job `name`, which lists the existing runs.
    pub fn describe_missing(&self, name: &str, number: u64) -> String {
        let kept: Vec<u64> = self.runs.keys().copied().collect();
        let ranges = kept.chunk_by(|number, next| number + 1 == *next).map(|range| match range {
            [first, .., last] => format!("{first} to {last}"),
            _ => range[0].to_string(),
        });
        let ranges = ranges.collect::<Vec<_>>().join(", ");
        match kept.len() {
            0 => format!("{name} has not run yet"),
            1 => format!("{name} has no run {number}; it has run {ranges}"),
            _ => format!("{name} has no run {number}; it has runs {ranges}"),
        }
    }

    /// Whether the job is below its limit of unfinished runs.
    pub fn has_room(&self) -> bool {
        self.unfinished().count() < UNFINISHED_RUNS_MAX
    }

    /// Add a run. Finished runs drop their task times, which are listed only for the newest run.
    pub fn add(&mut self, run: RunRecord) {
        for earlier in self.runs.values_mut().filter(|earlier| earlier.ended_ms.is_some()) {
            if earlier.timeline.as_ref().is_some_and(|timeline| !timeline.tasks.is_empty())
                && let Some(timeline) = &mut Arc::make_mut(earlier).timeline
            {
                timeline.tasks = Vec::new();
            }
        }
        self.last_run = self.last_run.max(self.lost_up_to) + 1;
        self.runs.insert(self.last_run, Arc::new(run));
    }

    /// Cancel the unfinished runs that `is_selected` selects.
    pub fn cancel(&mut self, is_selected: impl Fn(u64, &RunRecord) -> bool) {
        for (number, run) in &mut self.runs {
            if run.ended_ms.is_none() && is_selected(*number, run) {
                Arc::make_mut(run).halt = Some(Halt::Cancelled);
            }
        }
    }

    /// Put the tasks of a lost replica back into their run. `lane` has the replica's tasks, and
    /// `fence` identifies the replica.
    pub fn take_back(&mut self, lane: &Lane, node: NodeId, fence: u64, policy: &RetryPolicy) {
        for range in &lane.tasks {
            if let Some(run) = self.run_mut(lane.run) {
                run.record_loss(range.tasks(), policy);
                run.lose(range.tasks(), node, fence, policy);
            }
        }
    }

    /// End the cancelled tasks that have come back from their replicas; return whether there were
    /// any.
    pub(crate) fn end_cancelled_tasks(&mut self) -> bool {
        let mut has_any = false;
        for run in self.runs.values_mut().filter(|run| run.has_cancelled_pending()) {
            Arc::make_mut(run).end_cancelled();
            has_any = true;
        }
        has_any
    }

    /// Give each unfinished run a history, unless it has one.
    pub fn begin_histories(&mut self) {
        for run in self.runs.values_mut().filter(|run| run.ended_ms.is_none()) {
            if run.history.is_none() {
                Arc::make_mut(run).history = Some(History::default());
            }
        }
    }

    /// Count a run that has just ended.
    pub fn count_end(&mut self, state: RunState, at_ms: UnixMs) {
        match state {
            RunState::Succeeded => {
                self.totals.succeeded += 1;
                self.last_success_ms = Some(at_ms);
            }
            RunState::Failed => self.totals.failed += 1,
            RunState::Cancelled => self.totals.cancelled += 1,
            RunState::Queued | RunState::Running | RunState::Cancelling => {}
        }
    }

    /// Drop the fields that need [`REOPENED_LEVEL`].
    pub(crate) fn forget_reopenings(&mut self) {
        self.reopened = 0;
        for run in self.runs.values_mut().filter(|run| run.before_retry.is_some()) {
            Arc::make_mut(run).before_retry = None;
        }
    }

    /// Advance the schedule, and add a run of `version` if one is due. If the schedule replaces
    /// unfinished runs, those in `spared` are not cancelled.
    pub fn fire(
        &mut self,
        firing: Firing,
        (version, spec): (u64, &JobSpec),
        spared: &[u64],
        at_ms: UnixMs,
    ) {
        self.next_run_ms = firing.next;
        self.planned_ms = Some(at_ms);
        if firing.missed > 0 {
            self.totals.missed += u64::from(firing.missed);
            self.last_missed_ms = Some(at_ms);
        }
        let (Some(instant), Some(schedule)) = (firing.instant, &spec.schedule) else { return };
        let is_skipped = schedule.overlap == Overlap::Skip && self.unfinished().next().is_some();
        if is_skipped || !self.has_room() {
            self.totals.skipped += 1;
            self.last_missed_ms = Some(at_ms);
            return;
        }
        self.cancel(|number, _| schedule.overlap == Overlap::Replace && !spared.contains(&number));
        let run = RunRecord::new(version, spec.count, at_ms, "");
        self.add(RunRecord { scheduled_ms: Some(instant), ..run });
    }
}
