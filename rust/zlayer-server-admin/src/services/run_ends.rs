//! Explains runs that end early: a gang whose member failed, and runs that a new version replaces.

use std::borrow::Cow;

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::job::{FailureGroup, Halt, IndexSet, KILL_LEVEL, RunRecord, RunState};
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::ServiceRequest;

pub(super) fn is_gang(service: &ServiceRecord, run: &RunRecord) -> bool {
    let spec = service.spec(run.version).ok().and_then(|spec| spec.job.as_ref());
    spec.is_some_and(|job| job.gang)
}

/// Return the tasks of a group that really failed with its cause. In a gang that is one task,
/// because the others were only stopped.
pub(super) fn own_failures(group: &FailureGroup, is_gang: bool) -> Cow<'_, IndexSet> {
    if !is_gang {
        return Cow::Borrowed(&group.tasks);
    }
    let mut member = IndexSet::default();
    member.insert(group.first.task, group.first.task);
    Cow::Owned(member)
}

/// Explain why a run has ended, if its state and counts do not make that clear.
pub(super) fn describe(service: &ServiceRecord, run: &RunRecord) -> Option<String> {
    match run.state() {
        RunState::Failed if run.count > 1 && is_gang(service, run) => {
            Some(format!("rank {} failed, which ended the gang", run.failures.first()?.first.task))
        }
        RunState::Cancelled if run.started_ms.is_none() => {
            let mut later = service.versions.range(run.version + 1..);
            let (number, version) =
                later.find(|(_, version)| Some(version.at_ms) == run.ended_ms)?;
            Some(format!("replaced by version {number}{}", applied_by(&version.by)))
        }
        _ => None,
    }
}

fn applied_by(name: &str) -> String {
    if name.is_empty() { String::new() } else { format!(", applied by {name}") }
}

/// Warn if a declaration starts a run that hides another owner's run, which is still active or has
/// outputs.
pub(super) fn hidden_run(
    state: &State,
    service: &ServiceRecord,
    request: &ServiceRequest,
) -> Option<String> {
    let (before, after) = (state.service(&service.name)?.job.as_ref()?, service.job.as_ref()?);
    let number = before.last_run;
    let newest = after.last_run;
    let run = after.runs.get(&number).filter(|run| run.is_wanted())?;
    let owner = service.owner_of(run);
    let is_apply = matches!(request.verb, ServiceVerb::Apply { .. });
    (is_apply && newest != number && !owner.is_empty() && owner != request.actor).then(|| {
        format!(
            "run {number} belongs to {owner}, who needs `--run {number}` to see it after run \
             {newest}; if this is other work, give your job another name"
        )
    })
}

/// Return the runs that a request cancels and, for a declaration, a note about each. `service` is
/// the job after the request.
pub(super) fn cancelled_runs(
    state: &State,
    service: &ServiceRecord,
    request: &ServiceRequest,
) -> (Vec<u64>, Vec<String>) {
    let before = state.service(&service.name).and_then(|before| before.job.as_ref());
    let (Some(before), Some(after)) = (before, &service.job) else {
        return (Vec::new(), Vec::new());
    };
    let replaced = before.unfinished().filter(|(number, run)| {
        let is_cancelled = |run: &RunRecord| run.halt == Some(Halt::Cancelled);
        !is_cancelled(run) && after.runs.get(number).is_some_and(|run| is_cancelled(run))
    });
    if !matches!(request.verb, ServiceVerb::Apply { .. }) {
        return (replaced.map(|(number, _)| number).collect(), Vec::new());
    }
    let action = if request.dry_run { "would cancel" } else { "cancelled" };
    let note = |(number, run): (u64, &RunRecord)| {
        let by = match (run.scheduled_ms, run.by.as_str()) {
            (Some(_), _) => " by the schedule".to_owned(),
            (None, "") => String::new(),
            (None, by) => format!(" by {by}"),
        };
        let version = run.version;
        let text = format!(
            "{action} run {number} (version {version}), which was queued{by} and had not started; \
             {} queues it again",
            Advice::new(AdviceVerb::JobRetry, &service.name).with(number)
        );
        (number, text)
    };
    replaced.map(note).unzip()
}

/// Warn if a task is to be killed on a worker that is too old to support that.
pub(super) fn unable_to_kill(state: &State, job: &ServiceRecord) -> Option<String> {
    let killed = job.lanes().filter(|(_, _, lane)| lane.kill);
    let node =
        killed.filter_map(|(_, replica, _)| state.node(replica.grant.node)).find(|node| {
            node.inventory.as_ref().and_then(|inventory| inventory.feature_level) < Some(KILL_LEVEL)
        })?;
    Some(format!(
        "the worker on {} is too old to kill a task, and waits for stop.timeout: upgrade it",
        node.name
    ))
}
