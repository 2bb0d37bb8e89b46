//! Changes to a service that is a job: users' requests, task outcomes, and the assignment of tasks
//! to lanes. A lane is a replica of a job, which runs tasks one after another.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::advice::{Advice, AdviceVerb};
use crate::job::{
    Firing, GangAttempt, Halt, History, JobRecord, JobSpec, JobStep, JobVerb, LANE_TASKS_MAX, Lane,
    LanePlace, LaneTrace, NewLane, Output, RunRecord, RunState, TaskEnd, TaskOutcome, Tasks,
    UNFINISHED_RUNS_MAX,
};
use crate::names::qualified::local_name;
use crate::resources::Amounts;
use crate::time::UnixMs;

use super::error::{ServiceError, invalid};
use super::record::{Intent, ReplicaRecord, ServiceRecord};

impl ServiceRecord {
    /// Return the job settings of the newest version; none for a service.
    pub fn job_spec(&self) -> Option<&JobSpec> {
        self.versions.get(&self.rollout.target())?.spec.job.as_deref()
    }

    /// Return the Slurm name of a version that `sbatch` submitted; none for any other. `sbatch`
    /// names a job by its number, and stores the Slurm name as the version's message.
    pub fn script_name(&self, version: u64) -> Option<&str> {
        let version = self.versions.get(&version)?;
        let name = &version.note.as_ref()?.message;
        let is_numbered = local_name(&self.name).bytes().all(|byte| byte.is_ascii_digit());
        (is_numbered && version.spec.job.as_ref()?.temporary && !name.is_empty()).then_some(name)
    }

    /// Return the owner of a run: the user who requested it, or who declared the schedule.
    pub fn owner_of<'a>(&'a self, run: &'a RunRecord) -> &'a str {
        let version = self.versions.get(&run.version).filter(|_| run.by.is_empty());
        version.map_or(&run.by, |version| &version.by)
    }

    /// Return the unfinished runs whose owner is not the owner of the newest version.
    pub fn runs_of_others(&self) -> impl Iterator<Item = u64> {
        let owner = self.target_owner();
        let runs = self.job.iter().flat_map(JobRecord::unfinished);
        runs.filter(move |(_, run)| self.owner_of(run) != owner).map(|(number, _)| number)
    }

    /// Return each replica of the job with its slot and its lane (its queue of tasks), in order of
    /// slots.
    pub fn lanes(&self) -> impl Iterator<Item = (u32, &ReplicaRecord, &Lane)> {
        self.replicas()
            .filter_map(|(slot, replica)| Some((slot, replica, replica.lane.as_deref()?)))
    }

    /// Return the replicas that work on one run, each with its slot and its lane (its queue of
    /// tasks).
    pub fn lanes_of(&self, run: u64) -> impl Iterator<Item = (u32, &ReplicaRecord, &Lane)> {
        self.lanes().filter(move |(_, _, lane)| lane.run == run)
    }

    /// Whether the job replica with this fence belongs to a retained run. While it does, its node
    /// keeps the replica's log and directory.
    pub fn lists_lane(&self, fence: u64) -> bool {
        self.job.iter().flat_map(|job| job.runs.values()).any(|run| run.may_have_lane(fence))
            || self.lanes().any(|(_, replica, _)| replica.fence == fence)
    }

    /// Return the hash and the size of each file that the servers store for the service: the
    /// artifacts of its versions, and the outputs and checkpoints of its runs.
    pub fn stored_artifacts(&self) -> impl Iterator<Item = (&str, u64)> {
        let named = self.versions.values().flat_map(|version| version.spec.stored_artifacts());
        let outputs = self.outputs().chain(self.needed_outputs());
        named.chain(outputs.map(|output| (&*output.sha256, output.size)))
    }

    /// Return the outputs of other jobs that this job's runs read.
    pub fn needed_outputs(&self) -> impl Iterator<Item = &Output> {
        let runs = self.job.iter().flat_map(|job| job.runs.values());
        let by_job = runs.flat_map(|run| run.needed_outputs.values());
        by_job.flat_map(|outputs| outputs.values().map(AsRef::as_ref))
    }

    /// Make a run that was just added wait for the dependencies of its version.
    fn hold_new_run(&mut self) {
        if let Some(run) = self.job.as_mut().and_then(|job| job.runs.values_mut().next_back())
            && run.needs.is_none()
            && self
                .versions
                .get(&run.version)
                .is_some_and(|version| version.spec.has_dependencies())
        {
            Arc::make_mut(run).needs = Some(Box::default());
        }
    }

    /// Return the outputs and the checkpoints of all runs.
    pub fn outputs(&self) -> impl Iterator<Item = &Output> {
        let runs = self.job.iter().flat_map(|job| job.runs.values());
        runs.flat_map(|run| &run.history).flat_map(History::archives)
    }

    /// Return the checkpoints of the tasks in a replica's queue (`lane`), each with its task's
    /// sequence number in that queue.
    pub fn checkpoints_of<'a>(&'a self, lane: &'a Lane) -> impl Iterator<Item = (u64, &'a Output)> {
        let history = self.job.as_ref().and_then(|job| job.runs.get(&lane.run)?.history.as_ref());
        history.into_iter().flat_map(|history| {
            lane.tasks.iter().flat_map(|range| {
                let saved = history.checkpoints.range(range.first..range.first + range.count);
                saved.map(|(index, checkpoint)| {
                    (range.seq + u64::from(index - range.first), checkpoint.as_ref())
                })
            })
        })
    }

    /// Reopen a run that was cancelled by a failed dependency, and mark it so that its own
    /// cancelled dependents are revived too. A run that has just been retried only needs the mark.
    pub(super) fn revive(&mut self, number: u64, at_ms: UnixMs) -> Result<(), ServiceError> {
        let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(number)) else {
            return invalid("step", format!("there is no run {number}"));
        };
        run.revives = true;
        if run.ended_ms.is_some() && run.failed_dependency().is_some() {
            // `reopen` would make the run wait for the newest runs of its dependencies, as in a
            // retry. A revived run keeps waiting for the same runs, so save those bindings.
            let mut bound = run.needs.as_ref().map_or_default(|needs| needs.bound.clone());
            for (name, need) in &mut bound {
                need.is_met &= run.needed_outputs.contains_key(name);
            }
            let spec = self.versions.get(&run.version).map(|version| &version.spec);
            // Nobody has retried this run, so the tasks that were cancelled individually stay
            // cancelled.
            let cancelled = std::mem::take(&mut run.cancelled);
            run.reopen(spec.map_or(0, |spec| spec.retry_policy().retries), at_ms);
            run.cancelled = cancelled;
            run.end_cancelled();
            if let Some(needs) = &mut run.needs {
                needs.bound = bound;
            }
            run.is_revived = true;
            if let Some(job) = &mut self.job {
                job.reopened += 1;
            }
        }
        Ok(())
    }

    /// Update the runs for a new declaration: cancel those that have not started, and add a run
    /// unless the job has a schedule.
    pub(super) fn follow_declaration(
        &mut self,
        former: Option<&JobSpec>,
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        let Some(schedule) = self.job_spec().map(|spec| spec.schedule.clone()) else {
            return Ok(());
        };
        let job = self.job.get_or_insert_default();
        job.cancel(|_, run| run.started_ms.is_none());
        // Recompute the next run time only if the schedule has changed. Otherwise a run that is due
        // could be dropped, or one could be repeated if the clock has gone back.
        let former = former.and_then(|former| former.schedule.as_ref());
        if former.zip(schedule.as_ref()).is_none_or(|(old, new)| !old.has_same_instants(new)) {
            job.next_run_ms = None;
            job.planned_ms = None;
        }
        if schedule.is_some() {
            return Ok(());
        }
        self.conclude_runs(at_ms);
        self.apply_job_verb(&JobVerb::Trigger, at_ms, by)
    }

    pub(super) fn apply_job_verb(
        &mut self,
        verb: &JobVerb,
        at_ms: UnixMs,
        by: &str,
    ) -> Result<(), ServiceError> {
        let name = local_name(&self.name);
        let version = self.rollout.target();
        let count = self.job_spec().map(|spec| spec.count);
        let (Some(job), Some(count)) = (&mut self.job, count) else {
            let show = Advice::new(AdviceVerb::ServicePs, &self.name);
            return invalid("name", format!("{name} is a service: see {show}"));
        };
        if matches!(verb, JobVerb::Trigger | JobVerb::Retry { .. }) && !job.has_room() {
            let reason =
                format!("{name} has {UNFINISHED_RUNS_MAX} unfinished runs: wait, or cancel some");
            return invalid("run", reason);
        }
        match *verb {
            JobVerb::Trigger => job.add(RunRecord::new(version, count, at_ms, by)),
            JobVerb::Cancel { run: None } => job.cancel(|_, _| true),
            JobVerb::Cancel { run: Some(number) } => {
                find_run(job, name, number)?;
                job.cancel(|other, _| other == number);
            }
            JobVerb::Kill { run } => {
                self.apply_job_verb(&JobVerb::Cancel { run }, at_ms, by)?;
                let replicas = self.slots.values_mut().flat_map(|slot| &mut slot.replicas);
                for lane in replicas.filter_map(|replica| replica.lane.as_mut()) {
                    lane.kill |= run.is_none_or(|number| number == lane.run);
                }
            }
            JobVerb::CancelTasks { run, ref tasks, now } => {
                let number = run.unwrap_or(job.last_run);
                find_run(job, name, number)?;
                self.cancel_tasks(number, tasks, now)?;
            }
            JobVerb::Requeue { run, ref tasks } => {
                let number = run.unwrap_or(job.last_run);
                find_run(job, name, number)?;
                self.requeue_tasks(number, tasks.as_deref())?;
            }
            JobVerb::Retry { run } => {
                let number = run.unwrap_or(job.last_run);
                let run = find_run(job, name, number)?;
                // The run was already reopened by the retry of a dependency. Accept this retry
                // without an error, because scripts and earlier command lines retry each step of a
                // pipeline themselves.
                if run.is_revived && run.halt.is_none() && run.state() != RunState::Failed {
                    job.run_mut(number).into_iter().for_each(|run| run.is_revived = false);
                    return Ok(());
                }
                if run.ended_ms.is_none() {
                    let reason =
                        format!("run {number} of {name} has not ended: wait, or cancel it");
                    return invalid("run", reason);
                }
                if run.succeeded == run.count {
                    let reason = format!(
                        "all tasks of run {number} of {name} succeeded: trigger a new run instead"
                    );
                    return invalid("run", reason);
                }
                let spec = self.versions.get(&run.version).map(|version| &version.spec);
                let retries = spec.map_or(0, |spec| spec.retry_policy().retries);
                job.run_mut(number).into_iter().for_each(|run| run.reopen(retries, at_ms));
                job.reopened += 1;
            }
            JobVerb::Remove => {
                job.cancel(|_, _| true);
                self.intent = Intent::Remove;
            }
            JobVerb::Fetched { run } => {
                let number = run.unwrap_or(job.last_run);
                if find_run(job, name, number)?.ended_ms.is_some()
                    && let Some(run) = job.run_mut(number)
                {
                    run.results.get_or_insert_default().fetched_ms.get_or_insert(at_ms);
                }
            }
        }
        self.hold_new_run();
        Ok(())
    }

    /// Record an outcome that the replica in `slot` has reported, for the tasks that the replica
    /// still has.
    pub fn record_outcome(&mut self, slot: u32, outcome: &TaskOutcome, at_ms: UnixMs) {
        let replica = self.slots.get_mut(&slot).and_then(|slot| slot.replicas.last_mut());
        let Some(replica) = replica.filter(|replica| replica.fence == outcome.fence) else {
            return;
        };
        let (Some(lane), Some(job)) = (&mut replica.lane, &mut self.job) else { return };
        let (Some(run), Some(version)) =
            (job.run_mut(lane.run), self.versions.get(&replica.version))
        else {
            return;
        };
        let node = replica.grant.node;
        let is_stopping = replica.stopping;
        let place = LanePlace { node, fence: outcome.fence, is_stopping };
        let policy = version.spec.retry_policy();
        let mut codes = version.spec.job.iter().flat_map(|job| &job.requeue_on);
        let is_requeued = codes.any(|code| outcome.end == TaskEnd::Exit(*code));
        for tasks in lane.take(outcome) {
            if outcome.end.has_run() {
                let count = u64::from(tasks.count);
                let total = u64::from(outcome.count);
                let share = outcome.busy_ms.saturating_mul(count) / total;
                run.measured = (run.measured.0 + count, run.measured.1.saturating_add(share));
            }
            if outcome.end.has_run() || outcome.output.is_some() {
                run.history.iter_mut().for_each(|history| history.add_results(tasks, outcome));
            }
            // An attempt that stored no checkpoint leaves the earlier checkpoint in place.
            if let (Some(history), Some(checkpoint)) = (&mut run.history, &outcome.checkpoint) {
                history.checkpoints.insert(tasks.first, Arc::new(checkpoint.clone()));
            }
            run.record_end_times(tasks, outcome, node, &policy, at_ms);
            if is_requeued {
                run.requeue(tasks, &outcome.end, place, &policy, at_ms);
            } else {
                run.record(tasks, &outcome.end, place, &policy, at_ms);
            }
            run.trim_timeline(tasks, &outcome.end);
        }
        if let (Some(timeline), Some(next)) = (&mut run.timeline, lane.tasks.first())
            && !is_stopping
            && outcome.end != TaskEnd::Interrupted
        {
            timeline.begin(next.first, node, at_ms);
        }
        // An interactive task that started again would have no caller attached.
        if outcome.end == TaskEnd::Interrupted
            && version.spec.job.as_ref().is_some_and(|job| job.interactive)
        {
            run.halt.get_or_insert(Halt::Cancelled);
        }
    }

    /// Record in each run the replicas that hold its tasks, after a restore has given those
    /// replicas new fences.
    pub(super) fn trace_lanes(&mut self) {
        let Some(job) = &mut self.job else { return };
        for (&slot, record) in &self.slots {
            for replica in &record.replicas {
                let Some(lane) = &replica.lane else { continue };
                let Some(run) = job.run_mut(lane.run) else { continue };
                let fence = replica.fence;
                let node = replica.grant.node;
                for tasks in lane.tasks.iter().map(|range| range.tasks()) {
                    run.trace(LaneTrace {
                        fence,
                        slot,
                        node,
                        span: (tasks.first, tasks.last()),
                        stop_cause: None,
                    });
                }
            }
        }
    }

    /// Give the unfinished runs a history, if a step says so.
    pub fn begin_histories(&mut self, step: &JobStep) {
        self.job.iter_mut().filter(|_| step.keeps_history).for_each(JobRecord::begin_histories);
    }

    /// Refund the retries that tasks used on the nodes that the step blames for their failures.
    pub fn excuse(&mut self, step: &JobStep) {
        for &(number, node) in &step.excuse {
            if let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(number))
                && let Some(version) = self.versions.get(&run.version)
            {
                run.excuse(node, version.spec.retry_policy().retries, step.at_ms);
            }
        }
    }

    /// End cancelled tasks, finished runs and finished gang attempts. Returns whether there were
    /// any.
    pub fn conclude_runs(&mut self, at_ms: UnixMs) -> bool {
        let lanes = self.lanes().filter(|(_, _, lane)| !lane.tasks.is_empty());
        let busy: BTreeSet<u64> = lanes.map(|(_, _, lane)| lane.run).collect();
        let Some(job) = &mut self.job else { return false };
        let has_cancelled = job.end_cancelled_tasks();
        let is_due = |(number, run): &(u64, &RunRecord)| {
            !busy.contains(number) && (run.gang.is_some() || run.is_over())
        };
        let due: Vec<u64> = job.unfinished().filter(is_due).map(|(number, _)| number).collect();
        for number in &due {
            let Some(run) = job.run_mut(*number) else { continue };
            let Some(version) = self.versions.get(&run.version) else { continue };
            run.conclude(&version.spec.retry_policy(), at_ms);
            let state = run.state();
            job.count_end(state, at_ms);
        }
        has_cancelled || !due.is_empty()
    }

    /// Advance the schedule. With `spares_others`, the new run replaces only runs of the same
    /// owner.
    pub fn fire(&mut self, firing: Firing, spares_others: bool, at_ms: UnixMs) {
        let spared: Vec<u64> = self.runs_of_others().filter(|_| spares_others).collect();
        let version = self.rollout.target();
        let spec = self.versions.get(&version).and_then(|version| version.spec.job.as_ref());
        if let (Some(job), Some(spec)) = (&mut self.job, spec) {
            job.fire(firing, (version, spec), &spared, at_ms);
        }
        self.hold_new_run();
        // End any run that was replaced before it started.
        self.conclude_runs(at_ms);
    }

    /// Apply the part of a step that comes after its replicas were started.
    pub(super) fn apply_assignments(&mut self, step: &JobStep) -> Result<(), ServiceError> {
        // Repeated here, for a run that the schedule has just added.
        self.begin_histories(step);
        for NewLane { slot, run, gang } in &step.lanes {
            let lane = Lane { run: *run, gang: gang.clone(), ..Lane::default() };
            let replica = self.slots.get_mut(slot).and_then(|slot| slot.replicas.last_mut());
            let Some(replica) = replica.filter(|replica| replica.lane.is_none()) else {
                return invalid("step", format!("slot {slot} has no new replica"));
            };
            replica.lane = Some(Box::new(lane));
            if replica.grant.share.is_some()
                && let Some(version) = self.versions.get(&replica.version)
                && let Some(run) = self.job.as_mut().and_then(|job| job.run_mut(*run))
            {
                let granted = Amounts::for_grant(&version.spec.place, &replica.grant);
                run.granted = Some(Box::new(granted));
            }
        }
        for slot in &step.recall {
            let replicas = self.slots.get_mut(slot).into_iter().flat_map(|slot| &mut slot.replicas);
            for lane in replicas.filter_map(|replica| replica.lane.as_mut()) {
                lane.recall_below = lane.next_seq;
            }
        }
        let assigned = step.assign.iter().map(|&(slot, first, count)| (slot, Some(first), count));
        for (slot, first, count) in
            assigned.chain(step.hand.iter().map(|&(slot, count)| (slot, None, count)))
        {
            if self.assign_tasks(slot, first, count, step).is_none() {
                return invalid("step", format!("slot {slot} can't get {count} more tasks"));
            }
        }
        self.record_left(&step.left);
        for number in &step.expire {
            let is_used = self.lanes_of(*number).next().is_some();
            if let Some(job) = self.job.as_mut().filter(|_| !is_used) {
                job.runs.remove(number);
            }
        }
        if step.remove {
            self.intent = Intent::Remove;
        }
        Ok(())
    }

    /// Assign `count` tasks to the replica in `slot`: those from index `first` on, or else the
    /// ready tasks with the lowest indexes.
    fn assign_tasks(
        &mut self,
        slot: u32,
        first: Option<u32>,
        mut count: u32,
        step: &JobStep,
    ) -> Option<()> {
        let at_ms = step.at_ms;
        let replica = self.slots.get_mut(&slot)?.replicas.last_mut()?;
        let lane = replica.lane.as_mut()?;
        let run = self.job.as_mut()?.run_mut(lane.run).filter(|run| run.ended_ms.is_none())?;
        if lane.task_count().saturating_add(count) > LANE_TASKS_MAX {
            return None;
        }
        run.started_ms.get_or_insert(at_ms);
        while count > 0 {
            let tasks = match first {
                Some(first) => run.pending.take_exactly(first, count)?,
                None => run.pending.take(count, at_ms)?,
            };
            count -= tasks.count;
            let fence = replica.fence;
            let node = replica.grant.node;
            if step.keeps_times && lane.tasks.is_empty() {
                run.timeline.get_or_insert_default().begin(tasks.first, node, at_ms);
            }
            if run.timeline.as_ref().is_some_and(|timeline| timeline.restarts > 0) {
                for index in tasks.first..=tasks.last() {
                    lane.push(Tasks { first: index, count: 1, ..tasks }, run.restarts_of(index));
                }
            } else {
                lane.push(tasks, 0);
            }
            run.trace(LaneTrace {
                fence,
                slot,
                node,
                span: (tasks.first, tasks.last()),
                stop_cause: None,
            });
            if lane.gang.is_some() {
                run.gang.get_or_insert(GangAttempt {
                    attempt: tasks.attempt,
                    ..GangAttempt::default()
                });
            }
        }
        Some(())
    }

    /// Check that each replica belongs to a run, and that each task is in exactly one state.
    pub(super) fn check_runs(&self) -> Result<(), String> {
        if self.job.is_some() != self.job_spec().is_some() {
            return Err(
                "inconsistent record: a job has no run history, or a service has one".to_owned()
            );
        }
        let Some(job) = &self.job else { return Ok(()) };
        let has_run = |replica: &ReplicaRecord| {
            let run = replica.lane.as_ref().and_then(|lane| job.runs.get(&lane.run));
            run.is_some_and(|run| run.version == replica.version)
        };
        if !self.replicas().all(|(_, replica)| has_run(replica)) {
            return Err("inconsistent job record: a replica does not belong to any run".to_owned());
        }
        for (number, run) in &job.runs {
            if !self.versions.contains_key(&run.version) {
                return Err(format!("run {number} refers to unknown job version {}", run.version));
            }
            let assigned = self.lanes_of(*number).flat_map(|(_, _, lane)| &lane.tasks);
            run.check_invariants(assigned.map(|range| range.tasks()))?;
        }
        Ok(())
    }
}

fn find_run<'a>(
    job: &'a JobRecord,
    name: &str,
    number: u64,
) -> Result<&'a RunRecord, ServiceError> {
    match job.runs.get(&number) {
        Some(run) => Ok(run),
        None => invalid("run", job.describe_missing(name, number)),
    }
}
