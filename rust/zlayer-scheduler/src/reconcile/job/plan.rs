//! The next change of a job.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::{JobRecord, JobStep, Lane, TaskEnd, TaskOutcome, TaskRange};
use zlayer_core::record::NodeId;
use zlayer_core::service::calendar::{count_as_missed, firing};
use zlayer_core::service::{Intent, ReplicaRecord, ServiceRecord, StopCause};

use crate::placement::Fleet;
use crate::reconcile::change::{Change, JobChange};
use crate::reconcile::planted_bug::PlanBug;
use crate::reconcile::slots::Plan;

use super::avoided::avoided_nodes;
use super::lanes::{RunPlan, Surroundings};
use super::ready::wait_deadline;
use super::{calendar, expiry};

/// Limit on the task outcomes in one change, which keeps a log entry below a megabyte. Once the
/// limit is reached, the outcomes of the job's remaining replicas wait for the next change.
const OUTCOMES_MAX: usize = 2_000;

/// Decide the next change of a job. The steps run on a copy, in the order in which
/// [`ServiceRecord::take_step`] applies them.
pub fn reconcile_job(
    service: &ServiceRecord,
    fleet: &mut Fleet,
    around: Surroundings<'_>,
) -> Change {
    let mut change = Change::none(service);
    let (Ok(spec), Some(job_spec)) = (service.spec(service.rollout.target()), service.job_spec())
    else {
        return change;
    };
    let Surroundings { view, now, time, .. } = around;
    let plan = Plan {
        service,
        spec,
        view,
        now,
        start_allowances: &BTreeMap::new(),
        staying: &BTreeSet::new(),
        replacements: &BTreeMap::new(),
        is_exclusive: false,
    };
    change.give_up = plan.stopped();
    for (_, lane) in plan.due_for_replacement() {
        plan.give_up(lane, &mut change);
    }
    change.waits.extend(plan.waits_for_nodes());
    let empty = JobStep { at_ms: time, keeps_history: true, ..JobStep::default() };
    let mut step = empty.clone();
    let mut after = service.clone();
    after.begin_histories(&step);
    collect_outcomes(service, &mut after, around, &mut change, &mut step);
    let avoided = blame_nodes(service, &mut after, fleet, around, &mut step);
    let concludes = after.conclude_runs(time);
    let has_calendar = after.intent == Intent::Run && !around.is_time_unknown;
    if let (Some(job), Some(schedule), true) = (&after.job, &job_spec.schedule, has_calendar) {
        let firing = firing(job, schedule, time);
        step.firing = if around.is_suspended { firing.map(count_as_missed) } else { firing };
    }
    if let Some(firing) = step.firing {
        step.spares_others = calendar::spares_other_owners(&after, firing);
        after.fire(firing, step.spares_others, time);
    }
    let Some(job) = &after.job else { return change };
    let current = job.current(job_spec);
    let mut missing = Vec::new();
    let mut deadlines = vec![job.next_run_ms.filter(|_| has_calendar)];
    for &number in &current {
        let Some(run) = job.runs.get(&number) else { continue };
        let Ok(spec) = after.spec(run.version) else { continue };
        let demand = &*view.demand(service, spec);
        let service = &after;
        let change = &mut change;
        let step = &mut step;
        let avoids_nodes = !view.planted.is(PlanBug::BrokenNodeUsed);
        let avoided = avoided.get(&number).filter(|_| avoids_nodes).map_or(&[][..], Vec::as_slice);
        let mut plan =
            RunPlan { service, number, run, demand, avoided, around, fleet, change, step };
        let missing_lanes = match spec.job.as_deref() {
            Some(run_spec) if !run_spec.gang => plan.plan_array(run_spec),
            _ => plan.plan_gang(),
        };
        missing.push((number, missing_lanes));
        let is_watched = !view.planted.is(PlanBug::BackOffUnwatched);
        deadlines.push(run.pending.next_ready(time).filter(|_| is_watched));
        let pasts = run.history.iter().flat_map(|history| history.pasts.all());
        deadlines.push(pasts.map(wait_deadline).filter(|at| is_watched && *at > time).min());
    }
    let idle = after
        .lanes()
        .filter(|(_, replica, lane)| !replica.stopping && !current.contains(&lane.run));
    idle.for_each(|(_, replica, _)| change.add_stop(replica.fence, StopCause::Idle));
    // A run that this change ends does not expire before the next change, so that watchers see its
    // result.
    if let (Some(before), true, None) = (&service.job, has_calendar, step.firing) {
        deadlines.push(expiry::expire(service, before, job_spec, &mut step));
    }
    let preempted = change.stop.iter().filter(|fence| view.reservations.preempted.contains(fence));
    step.preempted = service.replicas_among(preempted).map(|(slot, _)| slot).collect();
    step.keeps_times = !(step.hand.is_empty() && step.assign.is_empty());
    let has_effect = concludes || step != empty;
    let reconcile_in_ms =
        deadlines.into_iter().flatten().min().map(|at| at.0.saturating_sub(time.0));
    change.job = Some(JobChange { step, has_effect, missing, avoided, reconcile_in_ms });
    change
}

/// Return the broken nodes that each run avoids. Failures on those nodes are excused: they do not
/// use up the tasks' retries.
fn blame_nodes(
    service: &ServiceRecord,
    after: &mut ServiceRecord,
    fleet: &mut Fleet,
    around: Surroundings<'_>,
    step: &mut JobStep,
) -> BTreeMap<u64, Vec<NodeId>> {
    let mut avoided = BTreeMap::new();
    for (number, run) in after.job.iter().flat_map(JobRecord::unfinished) {
        let Some(history) = &run.history else { continue };
        let nodes = avoided_nodes(service, (number, run), fleet, around);
        let is_new = |node: &&NodeId| {
            history.troubles.get(node).is_some_and(|trouble| !trouble.is_excused)
                && !around.view.planted.is(PlanBug::FailuresNotExcused)
        };
        step.excuse.extend(nodes.iter().filter(is_new).map(|node| (number, *node)));
        avoided.insert(number, nodes);
    }
    after.excuse(step);
    avoided
}

/// Record the task outcomes that workers have reported, and forget the job's replicas that are
/// gone.
fn collect_outcomes(
    service: &ServiceRecord,
    after: &mut ServiceRecord,
    around: Surroundings<'_>,
    change: &mut Change,
    step: &mut JobStep,
) {
    let view = around.view;
    let given_up: BTreeSet<u64> = std::mem::take(&mut change.give_up).into_iter().collect();
    let mut lanes: Vec<_> = service.lanes().collect();
    // The members of a gang start together. So if the ends of several members are reported
    // together, the member with the shortest run time failed first.
    lanes.sort_by_key(|(_, replica, lane)| {
        lane.gang.as_ref().and_then(|_| Some(view.outcomes.get(&replica.fence)?.first()?.busy_ms))
    });
    for (slot, replica, _) in lanes {
        if step.outcomes.len() >= OUTCOMES_MAX {
            break;
        }
        let mut record = |after: &mut ServiceRecord, outcome: &TaskOutcome| {
            let job = service.spec(replica.version).ok().and_then(|spec| spec.job.as_ref());
            let is_declared = job.is_some_and(|job| !job.checkpoint.is_empty());
            let checkpoint = outcome.checkpoint.clone().filter(|_| is_declared);
            let outcome = &TaskOutcome { checkpoint, ..outcome.clone() };
            after.record_outcome(slot, outcome, around.time);
            step.outcomes.push((slot, outcome.clone()));
        };
        for outcome in view.outcomes.get(&replica.fence).into_iter().flatten() {
            if lane_in(after, slot).is_some_and(|lane| lane.awaits(outcome)) {
                record(after, outcome);
            }
        }
        let has_ended = view.ended.contains(&replica.fence);
        let ended = lane_in(after, slot).filter(|_| has_ended);
        if let Some(last) = ended.and_then(|lane| final_outcome(replica, lane, around)) {
            record(after, &last);
        }
        if has_ended || given_up.contains(&replica.fence) {
            change.give_up.push(replica.fence);
            let cause = if view.shutting_down.contains(&replica.grant.node) {
                StopCause::WorkerShutdown
            } else if has_ended {
                StopCause::Failed
            } else {
                StopCause::NodeLost
            };
            change.causes.extend((!replica.stopping).then_some((replica.fence, cause)));
        }
    }
    for fence in &change.give_up {
        // The replica was just found in the job's record, so this cannot fail.
        let _ = after.ended(*fence);
    }
}

fn lane_in(service: &ServiceRecord, slot: u32) -> Option<&Lane> {
    service.slots.get(&slot)?.replicas.last()?.lane.as_deref()
}

/// Return the outcome of the first unfinished task of a lane (a replica that runs tasks) that has
/// exited. Return `None` if the node is to blame: then the lane's tasks count as lost.
fn final_outcome(
    replica: &ReplicaRecord,
    lane: &Lane,
    around: Surroundings<'_>,
) -> Option<TaskOutcome> {
    let TaskRange { seq, first, .. } = *lane.tasks.first()?;
    let fence = replica.fence;
    let end = if replica.stopping {
        TaskEnd::Interrupted
    } else {
        let detail = (around.detail_of)(fence);
        let is_own_fault = !detail.is_empty() && !around.view.causes.contains_key(&fence);
        is_own_fault.then_some(TaskEnd::NotStarted(detail))?
    };
    Some(TaskOutcome::new(fence, seq, first, 1, end))
}
