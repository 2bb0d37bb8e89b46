//! A declaration with `only`: it runs some tasks, and the others carry over from the newest run.

use std::sync::Arc;

use crate::job::{JobSpec, JobVerb, Only, RunRecord};
use crate::names::qualified::local_name;
use crate::time::UnixMs;

use super::error::{ServiceError, invalid};
use super::record::ServiceRecord;
use super::spec::Spec;

const FIELD: &str = "job.only";

/// Return the error of `only` for a job that has not run.
pub(crate) fn no_earlier_run(name: &str) -> ServiceError {
    let name = local_name(name);
    let reason = format!("{name} has no run to take the other tasks from: run all tasks first");
    ServiceError::Invalid { field: FIELD.into(), why: reason }
}

impl ServiceRecord {
    /// Return the earlier run that supplies the results of the tasks outside `only`, with its
    /// number.
    pub(super) fn run_to_carry_over(
        &self,
        new: &Spec,
        only: &Only,
    ) -> Result<(u64, Arc<RunRecord>), ServiceError> {
        // Check the indexes now, because the stored version will not contain them.
        let checked = new.job.as_deref().map_or(Ok(()), JobSpec::check);
        checked.or_else(|(field, reason)| invalid(&format!("job.{field}"), reason))?;
        let count = new.job.as_ref().map_or(0, |job| job.count);
        let Some((&number, run)) = self.job.as_ref().and_then(|job| job.runs.last_key_value())
        else {
            return Err(no_earlier_run(&self.name));
        };
        let run_name = format!("run {number} of {}", local_name(&self.name));
        let reason = if run.ended_ms.is_none() {
            format!("{run_name} has not ended: wait, or cancel it")
        } else if run.count != count {
            format!(
                "{run_name} has {} tasks, and the job now has {}: keep the count, or run all tasks",
                run.count, count
            )
        } else if *only == Only::Failed && run.succeeded == run.count {
            format!("all tasks of {run_name} succeeded: name the tasks to run, or run all")
        } else {
            return Ok((number, Arc::clone(run)));
        };
        invalid(FIELD, reason)
    }

    /// Limit the run of a declaration that has just been applied to the tasks in `only`. An
    /// unchanged or scheduled job gets a new run for that.
    pub(super) fn run_only(
        &mut self,
        only: &Only,
        (number, earlier): (u64, &RunRecord),
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        let newest = |service: &Self| service.job.as_ref()?.runs.keys().next_back().copied();
        if newest(self) == Some(number) {
            self.apply_job_verb(&JobVerb::Trigger, at_ms, by)?;
        }
        // Keep the earlier run's logs and files only for the same owner: another owner's tasks may
        // have run under another account.
        let is_same_owner = self.owner_of(earlier) == by;
        let chosen = only.tasks_after(earlier);
        if let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(job.last_run)) {
            run.carry_over(earlier, &chosen);
            if is_same_owner && chosen.count() < run.count {
                run.adopt_lanes(earlier);
            }
        }
        Ok(())
    }
}
