//! Builds the responses that describe jobs.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::{FailedAttempt, Halt, JobRecord, JobVerb, RunRecord};
use zlayer_core::record::NodeId;
use zlayer_core::resources::Amounts;
use zlayer_core::service::{Intent, ServiceRecord, ServiceVerb, StopCause};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_core::usage::Account;
use zlayer_core::workload::needs::{Needs, NeedsState};
use zlayer_requests::JobQuery;
use zlayer_requests::answers::jobs::{
    AvoidedNode, FailureExample, FailureView, JobDetails, JobSummary, JobView, LaneView,
    RunSummary, TaskState, TaskView,
};
use zlayer_requests::answers::names::Qualified;
use zlayer_requests::answers::services::ServiceChanged;
use zlayer_scheduler::scheduling::{
    Decision, FleetState, Planner, ServiceMemory, ServiceRequest, Wanted,
};
use zlayer_scheduler::verdict::{JobFacts, RunFacts, Verdict};

use super::document::reported_state;
use super::{job_title, reasons, resuming, run_ends, run_results};

/// Maximum number of listed task ranges in a failure group, and of listed avoided nodes. It keeps
/// responses small.
const RANGES_MAX: usize = 100;

/// Maximum number of letters in the overview of a run's tasks.
const STRIP_MAX: u32 = 500;

/// Return the run's message, or else the most frequent cause of its failed tasks.
fn detail(run: &RunRecord, message: Option<String>) -> Option<String> {
    let commonest = run.failures.iter().max_by_key(|group| group.tasks.count());
    message.or_else(|| commonest.map(|group| group.first.end.to_string()))
}

/// A job, with the leader's in-memory state for it.
pub(super) struct JobDocument<'a> {
    planner: &'a Planner,
    service: &'a ServiceRecord,
    job: &'a JobRecord,
    memory: Option<&'a ServiceMemory>,
    now: MonoMs,
}

impl<'a> JobDocument<'a> {
    /// Returns `None` if the service is not a job.
    pub(super) fn new(
        planner: &'a Planner,
        service: &'a ServiceRecord,
        now: MonoMs,
    ) -> Option<Self> {
        let memory = planner.memory(&service.name);
        Some(Self { planner, service, job: service.job.as_ref()?, memory, now })
    }

    /// Build the summary of the job with one run, by default the newest.
    pub(super) fn summary(&self, run: Option<u64>) -> Option<JobSummary> {
        let service = self.service;
        let job = self.job;
        let spec = self.service.job_spec()?;
        let number = run.unwrap_or(job.last_run);
        let last_ended = job.runs.values().rfind(|run| run.ended_ms.is_some());
        let run = job.runs.get(&number).map(|run| self.run(number, run));
        let shown_version = run.as_ref().map_or(service.rollout.target(), |run| run.version);
        Some(JobSummary {
            verdict: self.verdict(run.as_ref())?,
            name: Qualified(service.name.clone()),
            title: job_title::of(service, shown_version),
            revision: service.revision,
            version: service.rollout.target(),
            count: spec.count,
            gang: spec.gang,
            priority: spec.priority,
            owner: Account::charged_for(service, service.rollout.target(), number).owner,
            resources: Amounts::for_replicas(
                &service.spec(service.rollout.target()).ok()?.place,
                1,
            ),
            temporary: spec.temporary,
            removing: service.intent == Intent::Remove,
            schedule: spec.schedule.clone(),
            next_run_ms: job.next_run_ms,
            active_runs: job.unfinished().count(),
            totals: job.totals,
            reopened: Some(job.reopened).filter(|count| *count > 0),
            last_missed_ms: job.last_missed_ms,
            last_success_ms: job.last_success_ms,
            last_result: last_ended.map(|run| run.state()),
            run,
            declared: None,
            tasks: None,
        })
    }

    /// The verdict on the job, with the details of the run that caused it. `shown` is a run whose
    /// summary has been built already.
    pub(super) fn verdict(&self, shown: Option<&RunSummary>) -> Option<Verdict> {
        let (verdict, cause_run) =
            JobFacts::gather(self.planner, self.service, self.now)?.verdict();
        let detail = cause_run.and_then(|number| {
            let run = self.job.runs.get(&number)?;
            let shown =
                shown.filter(|shown| shown.run == number).map(|summary| summary.message.clone());
            detail(run, shown.unwrap_or_else(|| self.run(number, run).message))
        });
        // A healthy job's verdict has no reason of its own, so show what the requested run is
        // waiting for.
        let waiting = shown.filter(|run| verdict.reason.is_empty() && run.ended_ms.is_none());
        let verdict = verdict.with_detail(detail.or_else(|| waiting?.message.clone()));
        Some(self.with_advice(verdict, cause_run))
    }

    /// If the run is blocked, add the commands that its message suggests.
    fn with_advice(&self, mut verdict: Verdict, run: Option<u64>) -> Verdict {
        let hold_up =
            run.and_then(|run| run_results::explain_hold_up(self.planner, self.service, run));
        verdict.advice.extend(hold_up.into_iter().flat_map(|explanation| explanation.advice));
        verdict
    }

    /// The job with one run in full.
    pub(super) fn view(
        &self,
        query: &JobQuery,
        names: &BTreeMap<NodeId, String>,
    ) -> Option<JobView> {
        let name_of = |id: NodeId| names.get(&id).cloned().unwrap_or_default();
        let number = query.run.unwrap_or(self.job.last_run);
        let run = self.job.runs.get(&number).map(AsRef::as_ref);
        let is_gang = run.is_some_and(|run| run_ends::is_gang(self.service, run));
        let groups = run.into_iter().flat_map(|run| &run.failures);
        let failures = groups.map(|group| {
            let first = &group.first;
            let tasks = run_ends::own_failures(group, is_gang);
            let ranges = tasks.ranges().iter().take(RANGES_MAX);
            FailureView {
                end: first.end.clone(),
                text: first.end.to_string(),
                count: tasks.count(),
                tasks: ranges.map(|&(first, last)| [first, last]).collect(),
                example: FailureExample {
                    task: first.task,
                    attempt: first.attempt,
                    node_id: first.node,
                    node_name: name_of(first.node),
                },
            }
        });
        let mut failures: Vec<FailureView> = failures.collect();
        failures.sort_by_key(|failure| std::cmp::Reverse(failure.count));
        let needs_reasons = query.why || self.missing(number) > 0;
        let reasons = needs_reasons.then(|| self.explain(number, reasons::counts));
        let nodes = query.why.then(|| self.explain(number, reasons::by_node));
        let history = run.and_then(|run| run.history.as_ref()).filter(|_| query.outputs);
        let details = JobDetails {
            summary: self.summary(query.run)?,
            runs: self.job.runs.iter().rev().map(|(number, run)| self.run(*number, run)).collect(),
            failures,
            avoided: run.map_or_default(|run| self.avoided(number, run, &name_of)),
            lanes: run.map_or_default(|run| self.lanes(number, run, query.task, &name_of)),
            strip: run.map_or_default(|run| self.strip(number, run)),
            task: run.zip(query.task).map(|(run, index)| self.task(number, run, index)),
            reasons: reasons.unwrap_or_default(),
            nodes: nodes.unwrap_or_default(),
            stored: history.map_or_default(|history| history.outputs.clone()),
            stored_checkpoints: history.map_or_default(|history| history.checkpoints.clone()),
        };
        Some(JobView {
            details,
            spec: self.service.spec(self.service.rollout.target()).ok()?.clone(),
        })
    }

    /// Add to the response of a change the run that it affects, and why that run is waiting.
    pub(super) fn describe_change(
        &self,
        state: &State,
        request: &ServiceRequest,
        decision: &Decision,
        response: &mut ServiceChanged,
    ) {
        let (verb, Some(spec)) = (&request.verb, self.service.job_spec()) else { return };
        let number = match verb {
            ServiceVerb::Job(
                JobVerb::Cancel { run }
                | JobVerb::Kill { run }
                | JobVerb::CancelTasks { run, .. }
                | JobVerb::Requeue { run, .. }
                | JobVerb::Retry { run }
                | JobVerb::Fetched { run },
            ) => *run,
            _ => None,
        };
        let number = number.unwrap_or(self.job.last_run);
        let is_planned = spec.schedule.is_some()
            && matches!(verb, ServiceVerb::Apply { spec, .. } if spec.only().is_none());
        let run = self.job.runs.get(&number).filter(|_| !is_planned);
        response.run = run.map(|_| number);
        (response.cancelled, response.notes) =
            run_ends::cancelled_runs(state, self.service, request);
        response.notes.extend(run_ends::hidden_run(state, self.service, request));
        response.notes.extend(run_ends::unable_to_kill(state, self.service));
        resuming::describe(state, self.service, verb, response);
        response
            .notes
            .extend(self.gang_warning(decision.change.starts().map(|new| new.grant.node)));
        let starts_run = !matches!(
            verb,
            ServiceVerb::Job(
                JobVerb::Cancel { .. }
                    | JobVerb::Kill { .. }
                    | JobVerb::CancelTasks { .. }
                    | JobVerb::Requeue { .. }
                    | JobVerb::Remove
                    | JobVerb::Fetched { .. }
            )
        );
        if let Some(run) = run.filter(|_| starts_run) {
            response.notes.extend(self.planner.fleet().needs_of_others(self.service, run));
        }
        let unmet = run.filter(|run| run.waits_for_needs() || run.failed_dependency().is_some());
        // The first run of a serial group is admitted by the next decision, which needs no note.
        let unmet =
            unmet.filter(|run| run.needs.iter().all(|needs| needs.state != NeedsState::New));
        response.notes.extend(unmet.and_then(|run| self.message(number, run, 0)));
        let missing = decision.change.job.iter().flat_map(|job| &job.missing);
        response.pending = missing
            .filter(|(run_number, _)| *run_number == number)
            .map(|(_, count)| *count as usize)
            .sum();
        if let Some(run) = run.filter(|_| response.pending > 0) {
            response.reasons = self.explain(number, reasons::counts);
            let is_idle = response.start == 0 && self.service.lanes_of(number).next().is_none();
            response.notes.extend(is_idle.then(|| self.explain_shortage(number, run)));
        }
    }

    fn run(&self, number: u64, run: &RunRecord) -> RunSummary {
        let busy = self.service.lanes_of(number).filter(|(_, _, lane)| !lane.tasks.is_empty());
        let running = busy.count() as u32;
        let failed = run.failed();
        let left = run.count.saturating_sub(run.succeeded + failed);
        let is_estimated = running > 0 && run.gang.is_none() && run.halt.is_none();
        let rounds = |mean: u64| mean.saturating_mul(left.div_ceil(running).into()) / 1_000;
        let message = self.message(number, run, running).or_else(|| {
            let nodes = self.service.lanes_of(number).map(|(_, replica, _)| replica.grant.node);
            let traced = run.traces.iter().filter(|_| failed > 0).map(|trace| trace.node);
            self.gang_warning(nodes.chain(traced))
        });
        let verdict = RunFacts::gather(self.planner, self.service, number, run).verdict();
        let names = &self.planner.fleet().names;
        let remarks = self.memory.into_iter().flat_map(|memory| &memory.remarks);
        let notes = remarks.filter(|(run_number, ..)| *run_number == number);
        let spec = self.service.spec(run.version);
        RunSummary {
            run: number,
            version: run.version,
            state: run.state(),
            note: self.service.versions.get(&run.version).and_then(|version| version.note.clone()),
            resources: match &run.granted {
                Some(granted) => Amounts::clone(granted),
                None => spec.map_or_default(|spec| Amounts::for_replicas(&spec.place, 1)),
            },
            by: run.by.clone(),
            scheduled_ms: run.scheduled_ms,
            created_ms: run.created_ms,
            first_created_ms: run.before_retry.map(|before| before.created_ms),
            earlier_ms: run.before_retry.map(|before| before.ran_ms),
            expected_start_ms: self.planner.expected_start(self.service, number),
            started_ms: run.started_ms,
            ended_ms: run.ended_ms,
            count: run.count,
            succeeded: run.succeeded,
            failed,
            running,
            pending: left.saturating_sub(running),
            retried: run.retried,
            restarted: run
                .timeline
                .as_ref()
                .map(|timeline| timeline.restarts)
                .filter(|count| *count > 0),
            busy_ms: run.measured.1,
            usage: run.history.as_ref().and_then(|history| history.usage),
            outputs: run.history.as_ref().map_or(0, |history| history.outputs.len()),
            awaited: run.needs.as_deref().map_or_default(Needs::awaited),
            checkpoints: run
                .history
                .as_ref()
                .map(|history| history.checkpoints.len())
                .filter(|count| *count > 0),
            left: run_results::left(run, names),
            kept_until_ms: self.service.kept_until(run),
            left_ms: run.mean_micros().filter(|_| is_estimated).map(rounds),
            verdict: self
                .with_advice(verdict.with_detail(detail(run, message.clone())), Some(number)),
            notes: notes
                .map(|(_, node, text)| format!("on node {}: {text}", names.display_name(*node)))
                .chain(self.planner.fleet().needs_of_others(self.service, run))
                .collect(),
            message,
        }
    }

    /// Warn if the members of a gang on these nodes may be unable to reach each other.
    fn gang_warning(&self, nodes: impl Iterator<Item = NodeId>) -> Option<String> {
        self.service.job_spec().filter(|spec| spec.gang)?;
        let nodes: BTreeSet<NodeId> = nodes.collect();
        let FleetState { reachability, names, .. } = self.planner.fleet();
        let warning = |node: &NodeId| {
            Some(format!("node {}: {}", names.display_name(*node), reachability.warning(*node)?))
        };
        nodes.iter().filter(|_| nodes.len() > 1).find_map(warning)
    }

    /// Explain what a run is waiting for, even if some of its tasks are running.
    pub(super) fn wait(&self, number: u64) -> Option<String> {
        let run = self.job.runs.get(&number)?;
        let busy = self.service.lanes_of(number).filter(|(.., lane)| !lane.tasks.is_empty());
        self.message(number, run, busy.count() as u32)
            .or_else(|| (self.missing(number) > 0).then(|| self.explain_shortage(number, run)))
    }

    /// Number of lanes of a run that could not be placed.
    fn missing(&self, number: u64) -> u32 {
        let runs = self.memory.into_iter().flat_map(|memory| &memory.runs);
        runs.filter(|(run_number, _)| *run_number == number).map(|(_, missing)| missing).sum()
    }

    fn message(&self, number: u64, run: &RunRecord, running: u32) -> Option<String> {
        if let Some(halt) = run.halt.as_ref().filter(|halt| **halt != Halt::Cancelled) {
            return Some(halt.to_string());
        }
        let never_fits = |spec| self.planner.fleet().never_fits(spec);
        let is_waiting = running == 0 && run.ended_ms.is_none() && run.halt.is_none();
        // A run without pending tasks needs no capacity: it may only be storing their outputs.
        let has_more = || run.pending.all().next().is_some();
        if is_waiting && has_more() && self.service.spec(run.version).is_ok_and(never_fits) {
            return Some(self.explain_shortage(number, run));
        }
        if run.waits_for_needs() || run.failed_dependency().is_some() {
            return run.needs.as_ref()?.reason().map(str::to_owned);
        }
        if run.ended_ms.is_some() {
            return run_ends::describe(self.service, run);
        }
        if let Some(explanation) = run_results::explain_hold_up(self.planner, self.service, number)
        {
            return Some(explanation.text);
        }
        let fleet = self.planner.fleet();
        let mut nodes = self.service.lanes_of(number).map(|(_, replica, _)| replica.grant.node);
        if let Some(node) = nodes
            .find(|node| fleet.stalled().contains_key(node) && !fleet.view.not_ready.contains(node))
        {
            return Some(format!(
                "waiting for node {}, which is stalled",
                fleet.names.display_name(node)
            ));
        }
        let current = self.job.current(self.service.job_spec()?);
        if !current.contains(&number) {
            return Some(format!("waiting for the end of run {}", current.first()?));
        }
        if let Some(wait) = self.memory.and_then(|memory| memory.waits.first()) {
            return Some(format!(
                "waiting for {}",
                wait.describe(&self.service.name, &self.planner.fleet().names, self.now)
            ));
        }
        let time = self.planner.time(self.now);
        let back_off = |ready_at: UnixMs| {
            format!("next attempt in {} s", (ready_at.0 - time.0).div_ceil(1_000))
        };
        match running {
            0 if run.pending.ready(time) == 0 => run.pending.next_ready(time).map(back_off),
            0 if self.missing(number) > 0 => Some(self.explain_shortage(number, run)),
            _ => None,
        }
    }

    fn explain_shortage(&self, number: u64, run: &RunRecord) -> String {
        let spec = self.service.spec(run.version).ok();
        let summary = if spec.and_then(|spec| spec.job.as_ref()).is_some_and(|job| job.gang) {
            format!("waiting for room for all {} tasks of the gang", run.count)
        } else {
            "waiting for room".to_owned()
        };
        let name_of = |node| self.planner.fleet().names.display_name(node);
        let avoided = self.avoided(number, run, &name_of).into_iter().next();
        let avoided =
            avoided.map(|node| format!("node {} is avoided: {}", node.node_name, node.text));
        let failure = avoided.or_else(|| self.memory?.last_failure.clone());
        let failure = failure.map_or_default(|failure| format!("; {failure}"));
        match self.explain(number, FleetState::shortage) {
            Some(shortage) => format!("{summary}: {shortage}{failure}"),
            None => summary,
        }
    }

    /// Call `query` with the placement request of a run.
    fn explain<T: Default>(&self, number: u64, query: fn(&FleetState, &Wanted<'_>) -> T) -> T {
        let service = self.service;
        let run = self.job.runs.get(&number);
        let Some(spec) = run.and_then(|run| service.spec(run.version).ok()) else {
            return T::default();
        };
        let avoid = &self.memory.map_or_default(|memory| memory.avoid(number, self.now));
        query(self.planner.fleet(), &Wanted { service, spec, slots: &[], run: Some(number), avoid })
    }

    fn avoided(
        &self,
        number: u64,
        run: &RunRecord,
        name_of: &dyn Fn(NodeId) -> String,
    ) -> Vec<AvoidedNode> {
        let avoided_now = self.memory.and_then(|memory| memory.avoided.get(&number));
        let troubles = run.history.iter().flat_map(|history| &history.troubles);
        let avoided = troubles.filter(|(node, trouble)| match run.ended_ms {
            Some(_) => trouble.is_excused,
            None => avoided_now.is_some_and(|nodes| nodes.contains(node)),
        });
        let avoided = avoided.take(RANGES_MAX).map(|(&node_id, trouble)| AvoidedNode {
            node_id,
            node_name: name_of(node_id),
            text: trouble.to_string(),
        });
        avoided.collect()
    }

    fn lanes(
        &self,
        number: u64,
        run: &RunRecord,
        task: Option<u32>,
        name_of: &dyn Fn(NodeId) -> String,
    ) -> Vec<LaneView> {
        let ended = |slot, fence, node_id, stop_cause| {
            let node_name = name_of(node_id);
            let detail = String::new();
            LaneView {
                slot,
                fence,
                node_id,
                node_name,
                state: None,
                stop_cause,
                detail,
                task: None,
                attempt: None,
                restarts: None,
            }
        };
        let traces = run.traces.iter();
        let traces = traces.filter(|trace| {
            task.is_none_or(|index| (trace.span.0..=trace.span.1).contains(&index))
        });
        let mut lanes: BTreeMap<u64, LaneView> = traces
            .map(|trace| {
                (trace.fence, ended(trace.slot, trace.fence, trace.node, trace.stop_cause))
            })
            .collect();
        let fleet = self.planner.fleet();
        for (slot, replica, lane) in self.service.lanes_of(number) {
            let has_task = |index| lane.tasks.iter().any(|range| range.tasks().contains(index));
            if !task.is_none_or(has_task) && !lanes.contains_key(&replica.fence) {
                continue;
            }
            let status = fleet.statuses.get(&replica.fence);
            let stop_cause = replica.stop_cause.filter(|cause| *cause != StopCause::Idle);
            let view = LaneView {
                state: Some(reported_state(fleet, replica)),
                detail: status.map_or_default(|status| status.detail.clone()),
                task: lane.tasks.first().map(|range| range.first),
                attempt: lane.tasks.first().map(|range| range.attempt),
                restarts: lane.tasks.first().and_then(|range| range.restarts),
                ..ended(slot, replica.fence, replica.grant.node, stop_cause)
            };
            lanes.insert(replica.fence, view);
        }
        lanes.into_values().collect()
    }

    fn strip(&self, number: u64, run: &RunRecord) -> String {
        let per_letter = run.count.div_ceil(STRIP_MAX).max(1);
        let base = if run.gang.is_some() { 'R' } else { 'S' };
        let mut letters = vec![base; run.count.div_ceil(per_letter) as usize];
        let mut mark = |letter, (first, last): (u32, u32)| {
            let span = (first / per_letter) as usize..=(last / per_letter) as usize;
            letters.get_mut(span).unwrap_or_default().fill(letter);
        };
        let lanes = || self.service.lanes_of(number).map(|(_, _, lane)| &lane.tasks);
        for tasks in lanes().flatten().map(|range| range.tasks()).chain(run.pending.all()) {
            mark('P', (tasks.first, tasks.last()));
        }
        for running in lanes().filter_map(|tasks| tasks.first()) {
            mark('R', (running.first, running.first));
        }
        for range in run.failures.iter().flat_map(|group| group.tasks.ranges()) {
            mark('F', *range);
        }
        letters.into_iter().collect()
    }

    fn task(&self, number: u64, run: &RunRecord, index: u32) -> TaskView {
        let restarts = Some(run.restarts_of(index)).filter(|count| *count > 0);
        let view = |state, attempt| TaskView { index, state, attempt, text: None, restarts };
        if let Some(group) = run.failures.iter().find(|group| group.tasks.contains(index)) {
            let FailedAttempt { task, end, .. } = &group.first;
            let text = Some(if run_ends::is_gang(self.service, run) && *task != index {
                format!("rank {task} failed: {end}")
            } else {
                end.to_string()
            });
            return TaskView { text, ..view(TaskState::Failed, Some(group.first.attempt)) };
        }
        if let Some(gang) = &run.gang {
            return view(TaskState::Running, Some(gang.attempt));
        }
        let lanes = || self.service.lanes_of(number).map(|(_, _, lane)| &lane.tasks);
        if let Some(range) =
            lanes().filter_map(|tasks| tasks.first()).find(|range| range.first == index)
        {
            return view(TaskState::Running, Some(range.attempt));
        }
        let mut waiting = lanes().flatten().map(|range| range.tasks()).chain(run.pending.all());
        match waiting.find(|tasks| tasks.contains(index)) {
            Some(tasks) => view(TaskState::Pending, Some(tasks.attempt)),
            None => view(TaskState::Succeeded, None),
        }
    }
}
