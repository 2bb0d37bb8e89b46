//! Evaluates an entry of `needs` that depends on only some tasks of a run.

use zlayer_core::job::{IndexSet, NeededEnd};
use zlayer_core::names::qualified::local_name;
use zlayer_core::service::ServiceRecord;
use zlayer_core::workload::needs::NeedsState::{self, Failed, Met, Waiting};

/// Return whether a dependency on these tasks of a run is met, has failed or still waits. Return
/// `None` if the state of the whole run applies instead, because the run is a gang, never ran or is
/// no longer kept.
pub(super) fn task_needs_state(
    needed: &ServiceRecord,
    number: u64,
    ranges: &[[u32; 2]],
    end: Option<NeededEnd>,
) -> Option<NeedsState> {
    let name = local_name(&needed.name);
    let Some(job) = &needed.job else {
        return Some(Failed(format!("{name} is a service, and has no tasks")));
    };
    let run = job.runs.get(&number)?;
    let chosen = match IndexSet::checked(ranges, run.count) {
        Ok(chosen) => chosen,
        Err(reason) => return Some(Failed(format!("run {number} of {name}: {reason}"))),
    };
    let never_ran = end == Some(NeededEnd::OwnFailure) && run.failed_dependency().is_some();
    if needed.spec(run.version).ok()?.job.as_ref()?.gang || never_ran {
        return None;
    }
    let is_unfinished = run.pending.all().any(|tasks| chosen.overlaps(tasks.first, tasks.last()))
        || needed.lanes_of(number).any(|(_, _, lane)| lane.has_any(&chosen));
    let may_be_retried = run.history.as_ref().is_some_and(|history| history.may_excuse(&chosen));
    if run.ended_ms.is_none() && (is_unfinished || may_be_retried) {
        return Some(Waiting(format!("waiting for tasks of run {number} of {name}")));
    }
    let mut failed = run.failures.iter().flat_map(|group| group.tasks.ranges());
    let has_failed = is_unfinished || failed.any(|&(first, last)| chosen.overlaps(first, last));
    Some(match (end, has_failed) {
        (None, true) => Failed(format!("a needed task of run {number} of {name} did not succeed")),
        (Some(NeededEnd::Failure | NeededEnd::OwnFailure), false) => {
            Failed(format!("the needed tasks of run {number} of {name} succeeded"))
        }
        _ => Met,
    })
}
