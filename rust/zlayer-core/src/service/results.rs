//! Retention of a temporary job's runs for the sake of their results.

use crate::job::{LeftFiles, RunRecord};
use crate::names::qualified::{DEFAULT, project_of};
use crate::time::UnixMs;

use super::record::ServiceRecord;

impl ServiceRecord {
    /// Return until when a finished run is retained for its results; none if it has no results, or
    /// its version does not ask for that.
    ///
    /// Files on nodes and checkpoints count as long as they are there. Outputs count until
    /// `keep_for` after they were fetched.
    pub fn results_kept_until(&self, run: &RunRecord) -> Option<UnixMs> {
        let spec = self.spec(run.version).ok()?.job.as_deref()?;
        let latest = run.ended_ms?.0.saturating_add(spec.keep_results_for_ms?);
        if run.has_left_files() || run.history.iter().any(|history| !history.checkpoints.is_empty())
        {
            return Some(UnixMs(latest));
        }
        run.history.as_ref().filter(|history| !history.outputs.is_empty())?;
        let fetched = run.results.as_ref().and_then(|results| results.fetched_ms);
        let after_fetch =
            fetched.map_or(latest, |fetched_at| fetched_at.0.saturating_add(spec.keep_for_ms));
        Some(UnixMs(latest.min(after_fetch)))
    }

    /// Return when a run of a temporary job is deleted; none before the run has ended, and for
    /// other jobs.
    pub fn kept_until(&self, run: &RunRecord) -> Option<UnixMs> {
        let spec = self.job_spec().filter(|spec| spec.temporary)?;
        let run_spec = self.spec(run.version).ok().filter(|_| project_of(&self.name) != DEFAULT);
        let spec = run_spec.and_then(|run_spec| run_spec.job.as_deref()).unwrap_or(spec);
        let ended = run.ended_ms.filter(|_| spec.temporary)?;
        let after_keep_for = UnixMs(ended.0.saturating_add(spec.keep_for_ms));
        Some(after_keep_for).max(self.results_kept_until(run))
    }

    /// Whether this is a temporary job that is retained only for its results. Its name may then be
    /// reused.
    pub fn is_kept_only_for_results(&self, at_ms: UnixMs) -> bool {
        let (Some(job), Some(spec)) = (&self.job, self.job_spec()) else { return false };
        let is_over = |ended: UnixMs| ended.0.saturating_add(spec.keep_for_ms) <= at_ms.0;
        spec.temporary
            && job.runs.values().all(|run| run.ended_ms.is_some_and(is_over))
            && job.runs.values().any(|run| self.results_kept_until(run).is_some())
    }

    /// Return the number of the run whose record a worker's report would change.
    pub fn run_changed_by(&self, left: &LeftFiles) -> Option<u64> {
        let mut runs = self.job.as_ref()?.runs.iter().rev();
        runs.find(|(_, run)| run.is_changed_by(left)).map(|(number, _)| *number)
    }

    /// Record the workers' reports of the files that the job's replicas have left on their nodes.
    pub(super) fn record_left(&mut self, reports: &[LeftFiles]) {
        for left in reports {
            if let Some(number) = self.run_changed_by(left)
                && let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(number))
            {
                run.record_left(left);
            }
        }
    }
}
