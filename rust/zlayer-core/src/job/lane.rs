//! Lanes. A lane is a replica of a job that runs its assigned tasks one after another.

use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use super::outcome::TaskOutcome;
use super::pending::Tasks;

/// Maximum number of tasks in a lane: the running task plus the prefetched ones. This is about a
/// quarter of a second of work for the shortest programs.
pub const LANE_TASKS_MAX: u32 = 257;

/// The queue of tasks that one replica of a job runs, one after another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Lane {
    /// Number of the run.
    pub run: u64,
    /// Tasks without a recorded outcome, in the order in which they run.
    pub tasks: Vec<TaskRange>,
    /// Sequence number of the next task that is assigned to the lane.
    pub next_seq: u64,
    /// Tasks with a sequence number below this are recalled: the worker returns them to the run
    /// unless they have started.
    pub recall_below: u64,
    /// The lane's position in its gang, if the job is a gang.
    pub gang: Option<GangMember>,
    /// Whether the lane's task is killed immediately, even if it is already stopping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kill: bool,
}

/// Consecutive tasks in a lane: task `first + i` has the sequence number `seq + i`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TaskRange {
    /// Sequence number of the first task. A lane never reuses a number, so reporting an outcome is
    /// idempotent.
    pub seq: u64,
    /// Index of the first task.
    pub first: u32,
    /// Number of tasks.
    pub count: u32,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Number of times that each task was restarted without using a retry; absent if never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
}

/// The position of a task in a gang.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct GangMember {
    /// Position among all members; the task's index.
    pub rank: u32,
    /// Position of the member's node among the gang's nodes.
    pub node_rank: u32,
    /// Number of nodes that the gang runs on.
    pub node_count: u32,
    /// Position among the members on the same node.
    pub local_rank: u32,
    /// Number of members on the same node.
    pub local_count: u32,
    /// IP address of the node of rank 0.
    pub master_addr: String,
    /// Port that rank 0 was granted.
    pub master_port: u16,
}

impl TaskRange {
    /// Return the tasks without their sequence numbers.
    pub fn tasks(self) -> Tasks {
        Tasks { first: self.first, count: self.count, attempt: self.attempt }
    }

    fn end(self) -> u64 {
        self.seq.saturating_add(self.count.into())
    }

    /// Return the tasks with the sequence numbers `from..to`, which must be within the range.
    fn part(self, from: u64, to: u64) -> Option<Self> {
        (from < to).then(|| Self {
            seq: from,
            first: self.first + (from - self.seq) as u32,
            count: (to - from) as u32,
            ..self
        })
    }

    /// Return the tasks of this range that `outcome` reports on. Both the sequence numbers and the
    /// task indexes must match: after a network partition in mode `static`, a worker may have had
    /// other tasks under the same sequence numbers.
    fn tasks_reported_by(self, outcome: &TaskOutcome) -> Option<Self> {
        let end = outcome.seq.saturating_add(outcome.count.into());
        let part = self.part(self.seq.max(outcome.seq), self.end().min(end))?;
        (u64::from(outcome.first) + (part.seq - outcome.seq) == u64::from(part.first))
            .then_some(part)
    }
}

impl Lane {
    /// Return the number of tasks in the lane.
    pub fn task_count(&self) -> u32 {
        self.tasks.iter().map(|range| range.count).sum()
    }

    /// Whether the lane has tasks that its worker has not yet been asked to return to the run.
    pub fn can_recall(&self) -> bool {
        self.tasks.last().is_some_and(|last| last.end() > self.recall_below)
    }

    /// Whether an outcome is about tasks that the lane still has.
    pub fn awaits(&self, outcome: &TaskOutcome) -> bool {
        self.tasks.iter().any(|range| range.tasks_reported_by(outcome).is_some())
    }

    /// Whether the lane has any of these tasks.
    pub fn has_any(&self, indexes: &IndexSet) -> bool {
        self.tasks.iter().any(|range| indexes.overlaps(range.first, range.tasks().last()))
    }

    /// Whether the lane is running one of these tasks.
    pub fn runs_any(&self, indexes: &IndexSet) -> bool {
        self.tasks.first().is_some_and(|range| indexes.contains(range.first))
    }

    /// Append tasks that have each been restarted `restarts` times.
    pub fn push(&mut self, Tasks { first, count, attempt }: Tasks, restarts: u32) {
        let seq = self.next_seq;
        let restarts = (restarts > 0).then_some(restarts);
        self.next_seq += u64::from(count);
        match self.tasks.last_mut() {
            Some(last)
                if (last.end(), last.first + last.count, last.attempt) == (seq, first, attempt)
                    && last.restarts == restarts =>
            {
                last.count += count;
            }
            _ => self.tasks.push(TaskRange { seq, first, count, attempt, restarts }),
        }
    }

    /// Remove the tasks that an outcome is about, and return them.
    pub fn take(&mut self, outcome: &TaskOutcome) -> Vec<Tasks> {
        let mut taken = Vec::new();
        for range in std::mem::take(&mut self.tasks) {
            let Some(part) = range.tasks_reported_by(outcome) else {
                self.tasks.push(range);
                continue;
            };
            self.tasks.extend(range.part(range.seq, part.seq));
            self.tasks.extend(range.part(part.end(), range.end()));
            taken.push(part.tasks());
        }
        taken
    }
}
