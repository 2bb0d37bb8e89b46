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
    let why = format!("{name} has no run to take the other tasks from: run all tasks first");
    ServiceError::Invalid { field: FIELD.into(), why }
}

impl ServiceRecord {
    /// Return the number and the record of the run from which a declaration with `only` takes the other tasks.
    pub(super) fn run_to_carry_over(
        &self,
        new: &Spec,
        only: &Only,
    ) -> Result<(u64, Arc<RunRecord>), ServiceError> {
        // Check the indexes now, because the stored version will not contain them.
        let checked = new.job.as_deref().map_or(Ok(()), JobSpec::check);
        checked.or_else(|(field, why)| invalid(&format!("job.{field}"), why))?;
        let count = new.job.as_ref().map_or(0, |job| job.count);
        let Some((&number, run)) = self.job.as_ref().and_then(|job| job.runs.last_key_value())
        else {
            return Err(no_earlier_run(&self.name));
        };
        let which = format!("run {number} of {}", local_name(&self.name));
        let why = if run.ended_ms.is_none() {
            format!("{which} has not ended: wait, or cancel it")
        } else if run.count != count {
            format!(
                "{which} has {} tasks, and the job now has {}: keep the count, or run all tasks",
                run.count, count
            )
        } else if *only == Only::Failed && run.succeeded == run.count {
            format!("all tasks of {which} succeeded: name the tasks to run, or run all")
        } else {
            return Ok((number, Arc::clone(run)));
        };
        invalid(FIELD, why)
    }

    /// Limit the run of a declaration that has just been carried out. An unchanged or scheduled job gets a run for that.
    pub(super) fn run_only(
        &mut self,
        only: &Only,
        (number, earlier): (u64, &RunRecord),
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        let newest = |service: &Self| service.job.as_ref()?.runs.keys().next_back().copied();
        if newest(self) == Some(number) {
            self.carry_out_on_job(&JobVerb::Trigger, at_ms, by)?;
        }
        // Another owner's lanes may have run as another account.
        let is_own = self.owner_of(earlier) == by;
        let chosen = only.tasks_after(earlier);
        if let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(job.last_run)) {
            run.carry_over(earlier, &chosen);
            if is_own && chosen.count() < run.count {
                run.adopt_lanes(earlier);
            }
        }
        Ok(())
    }
}
