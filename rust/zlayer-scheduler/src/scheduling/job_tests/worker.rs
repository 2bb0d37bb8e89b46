//! A model worker that runs the tasks of job replicas according to the protocol.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::assignment::Assignment;
use zlayer_core::job::{GangMember, Lane, Output, TaskEnd, TaskOutcome, TaskRange};
use zlayer_core::record::NodeId;
use zlayer_core::service::DiskVolume;
use zlayer_core::state::State;

use crate::scheduling::{NodeReport, ReplicaCause, ReplicaState, ReplicaStatus, WrittenFiles};

/// One start of a task.
#[derive(Debug, Clone)]
pub(super) struct Start {
    pub(super) job: String,
    pub(super) run: u64,
    pub(super) task: u32,
    pub(super) attempt: u32,
    pub(super) restarts: u32,
    pub(super) node: NodeId,
    pub(super) fence: u64,
    pub(super) at: u64,
    pub(super) gang: Option<GangMember>,
    /// The checkpoint that it starts with.
    pub(super) checkpoint: Option<Output>,
}

/// How long a task runs, and how it ends.
pub(super) type Program = Box<dyn Fn(&Start) -> (u64, TaskEnd)>;

#[derive(Default)]
struct RunningLane {
    /// Sequence number of the next task.
    cursor: u64,
    /// The task that runs, and when it ends.
    running: Option<(TaskOutcome, u64)>,
    outcomes: Vec<TaskOutcome>,
    stopping_since: Option<u64>,
    has_ended: bool,
}

#[derive(Default)]
pub(super) struct Worker {
    lanes: BTreeMap<u64, RunningLane>,
    /// If set, no job replica starts, and each is reported with this status.
    pub(super) refusal: Option<ReplicaStatus>,
    /// Whether the worker reports a stopped task as succeeded.
    pub(super) takes_stop_for_success: bool,
    /// Whether the worker reports the outputs and the checkpoint of each attempt. Their hash is the
    /// replica's fence, and their size is the task's index.
    pub(super) stores: bool,
    /// Time that a job replica takes to stop.
    pub(super) stop_ms: u64,
    /// The volumes that the worker reports.
    pub(super) volumes: Vec<DiskVolume>,
    /// The written files that the worker reports.
    pub(super) written: Vec<WrittenFiles>,
}

impl Worker {
    /// Carry out the assignments up to this time, and report.
    pub(super) fn tick(
        &mut self,
        (state, node, now): (&State, NodeId, u64),
        program: &Program,
        starts: &mut Vec<Start>,
    ) -> NodeReport {
        let mut report = NodeReport { volumes: self.volumes.clone(), ..NodeReport::default() };
        report.written.clone_from(&self.written);
        let Some(assigned) = state.assignments(node) else { return report };
        report.revision = assigned.revision();
        let fences: BTreeSet<u64> = assigned.items().map(|item| item.fence).collect();
        self.lanes.retain(|fence, _| fences.contains(fence));
        for item in assigned.items() {
            let fence = item.fence;
            if let Some(refusal) = &self.refusal {
                report.replicas.push(ReplicaStatus { fence, ..refusal.clone() });
                continue;
            }
            let spec = state.service_by_id(item.service).unwrap().spec(item.version).unwrap();
            let inputs = state.service_by_id(item.service).unwrap().inputs_of(fence, item.version);
            let has_bad_secret = inputs.secrets.values().any(|id| id.ends_with("bad"));
            if has_bad_secret || spec.env.get("TAG").is_some_and(|tag| tag == "broken") {
                let cause = Some(ReplicaCause::Version);
                let ended = ReplicaState::Ended;
                report.replicas.push(ReplicaStatus {
                    fence,
                    cause,
                    ..status(ended, "exit code 1")
                });
                continue;
            }
            let running_lane = self.lanes.entry(fence).or_default();
            if let Some(lane) = &item.lane {
                let service = state.service_by_id(item.service).unwrap();
                running_lane.advance(
                    item,
                    lane,
                    now,
                    &mut |seq, task, TaskRange { attempt, restarts, .. }| {
                        let job = service.name.clone();
                        let run = lane.run;
                        let gang = lane.gang.clone();
                        let saved =
                            service.checkpoints_of(lane).find(|(saved_seq, _)| *saved_seq == seq);
                        let checkpoint = saved.map(|(_, checkpoint)| checkpoint.clone());
                        starts.push(Start {
                            job,
                            run,
                            task,
                            attempt,
                            restarts: restarts.unwrap_or(0),
                            node,
                            fence,
                            at: now,
                            gang,
                            checkpoint,
                        });
                        program(starts.last().unwrap())
                    },
                );
            }
            if let Some((task, _)) = running_lane.running.take_if(|_| item.stopping) {
                let is_fooled = self.takes_stop_for_success;
                let end = if is_fooled { TaskEnd::Succeeded } else { TaskEnd::Interrupted };
                running_lane.outcomes.push(TaskOutcome { end, ..task });
            }
            running_lane.has_ended |= item.stopping
                && now >= *running_lane.stopping_since.get_or_insert(now) + self.stop_ms;
            for outcome in running_lane
                .outcomes
                .iter_mut()
                .filter(|outcome| self.stores && outcome.end != TaskEnd::Returned)
            {
                let archive =
                    Some(Output { sha256: format!("{fence:064x}"), size: outcome.first.into() });
                outcome.checkpoint = archive.clone().filter(|_| outcome.end != TaskEnd::Succeeded);
                outcome.output = archive;
            }
            report.outcomes.extend(running_lane.outcomes.iter().cloned());
            let state =
                if running_lane.has_ended { ReplicaState::Ended } else { ReplicaState::Healthy };
            report.replicas.push(ReplicaStatus { fence, ..status(state, "") });
        }
        report
    }
}

pub(super) fn status(state: ReplicaState, detail: &str) -> ReplicaStatus {
    let detail = detail.to_owned();
    ReplicaStatus { fence: 0, state, restarts: 0, detail, cause: None, successor: None }
}

impl RunningLane {
    fn advance(
        &mut self,
        item: &Assignment,
        lane: &Lane,
        now: u64,
        start: &mut dyn FnMut(u64, u32, TaskRange) -> (u64, TaskEnd),
    ) {
        self.outcomes.retain(|outcome| lane.awaits(outcome));
        self.outcomes.extend(self.running.take_if(|(_, end)| *end <= now).map(|(done, _)| done));
        if item.stopping {
            return;
        }
        for range in &lane.tasks {
            for (seq, first) in (range.seq..).zip(range.first..range.first + range.count) {
                let fence = item.fence;
                let end = TaskEnd::Returned;
                let returned = TaskOutcome::new(fence, seq, first, 1, end);
                if seq < self.cursor {
                    continue;
                }
                if seq < lane.recall_below {
                    self.outcomes.push(returned);
                } else if self.running.is_some() {
                    return;
                } else {
                    let (busy_ms, end) = start(seq, first, *range);
                    let outcome = TaskOutcome { end, busy_ms, ..returned.clone() };
                    match busy_ms {
                        0 => self.outcomes.push(outcome),
                        _ => self.running = Some((outcome, now + busy_ms)),
                    }
                }
                self.cursor = seq + 1;
            }
        }
    }
}
