//! Filters the jobs of a listing, and describes the state of their tasks.

use std::collections::BTreeMap;

use zlayer_core::job::{RunRecord, TaskEnd};
use zlayer_core::names::qualified::local_name;
use zlayer_core::service::{ServiceRecord, Spec};
use zlayer_core::time::MonoMs;
use zlayer_requests::JobsQuery;
use zlayer_requests::answers::job_listing::{DeclaredKeys, TaskRow, TaskRowState};
use zlayer_requests::answers::jobs::JobSummary;
use zlayer_scheduler::scheduling::{FleetState, Planner};

use super::document::reported_state;
use super::job_document::JobDocument;

/// Estimated size of tasks and keys at which a page ends early. Together with the summaries and one
/// more job of the largest size, that still fits into a message between servers.
const PAGE_BYTES: usize = 1 << 20;

/// Estimated bytes of one row of tasks, and of a job's keys without their texts.
const ROW_BYTES: usize = 150;

/// Whether the service is a job that matches the query's filters.
pub(super) fn is_listed(service: &ServiceRecord, query: &JobsQuery) -> bool {
    let Some(job) = &service.job else { return false };
    let is_recent = |since_ms: u64| {
        job.runs.values().any(|run| run.ended_ms.is_none_or(|ended| ended.0 >= since_ms))
    };
    (query.names.is_empty() || query.names.contains(local_name(&service.name)))
        && (!query.active || job.unfinished().next().is_some())
        && query.ended_since_ms.is_none_or(is_recent)
}

/// Describe as many of these jobs as fit on a page, and return whether any are left over.
pub(super) fn items<'a>(
    planner: &Planner,
    jobs: impl Iterator<Item = &'a ServiceRecord>,
    query: &JobsQuery,
    now: MonoMs,
) -> (Vec<JobSummary>, bool) {
    let mut items = Vec::new();
    let mut bytes = 0;
    for service in jobs {
        if bytes >= PAGE_BYTES {
            return (items, true);
        }
        let summary = JobDocument::new(planner, service, now).and_then(|job| job.summary(None));
        let (Some(mut item), Some(job)) = (summary, &service.job) else { continue };
        if query.tasks {
            let run = job.runs.get(&job.last_run);
            let version = run.map_or(service.rollout.target(), |run| run.version);
            let rows = run.map(|run| rows(service, job.last_run, run, planner.fleet()));
            let rows = item.tasks.insert(rows.unwrap_or_default());
            bytes += rows.iter().map(|row| ROW_BYTES + row.detail.len()).sum::<usize>();
            item.declared = service.spec(version).ok().map(|spec| declared(spec, query));
            bytes += item.declared.as_ref().map_or(0, estimated_bytes);
        }
        items.push(item);
    }
    (items, false)
}

fn declared(spec: &Spec, query: &JobsQuery) -> DeclaredKeys {
    let prefix = query.env_prefix.as_deref();
    let env = spec.env.iter().filter(|(name, _)| prefix.is_some_and(|text| name.starts_with(text)));
    DeclaredKeys {
        timeout_ms: spec.job.as_ref().and_then(|job| job.timeout_ms),
        parallel: spec.job.as_ref().map_or(0, |job| job.parallel),
        workdir: spec.workdir.clone(),
        user: spec.user.clone(),
        select: spec.place.selector.to_string(),
        env: env.map(|(name, value)| (name.clone(), value.clone())).collect(),
    }
}

fn estimated_bytes(keys: &DeclaredKeys) -> usize {
    let texts = keys.env.keys().chain(keys.env.values()).chain(&keys.workdir);
    ROW_BYTES + keys.select.len() + texts.map(String::len).sum::<usize>()
}

/// Return all tasks of a run, by index. A task with its own timestamps gets its own row.
fn rows(service: &ServiceRecord, number: u64, run: &RunRecord, fleet: &FleetState) -> Vec<TaskRow> {
    let mut rows = Vec::new();
    for range in ranges(service, number, run, fleet) {
        let mut next = range.first;
        for task in
            run.timeline.iter().flat_map(|timeline| timeline.within(range.first, range.last))
        {
            if next < task.index {
                rows.push(TaskRow { first: next, last: task.index - 1, ..range.clone() });
            }
            let mut row = TaskRow { first: task.index, last: task.index, ..range.clone() };
            row.restarts = Some(task.restarts).filter(|count| *count > 0);
            if row.state != TaskRowState::Pending {
                row.node_name.get_or_insert_with(|| fleet.names.display_name(task.node));
                row.started_ms = Some(task.started_ms);
                row.ended_ms = task.ended_ms.filter(|_| range.state != TaskRowState::Running);
            }
            rows.push(row);
            next = task.index + 1;
        }
        if next <= range.last {
            rows.push(TaskRow { first: next, ..range });
        }
    }
    rows
}

/// Return all tasks of a run as ranges with one state each, by index.
fn ranges(
    service: &ServiceRecord,
    number: u64,
    run: &RunRecord,
    fleet: &FleetState,
) -> Vec<TaskRow> {
    use TaskRowState::{Cancelled, Failed, Pending, Running, Succeeded};
    let mut by_first = BTreeMap::new();
    let mut add = |row: TaskRow| {
        if row.first <= row.last {
            by_first.insert(row.first, row);
        }
    };
    let waiting = if run.halt.is_some() { Cancelled } else { Pending };
    for tasks in run.pending.all() {
        add(TaskRow::new(tasks.first, tasks.last(), waiting));
    }
    for (_, replica, lane) in service.lanes_of(number) {
        for (position, range) in lane.tasks.iter().enumerate() {
            let is_running = position == 0;
            if is_running {
                let status = fleet.statuses.get(&replica.fence);
                add(TaskRow {
                    node_name: Some(fleet.names.display_name(replica.grant.node)),
                    started_ms: run.started_ms,
                    stopping: replica.stopping,
                    lane_state: Some(reported_state(fleet, replica)),
                    detail: status.map_or_default(|status| status.detail.clone()),
                    ..TaskRow::new(range.first, range.first, Running)
                });
            }
            add(TaskRow::new(range.first + u32::from(is_running), range.tasks().last(), Pending));
        }
    }
    for group in &run.failures {
        let state = if group.first.end == TaskEnd::Cancelled { Cancelled } else { Failed };
        for &(first, last) in group.tasks.ranges() {
            add(TaskRow { end: Some(group.first.end.clone()), ..TaskRow::new(first, last, state) });
        }
    }
    // The members of a gang get their outcome together.
    let others = if run.gang.is_some() { Running } else { Succeeded };
    let mut all = Vec::new();
    let mut next = 0;
    for row in by_first.into_values() {
        all.extend((next < row.first).then(|| TaskRow::new(next, row.first - 1, others)));
        next = row.last + 1;
        all.push(row);
    }
    all.extend((next < run.count).then(|| TaskRow::new(next, run.count - 1, others)));
    all
}
