//! Operations on individual tasks of a run. They only mark the tasks; the next scheduling decision
//! stops the replicas that run them.

use std::collections::BTreeSet;

use super::error::{ServiceError, invalid};
use super::record::ServiceRecord;
use crate::job::{IndexSet, RANGES_MAX, RunRecord};
use crate::names::qualified::local_name;

impl ServiceRecord {
    /// Cancel the given tasks, unless they have ended. With `kills`, running tasks get no time to
    /// stop.
    pub(super) fn cancel_tasks(
        &mut self,
        number: u64,
        ranges: &[[u32; 2]],
        kills: bool,
    ) -> Result<(), ServiceError> {
        let (run, chosen) = self.chosen_tasks(number, Some(ranges))?;
        if self.spec(run.version)?.job.as_ref().is_some_and(|job| job.gang) {
            return invalid("tasks", "the tasks of a gang only run together: cancel the whole run");
        }
        let run = self.job.as_mut().and_then(|job| job.run_mut(number));
        let Some(run) = run.filter(|run| run.ended_ms.is_none()) else { return Ok(()) };
        for &(first, last) in chosen.ranges() {
            run.cancelled.insert(first, last);
        }
        if run.cancelled.ranges().len() > RANGES_MAX {
            let reason = format!(
                "a run can have {RANGES_MAX} separate ranges of cancelled tasks: cancel the whole run"
            );
            return invalid("tasks", reason);
        }
        run.end_cancelled();
        let replicas = self.slots.values_mut().flat_map(|slot| &mut slot.replicas);
        for lane in replicas.filter_map(|replica| replica.lane.as_mut()) {
            if lane.run == number && lane.has_any(&chosen) {
                lane.recall_below = lane.next_seq;
                lane.kill |= kills && lane.runs_any(&chosen);
            }
        }
        Ok(())
    }

    /// Interrupt the given tasks if they are running; without `ranges`, all running tasks.
    pub(super) fn requeue_tasks(
        &mut self,
        number: u64,
        ranges: Option<&[[u32; 2]]>,
    ) -> Result<(), ServiceError> {
        let (run, chosen) = self.chosen_tasks(number, ranges)?;
        let name = local_name(&self.name);
        if self.spec(run.version)?.job.as_ref().is_some_and(|job| job.interactive) {
            return invalid("run", "an interactive task is never started again: cancel it");
        }
        if !self.spec(run.version)?.retry_policy().requeues {
            return invalid(
                "run",
                format!("{name} has requeue: false; cancel the run, and then retry it"),
            );
        }
        if run.ended_ms.is_some() || run.halt.is_some() {
            let reason =
                format!("run {number} of {name} starts no more tasks: retry or trigger it");
            return invalid("run", reason);
        }
        let running = self
            .lanes_of(number)
            .filter(|(_, _, lane)| lane.runs_any(&chosen) && !lane.runs_any(&run.cancelled));
        let fences: BTreeSet<u64> = running.map(|(_, replica, _)| replica.fence).collect();
        if fences.is_empty() {
            let subject = if ranges.is_some() { "none of these tasks" } else { "no task" };
            return invalid("tasks", format!("{subject} of run {number} of {name} is running"));
        }
        // Overwriting is safe: the log entry of an earlier requeue has already stopped the replicas
        // that it listed.
        if let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(number)) {
            run.requeued = fences;
        }
        Ok(())
    }

    fn chosen_tasks(
        &self,
        number: u64,
        ranges: Option<&[[u32; 2]]>,
    ) -> Result<(&RunRecord, IndexSet), ServiceError> {
        let Some(run) = self.job.as_ref().and_then(|job| job.runs.get(&number)) else {
            return invalid("run", format!("there is no run {number}"));
        };
        let all = [[0, run.count - 1]];
        match IndexSet::checked(ranges.unwrap_or(&all), run.count) {
            Ok(chosen) => Ok((run.as_ref(), chosen)),
            Err(reason) => invalid("tasks", reason),
        }
    }
}
