//! A run that repeats only some tasks of an earlier run, and reuses the results of the other tasks.

use serde::{Deserialize, Serialize};

use super::failures::{self, FailedAttempt};
use super::history::History;
use super::index_set::IndexSet;
use super::outcome::TaskEnd;
use super::past_attempts::AttemptHistory;
use super::pending::{Pending, Tasks};
use super::run::RunRecord;
use crate::time::UnixMs;

/// The tasks that a declaration runs. JSON form: `"failed"`, or
/// `{"tasks": [[166, 166], [180, 186]]}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Only {
    /// The tasks that did not succeed in the newest run.
    Failed,
    /// These ranges, each with its first and last index.
    Tasks(Vec<[u32; 2]>),
}

impl Only {
    /// Check the indexes against the number of tasks.
    pub(super) fn check(&self, count: u32) -> Result<(), String> {
        let Self::Tasks(ranges) = self else { return Ok(()) };
        IndexSet::checked(ranges, count).map(drop)
    }

    /// Return the selected tasks, given the earlier run, which has ended.
    pub fn tasks_after(&self, earlier: &RunRecord) -> IndexSet {
        match self {
            Self::Tasks(ranges) => ranges.iter().map(|&[first, last]| (first, last)).collect(),
            Self::Failed => {
                let failed = earlier.failures.iter().flat_map(|group| group.tasks.ranges());
                let unfinished = earlier.pending.all().map(|tasks| (tasks.first, tasks.last()));
                failed.copied().chain(unfinished).collect()
            }
        }
    }
}

impl RunRecord {
    /// Limit a new run to the `chosen` tasks. The other tasks keep their outcomes and outputs from
    /// `earlier`, which must have ended and have the same number of tasks. Tasks that never
    /// finished in `earlier` count as failed.
    ///
    /// Checkpoints are not carried over, because different code wrote them.
    pub fn carry_over(&mut self, earlier: &Self, chosen: &IndexSet) {
        let range =
            |&(first, last): &(u32, u32)| Tasks { first, count: last - first + 1, attempt: 1 };
        self.pending = Pending::new(0);
        for tasks in chosen.ranges().iter().map(range) {
            self.pending.put_back(tasks, UnixMs(0));
        }
        self.failures.clone_from(&earlier.failures);
        for tasks in earlier.pending.all() {
            let end = TaskEnd::Returned;
            let task = tasks.first;
            failures::add(
                &mut self.failures,
                tasks,
                &FailedAttempt { end, task, attempt: 0, node: 0 },
            );
        }
        for group in &mut self.failures {
            for &(first, last) in chosen.ranges() {
                group.tasks.remove(first, last);
            }
        }
        let no_attempts = AttemptHistory::default();
        let history = earlier.history.as_ref();
        failures::tidy(&mut self.failures, history.map_or(&no_attempts, |history| &history.pasts));
        self.succeeded = self.count - chosen.count() - self.failed();
        let mut outputs = history.map_or_default(|history| history.outputs.clone());
        outputs.retain(|index, _| !chosen.contains(*index));
        self.history = Some(History { outputs, ..History::default() });
    }

    /// Take over an earlier run's records of its lanes (the replicas that ran its tasks), so that
    /// their logs and files are retained as long as this run.
    pub fn adopt_lanes(&mut self, earlier: &Self) {
        self.traces.clone_from(&earlier.traces);
        self.results.clone_from(&earlier.results);
        self.results.iter_mut().for_each(|results| results.fetched_ms = None);
    }
}
