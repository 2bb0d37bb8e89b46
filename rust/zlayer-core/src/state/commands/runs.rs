//! Events of a job's runs and of its schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::events::record::EventKind;
use crate::job::{FailureGroup, JobRecord, RunRecord, RunState};
use crate::service::ServiceRecord;
use crate::state::control_state::State;
use crate::state::legacy_rules::LegacyRule;

impl State {
    /// Record events for the changes that one entry, or another node's copy, has made to a job's
    /// runs.
    pub(super) fn record_run_events(&mut self, name: &str, before: &JobRecord, after: &JobRecord) {
        let missed = after.totals.missed.saturating_sub(before.totals.missed);
        if missed > 0 {
            let service =
                self.service(name).filter(|_| !self.follows(LegacyRule::ProjectIsNotRechecked));
            let reason = service.and_then(|record| self.outdated(record, record.rollout.target()));
            let reason = reason.as_deref().unwrap_or("no server could start a run in time");
            let detail = format!("{missed} missed: {reason}");
            self.record_service_event(EventKind::RunMissed, name, &detail);
        }
        if after.totals.skipped > before.totals.skipped {
            let detail = "skipped: an earlier run has not ended";
            self.record_service_event(EventKind::RunMissed, name, detail);
        }
        for (number, run) in &after.runs {
            let previous = before.runs.get(number);
            if previous.is_some_and(|previous| Arc::ptr_eq(previous, run)) {
                continue;
            }
            if run.started_ms.is_some()
                && previous.is_none_or(|previous| previous.started_ms != run.started_ms)
            {
                let detail = format!("run {number}, version {}, count {}", run.version, run.count);
                self.record_service_event(EventKind::RunStarted, name, &detail);
            }
            if previous.is_none_or(|previous| previous.ended_ms != run.ended_ms) {
                self.record_end(name, *number, run);
            }
            self.record_deletions(name, *number, previous.map(AsRef::as_ref), run);
        }
    }

    /// Record an event for each node that has started to delete the files that tasks left.
    fn record_deletions(
        &mut self,
        name: &str,
        number: u64,
        previous: Option<&RunRecord>,
        run: &RunRecord,
    ) {
        let previous_results = previous.and_then(|previous| previous.results.as_ref());
        let was_deleted = |fence| {
            previous_results
                .and_then(|record| record.lanes.get(&fence))
                .is_some_and(|record| record.deleted)
        };
        let new =
            run.files_left_by_lane().filter(|(fence, lane)| lane.deleted && !was_deleted(*fence));
        let nodes: BTreeSet<_> = new.filter_map(|(fence, _)| run.node_of_lane(fence)).collect();
        for id in nodes {
            let named = self.node(id).map(|node| node.name.clone()).filter(|name| !name.is_empty());
            let node = named.unwrap_or_else(|| id.to_string());
            let detail = format!(
                "run {number}: node {node} deleted files that its tasks had left, because \
                 services.kept_files_size was exceeded or the disk was full"
            );
            self.record_service_event(EventKind::FilesDeleted, name, &detail);
        }
    }

    /// Record an event for each run that has lanes in these slots, which are stopped for another run.
    pub(super) fn record_preemptions(&mut self, job: &ServiceRecord, slots: &[u32]) {
        let mut runs: BTreeMap<u64, u32> = BTreeMap::new();
        let lanes = slots.iter().filter_map(|slot| job.slots.get(slot)?.replicas.last());
        for lane in lanes.filter_map(|replica| replica.lane.as_ref()) {
            *runs.entry(lane.run).or_default() += 1;
        }
        for (number, count) in runs {
            let noun = if count == 1 { "task" } else { "tasks" };
            let detail =
                format!("run {number}: {count} {noun} stopped for a run with a higher priority");
            self.record_service_event(EventKind::RunPreempted, &job.name, &detail);
        }
    }

    fn record_end(&mut self, name: &str, number: u64, run: &RunRecord) {
        let kind = match run.state() {
            RunState::Succeeded => EventKind::RunSucceeded,
            RunState::Failed => EventKind::RunFailed,
            RunState::Cancelled => EventKind::RunCancelled,
            RunState::Queued | RunState::Running | RunState::Cancelling => return,
        };
        let succeeded = run.succeeded;
        let count = run.count;
        let failed = match run.failures.iter().max_by_key(|group| group.tasks.count()) {
            // All members of a gang count as failed, so name the task that caused the failure.
            Some(FailureGroup { first, .. }) if run.history.is_some() => {
                format!(", {} failed (task {}: {})", run.failed(), first.task, first.end)
            }
            Some(group) => format!(", {} failed ({})", run.failed(), group.first.end),
            None => run.failed_dependency().map_or_default(|reason| format!(", because {reason}")),
        };
        let detail = format!("run {number}: {succeeded} of {count} succeeded{failed}");
        self.record_service_event(kind, name, &detail.replace(char::is_control, " "));
    }
}
