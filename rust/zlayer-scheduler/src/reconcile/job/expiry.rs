//! Decides which finished runs of a job are forgotten.
//!
//! In the project `default`, the newest version sets the retention of all runs. In other projects,
//! several owners share a job's name: each run follows the retention of its own version, and only
//! runs of the same owner count towards `keep_runs`.

use std::collections::BTreeMap;

use zlayer_core::job::{JobRecord, JobSpec, JobStep, RunRecord, RunState};
use zlayer_core::names::qualified::{DEFAULT, project_of};
use zlayer_core::service::ServiceRecord;
use zlayer_core::time::UnixMs;

/// Maximum number of owners whose last run is kept whatever its age; the most recent owners are
/// chosen. This limits the size of a job that more and more different tokens run.
const OWNERS_MAX: usize = 100;

/// Counts of one owner's runs that are newer than the run being examined.
#[derive(Default)]
struct NewerRuns {
    all: u32,
    failed: u32,
}

/// Add the expired runs to the step, and return when the next run expires. `newest` is the job
/// spec of the newest version.
pub(super) fn expire<'a>(
    service: &'a ServiceRecord,
    job: &'a JobRecord,
    newest: &'a JobSpec,
    step: &mut JobStep,
) -> Option<UnixMs> {
    let has_owners = project_of(&service.name) != DEFAULT;
    let job_spec_for = |run: &RunRecord| {
        let run_spec = service.spec(run.version).ok().filter(|_| has_owners);
        run_spec.and_then(|spec| spec.job.as_deref()).unwrap_or(newest)
    };
    let deadline = |run: &RunRecord| {
        let by_age = UnixMs(run.ended_ms?.0.saturating_add(job_spec_for(run).keep_for_ms));
        Some(by_age).max(service.results_kept_until(run))
    };
    // A one-off command is removed with its last run, unless it has taken the name of a colleague's
    // permanent job.
    let is_permanent = |number: &u64| {
        let run = &job.runs[number];
        !job_spec_for(run).temporary && service.owner_of(run) != service.target_owner()
    };
    let is_idle = job.unfinished().next().is_none() && service.slots.is_empty();
    let is_removable = newest.temporary && is_idle && !job.runs.keys().any(is_permanent);
    let removal = job.runs.values().filter_map(|run| deadline(run)).max().filter(|_| is_removable);
    step.remove = removal.is_some_and(|at| at <= step.at_ms);
    let mut next = removal;
    let mut owners = BTreeMap::<&str, NewerRuns>::new();
    for (&number, run) in job.runs.iter().rev() {
        let Some(deadline) = deadline(run) else { continue };
        let is_recent_owner = owners.len() < OWNERS_MAX;
        let newer = owners.entry(if has_owners { service.owner_of(run) } else { "" }).or_default();
        let is_last = newer.all == 0;
        let has_failed = run.state() == RunState::Failed;
        // For a failed run, only newer failed runs count towards `keep_runs`.
        let newer_count = if has_failed { newer.failed } else { newer.all };
        newer.all += 1;
        newer.failed += u32::from(has_failed);
        if is_last && is_recent_owner {
            continue;
        }
        if newer_count < job_spec_for(run).keep_runs && step.at_ms < deadline {
            next = next.into_iter().chain([deadline]).min();
        } else if service.lanes_of(number).next().is_none() {
            step.expire.push(number);
        }
    }
    next
}
