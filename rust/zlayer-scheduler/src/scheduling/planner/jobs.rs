//! The planner's decisions about jobs.

use zlayer_core::record::NodeId;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};

use super::Planner;
use crate::placement::Failures;
use crate::reconcile::{Surroundings, reconcile_job};
use crate::scheduling::decision::{Decision, ServiceRequest};
use crate::scheduling::fleet_state::FleetState;
use crate::scheduling::memory::{ServiceMemory, Unsettled};
use crate::scheduling::next_reconcile::{PLACEMENT_RETRY_MS, POLL_MS};
use crate::scheduling::report::{NodeReport, ReplicaCause, ReplicaState};

/// Maximum reconcile interval for a job that waits for a time of day, in milliseconds. The clock
/// may be set meanwhile.
const SCHEDULE_POLL_MS: u64 = 60_000;

/// Reconcile interval for a run that avoids some nodes and waits for others, in milliseconds.
const AVOIDING_POLL_MS: u64 = 10_000;

/// Number of remarks retained per job: one for each of the runs that are retained by default.
const REMARKS_MAX: usize = 10;

/// Maximum number of reports on files that tasks have left, per log entry. The entry then stays
/// below a megabyte even if it also has the maximum number of task outcomes.
const LEFT_MAX: usize = 200;

const PREEMPTED: &str = "a task was preempted by a run with a higher priority";

/// Add a remark to a run, unless the run already has the same remark.
fn remark(ServiceMemory { remarks, .. }: &mut ServiceMemory, run: u64, node: NodeId, text: &str) {
    if !remarks.iter().any(|(number, _, known)| *number == run && known == text) {
        remarks.push((run, node, text.to_owned()));
        remarks.drain(..remarks.len().saturating_sub(REMARKS_MAX));
    }
}

impl Planner {
    /// Set the cluster's time, which schedules and back-offs use.
    pub fn set_time(&mut self, now: MonoMs, time: UnixMs) {
        self.time = (now, time);
    }

    /// Set whether the servers have yet to agree on the time. Meanwhile no schedule fires, and no
    /// run expires.
    pub fn set_time_unknown(&mut self, is_open: bool) {
        self.is_time_unknown = is_open;
    }

    /// Return the cluster's time.
    pub fn time(&self, now: MonoMs) -> UnixMs {
        UnixMs(self.time.1.0.saturating_add(now.since(self.time.0)))
    }

    /// Return when to check whether a run of a finished job has expired.
    pub(super) fn next_expiry(&self) -> Option<MonoMs> {
        let (now, time) = self.time;
        self.resting.next().map(|at| now.plus(at.0.saturating_sub(time.0).min(SCHEDULE_POLL_MS)))
    }

    /// Keep a worker's remarks on its healthy job replicas, such as a limit that is not enforced.
    /// They are stored because the replica may exit before a user asks.
    pub(super) fn record_remarks(&mut self, state: &State, node: NodeId, report: &NodeReport) {
        let healthy = report.replicas.iter().filter(|status| status.state == ReplicaState::Healthy);
        // These causes are transient, and are shown as the run's message while they last.
        let lasting = healthy.filter(|status| {
            !matches!(
                status.cause,
                Some(
                    ReplicaCause::OutputsWait
                        | ReplicaCause::CheckpointGone
                        | ReplicaCause::Network
                )
            )
        });
        for status in lasting.filter(|status| !status.detail.is_empty()) {
            let item =
                state.assignments(node).and_then(|assignments| assignments.get(status.fence));
            let Some(item) = item else { continue };
            let (Some(lane), Some(job)) = (&item.lane, state.service_by_id(item.service)) else {
                continue;
            };
            remark(
                self.services.entry(job.name.clone()).or_default(),
                lane.run,
                node,
                &status.detail,
            );
        }
    }

    /// Keep a worker's report of the files that tasks have left on its node, for the next decisions
    /// about their jobs.
    pub(super) fn record_left_files(&mut self, state: &State, node: NodeId, report: &NodeReport) {
        for left in &report.left {
            let Some(service) = state.service(&left.job) else { continue };
            let mut runs = service.job.iter().flat_map(|job| job.runs.values());
            if runs.any(|run| run.node_of_lane(left.fence) == Some(node)) {
                let memory = self.services.entry(left.job.clone()).or_default();
                memory.left.insert(left.fence, left.clone());
                self.touch(service.run_changed_by(left).map(|_| left.job.clone()));
            }
        }
    }

    pub(super) fn decide_job(
        &mut self,
        service: ServiceRecord,
        if_revision: u64,
        request: Option<ServiceRequest>,
        is_suspended: bool,
        now: MonoMs,
    ) -> Option<Decision> {
        let time = self.time(now);
        let is_time_unknown = self.is_time_unknown;
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.request_retry_until = MonoMs(0);
        if request.as_ref().is_some_and(|request| !request.dry_run) {
            // The caller may have fixed the job or the node, so forget earlier failures.
            memory.failures = Failures::default();
            memory.last_failure = None;
        }
        memory.failures.forget(now);
        self.fleet.view.avoid = memory.failures.avoided(now);
        self.fleet.prepare_network_view(&service);
        let FleetState { fleet, view, statuses, reachability, records, .. } = &mut self.fleet;
        let address_of = &|node| reachability.address(node).to_owned();
        let detail_of =
            &|fence| statuses.get(&fence).map_or_default(|status| status.detail.clone());
        let around = Surroundings {
            view,
            now,
            time,
            is_time_unknown,
            is_suspended,
            records,
            address_of,
            detail_of,
        };
        let mut change = reconcile_job(&service, fleet, around);
        memory.left.retain(|_, left| service.run_changed_by(left).is_some());
        if let Some(job) = change.job.as_mut().filter(|_| !memory.left.is_empty()) {
            job.step.left = memory.left.values().take(LEFT_MAX).cloned().collect();
            job.has_effect = true;
            // These files may be a reason to keep a run, so let no run expire until they are
            // recorded.
            job.step.expire = Vec::new();
            job.step.remove = false;
        }
        let job = change.job.as_ref()?;
        memory.has_lanes = !service.slots.is_empty() || !change.start.is_empty();
        // The queue has to see this decision before it is committed. That includes a new run, which
        // is not in the control state yet.
        if !change.start.is_empty() || !change.give_up.is_empty() || memory.runs != job.missing {
            let runs = job.step.lanes.iter().map(|lane| lane.run);
            let start = runs.zip(change.start.iter().cloned()).collect();
            let is_proposed = request.is_some() || !change.is_empty(&service);
            memory.unsettled =
                is_proposed.then(|| Box::new(Unsettled { service: service.clone(), start }));
            self.reserve_at = Some(now);
        }
        if !request.as_ref().is_some_and(|request| request.dry_run) {
            let preempted =
                change.stop.iter().filter(|fence| view.reservations.preempted.contains(fence));
            for (_, replica) in service.replicas_among(preempted) {
                let run = replica.lane.as_ref().map_or(0, |lane| lane.run);
                let requeues =
                    service.spec(replica.version).is_ok_and(|spec| spec.retry_policy().requeues);
                let cost = if requeues { "costs no retry" } else { "counts as a failure" };
                remark(memory, run, replica.grant.node, &format!("{PREEMPTED}; that {cost}"));
            }
            memory.is_suspended = is_suspended;
            memory.runs.clone_from(&job.missing);
            memory.avoided.clone_from(&job.avoided);
            memory.waits.clone_from(&change.waits);
            let is_finished = memory.runs.is_empty() && !memory.has_lanes && !is_time_unknown;
            let rests = is_finished && service.job_spec().is_some_and(|job| job.schedule.is_none());
            let expiry = job.reconcile_in_ms.map(|ms| UnixMs(time.0.saturating_add(ms.max(1))));
            self.resting.set(&service.name, expiry.filter(|_| rests));
            let calendar = job.reconcile_in_ms.filter(|_| !rests);
            let calendar = calendar.map(|ms| now.plus(ms.clamp(1, SCHEDULE_POLL_MS)));
            let losses = change.waits.iter().filter_map(|wait| wait.deadline);
            let clock_poll = is_time_unknown.then(|| now.plus(POLL_MS));
            // Poll, because no event reports that a volume's hold for copying has expired, or that
            // a new volume may be created now.
            let awaits_volume = !view.shared.held.is_empty() || !view.shared.new.is_empty();
            let volume_poll =
                (awaits_volume && !memory.runs.is_empty()).then(|| now.plus(PLACEMENT_RETRY_MS));
            // Also poll if a run waits for a busy node: no event wakes the job when that node is
            // lost, drained or filled by a service.
            let avoids = |run| job.avoided.get(run).is_some_and(|nodes| !nodes.is_empty());
            let awaits_node = job.missing.iter().any(|(run, lanes)| *lanes > 0 && avoids(run));
            let node_poll = awaits_node.then(|| now.plus(AVOIDING_POLL_MS));
            memory.reconcile_at =
                losses.chain(calendar).chain(clock_poll).chain(volume_poll).chain(node_poll).min();
            if self.queue.set(&service, &change, memory, &self.fleet.view) {
                self.reserve_at = Some(now);
            }
        }
        self.conclude(service, change, if_revision, request)
    }
}
