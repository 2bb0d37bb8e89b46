//! Works out when a lane (a replica that runs a job's tasks) is expected to free its resources.
//!
//! The start times of tasks come from the log, so a new leader expects the same ends.

use zlayer_core::job::RunRecord;
use zlayer_core::rollout::Stage;
use zlayer_core::time::UnixMs;

use super::freed_capacity::CLEARING_MS;
use super::round::{HeldLane, Round};
use super::tenure::Tenure;
use crate::reconcile::QueuePosition;

/// Stands for a time that can't be predicted. It is later than all others.
pub(super) const UNKNOWN: UnixMs = UnixMs(u64::MAX);

/// A lane, with the times of its current task.
pub(super) struct Occupant<'a> {
    pub(super) lane: &'a HeldLane<'a>,
    pub(super) tenure: Tenure,
    /// When the current task was handed to the lane.
    pub(super) started: Option<UnixMs>,
    /// When the current task reaches its time limit.
    end: UnixMs,
    /// Whether the run has tasks that the lane could go on with.
    pub(super) has_more_tasks: bool,
    /// The lane's rank in the queue: it is ahead of all waiters with this turn number or a higher
    /// one. `None` if the lane's capacity was reserved for a waiting run.
    pub(super) kept_before: Option<usize>,
}

impl<'a> Occupant<'a> {
    pub(super) fn new(
        round: Round<'_>,
        lane: &'a HeldLane<'a>,
        kept_before: Option<usize>,
    ) -> Self {
        let run = lane.run_record();
        let started = match lane.record {
            Some(_) => run.and_then(|run| recorded_start(lane, run)),
            None => Some(round.time),
        };
        let has_more_tasks = lane.is_of_array()
            && !lane.stopping
            && (lane.record.is_some_and(|record| record.task_count() > 1)
                || run.is_some_and(|run| run.halt.is_none() && run.pending.all().next().is_some()));
        let tenure = Tenure::of(lane.spec);
        let end = expected_end(round, lane, started).unwrap_or(UNKNOWN);
        Self { lane, tenure, started, end, has_more_tasks, kept_before }
    }

    /// Whether the lane is ahead of this position in the queue, and so need not make way for it.
    pub(super) fn is_ahead_of(&self, position: QueuePosition) -> bool {
        self.kept_before.is_some_and(|turn| turn <= position.turn())
    }

    /// Return when the run at this position can expect to get the lane's resources.
    pub(super) fn end_for(&self, position: QueuePosition, now: UnixMs) -> UnixMs {
        if self.tenure.is_preempted_by(position) && !self.lane.stopping {
            any_moment(now)
        } else if self.has_more_tasks && self.is_ahead_of(position) {
            UNKNOWN
        } else {
            self.end
        }
    }

    /// Guess the end of the current task from the tasks that the run has finished. A task that
    /// takes longer than those is assumed to be half done.
    pub(super) fn likely_end(&self, now: UnixMs) -> UnixMs {
        let mean_micros = self.lane.run_record().and_then(RunRecord::mean_micros);
        let elapsed_ms = self.started.map_or(0, |started| now.0.saturating_sub(started.0));
        let left_ms = mean_micros.map_or(u64::MAX, |micros| elapsed_ms.max(micros / 1_000));
        self.end.min(UnixMs(now.0.saturating_add(left_ms)))
    }
}

/// Return the time for resources that are about to be freed, but are not free yet.
pub(super) fn any_moment(now: UnixMs) -> UnixMs {
    UnixMs(now.0.saturating_add(1))
}

fn recorded_start(lane: &HeldLane<'_>, run: &RunRecord) -> Option<UnixMs> {
    let record = lane.record?;
    // A member of a gang may keep its devices after its own task has ended.
    let rank = record.gang.as_ref().map(|member| member.rank);
    let index = record.tasks.first().map(|range| range.first).or(rank)?;
    Some(run.timeline.as_ref()?.within(index, index).first()?.started_ms)
}

/// Return `None` if the lane's task has no time limit, or should have been killed long ago.
fn expected_end(round: Round<'_>, lane: &HeldLane<'_>, started: Option<UnixMs>) -> Option<UnixMs> {
    let Round { view, now, time, .. } = round;
    let observed = lane.fence.and_then(|fence| view.replicas.get(&fence));
    let grace_ms = lane.spec.update.stop_within_ms.saturating_add(CLEARING_MS);
    let is_idle =
        lane.record.is_some_and(|record| record.tasks.is_empty() && record.gang.is_none());
    if lane.stopping || is_idle {
        let stage = observed.map(|observed| observed.stage);
        let hangs = matches!(stage, Some(Stage::Stopping { since }) if now.since(since) > grace_ms);
        return (!hangs).then(|| any_moment(time));
    }
    let limit_ms = lane.spec.job.as_ref()?.timeout_ms?;
    let end = UnixMs(started?.0.saturating_add(limit_ms));
    // The time limit begins only once the lane has been prepared, which is when `placed` is set.
    let prepared_ms = observed.map_or(u64::MAX, |observed| now.since(observed.placed));
    let overdue_ms = time.0.saturating_sub(end.0).min(prepared_ms.saturating_sub(limit_ms));
    (overdue_ms <= grace_ms).then(|| end.max(any_moment(time)))
}
