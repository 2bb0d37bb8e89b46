//! Handles reads of the queue and of usage, on the leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use zlayer_core::job::RunRecord;
use zlayer_core::project::local_name;
use zlayer_core::resources::Amounts;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_core::usage::{Account, period_start};
use zlayer_raft::StateView;
use zlayer_requests::answers::queue::{OwnerUsage, QueueEntry, QueueView, UsageReport};
use zlayer_requests::{AccountingQuery, Handled, QueueQuery, Reply};
use zlayer_scheduler::scheduling::{Listed, Planner, Queued};

use super::job_document::JobDocument;
use super::job_title;
use super::leader_read::read_planner;
use super::state::Services;
use super::verdicts::{EXPLAINED_MAX, Judge};

/// Maximum number of entries in one response.
const ENTRIES_MAX: usize = 1_000;

/// Maximum number of node names in an entry, and of characters in its command.
const NODES_MAX: usize = 32;
const COMMAND_MAX: usize = 200;

/// Return a part of the queue.
pub(crate) async fn queue(services: &Arc<Services>, query: QueueQuery) -> Handled<QueueView> {
    read_planner(services, query.project.clone(), move |planner, state, now| {
        // A new leader may not have built its queue yet, and an empty one would be wrong.
        planner.knows_queue().then(|| Reply::new(&view(planner, state, now, &query)))
    })
    .await
}

/// Return what projects and owners have used.
pub(crate) async fn usage(
    services: &Arc<Services>,
    query: AccountingQuery,
) -> Handled<UsageReport> {
    read_planner(services, query.project.clone(), move |planner, state, now| {
        Some(Reply::new(&state.with_state(|state| report(state, planner.time(now), &query))))
    })
    .await
}

fn report(state: &State, now: UnixMs, query: &AccountingQuery) -> UsageReport {
    let until_ms = now.max(state.stamp());
    let since_ms = period_start(query.since_ms.min(until_ms), until_ms);
    let all = state.ledger().used(since_ms, until_ms);
    let matching = all.filter(|(account, _)| {
        query.project.as_ref().is_none_or(|project_name| *project_name == account.project)
    });
    let items = matching.map(|(Account { project, owner }, used)| OwnerUsage {
        project: project.clone(),
        owner: owner.clone(),
        cpu_seconds: used.cpu_seconds(),
        memory_gib_seconds: used.memory_gib_seconds(),
        device_seconds: used.device_seconds().collect(),
    });
    UsageReport { items: items.collect(), since_ms, until_ms }
}

fn view(planner: &Planner, state: &StateView, now: MonoMs, query: &QueueQuery) -> QueueView {
    let matches_project =
        |project: &String| query.project.as_ref().is_none_or(|filter| filter == project);
    let is_shown = |account: &Account, queued: &Queued| {
        matches_project(&account.project)
            && query.owner.as_ref().is_none_or(|owner| *owner == account.owner)
            && (!query.waiting || queued.missing > 0 || queued.held == 0)
    };
    let (entries, total, mut projects) = state.with_state(|state| {
        let end = query.offset.saturating_add(query.limit.min(ENTRIES_MAX));
        let (listed, total) = planner.list_queue(state, now, &is_shown, end);
        let entries = listed.into_iter().skip(query.offset).filter_map(|listed| {
            let service = state.service(&listed.queued.name)?;
            Some((entry(state, service, listed)?, Arc::clone(service)))
        });
        (entries.collect::<Vec<_>>(), total, planner.project_totals(state, now))
    });
    // The state is not locked from here on, so the log is not blocked.
    let judge = Judge::new(planner, state, now);
    let fleet = &planner.fleet().fleet;
    let mut explained = 0;
    let items = entries.into_iter().map(|(entry, service)| {
        explained += entry.position.map_or(0, |_| fleet.len());
        let reason = match entry.run {
            _ if entry.position.is_some() && explained > EXPLAINED_MAX => {
                Some("waiting for room".to_owned())
            }
            Some(run) => JobDocument::new(planner, &service, now).and_then(|job| job.wait(run)),
            None => entry.position.and_then(|_| {
                let reason = judge.explain_shortage(&service, planner.memory(&service.name)?)?;
                Some(format!("waiting for room: {reason}"))
            }),
        };
        let expected_start_ms = entry.run.and_then(|run| planner.expected_start(&service, run));
        QueueEntry { expected_start_ms, reason, ..entry }
    });
    let items = items.collect();
    let mut held = Amounts::default();
    let mut waiting = 0;
    for project in &projects {
        held.add(&project.held);
        waiting += project.waiting;
    }
    projects.retain(|totals| matches_project(&totals.project));
    let capacity = fleet.capacity();
    let now_ms = planner.time(now);
    QueueView { items, total, projects, capacity, held, waiting, now_ms }
}

/// Describe an entry, without its reason; `None` if its run is not committed yet.
fn entry(state: &State, service: &ServiceRecord, listed: Listed<'_>) -> Option<QueueEntry> {
    let Listed { account, queued, position } = listed;
    let run = match &service.job {
        Some(job) => Some(job.runs.get(&queued.run)?),
        None => None,
    };
    let version_number = run.map_or(service.rollout.target(), |run| run.version);
    let version = service.versions.get(&version_number)?;
    let (running, waiting) = run
        .map_or((queued.held, queued.missing), |run| running_and_waiting(service, queued.run, run));
    let job = version.spec.job.as_deref();
    let replicas = service
        .replicas()
        .filter(|(_, replica)| replica.lane.as_ref().is_none_or(|lane| lane.run == queued.run));
    let nodes: BTreeSet<_> = replicas.map(|(_, replica)| replica.grant.node).collect();
    let nodes = nodes.into_iter().take(NODES_MAX).map(|id| {
        let named = state.node(id).filter(|node| !node.name.is_empty());
        named.map_or_else(|| id.to_string(), |node| node.name.clone())
    });
    let granted = run.and_then(|run| run.granted.as_deref().cloned());
    Some(QueueEntry {
        position,
        project: account.project.clone(),
        owner: account.owner.clone(),
        name: local_name(&service.name).to_owned(),
        title: job_title::of(service, version_number),
        run: run.map(|_| queued.run),
        priority: job.map(|job| job.priority),
        preemptible: job.is_some_and(|job| job.preemptible),
        resources: granted.unwrap_or_else(|| Amounts::for_replicas(&queued.demand, 1)),
        running,
        waiting,
        created_ms: run.map_or(version.at_ms, |run| run.created_ms),
        expected_start_ms: None,
        command: job_title::command(&version.spec.run, COMMAND_MAX),
        nodes: nodes.collect(),
        reason: None,
    })
}

/// Count the tasks of a run that are running, and those that have yet to start.
pub(crate) fn running_and_waiting(
    service: &ServiceRecord,
    number: u64,
    run: &RunRecord,
) -> (u32, u32) {
    let busy = service.lanes_of(number).filter(|(.., lane)| !lane.tasks.is_empty());
    let running = busy.count() as u32;
    let left = run.count.saturating_sub(run.succeeded + run.failed() + running);
    (running, if run.halt.is_some() || run.gang.is_some() { 0 } else { left })
}
