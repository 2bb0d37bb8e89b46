//! The job-specific part of a spec.
//!
//! A key's default, limits and feature level are defined only here: Python reads the first two,
//! and the worker passes the key on to the guard unless `guard_spec` says otherwise.
//! CONTRIBUTING.md has the steps for adding a key.

use std::collections::BTreeMap;
use std::ops::{Not, RangeInclusive};

use serde::{Deserialize, Serialize};

use super::index_set::IndexSet;
use super::only::Only;
use super::outcome::Output;
use crate::level_range::FeatureLevel;
use crate::schedule::{Overlap, Schedule};
use crate::workload::needs::JOB_NEEDS_MAX;

/// Maximum number of tasks of a run.
pub const COUNT_MAX: u32 = 10_000_000;

/// Maximum number of tasks of a run that execute at the same time. Each needs a replica, and every
/// log entry about a job copies the job's record with all its replicas.
pub const PARALLEL_MAX: u32 = 2_000;

/// Maximum number of tasks of a run with outputs or checkpoints: its record has a hash for each.
pub const OUTPUT_TASKS_MAX: u32 = 10_000;

/// Maximum number of output or checkpoint patterns, and maximum size of a pattern in bytes.
const OUTPUTS_MAX: (usize, usize) = (64, 1_024);

/// Feature level that introduced checkpoints, and runs of only some tasks.
pub const RESUME_LEVEL: FeatureLevel = 6;

/// Feature level that introduced operations on individual tasks, task times and restart counts,
/// `requeue_on` and `needs_tasks`.
pub const TASKS_LEVEL: FeatureLevel = 7;

/// Feature level that introduced partitions and features, whole nodes, `requeue`, `serial_group`
/// and [`NeededEnd::OwnFailure`].
pub const QUEUE_RULES_LEVEL: FeatureLevel = 8;

/// Maximum number of characters in `serial_group`, the same as in the name of a batch script.
const SERIAL_GROUP_MAX: usize = 200;

/// Maximum number of exit codes in `requeue_on`.
const REQUEUE_CODES_MAX: usize = 16;

/// Name of the port that each member of a gang is granted; that of rank 0 is `MASTER_PORT`.
pub const MASTER_PORT: &str = "master";

/// How many tasks a job has, and when they run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools)] // They mirror the keys of the job file.
pub struct JobSpec {
    /// Tasks of each run.
    pub count: u32,
    /// Maximum number of concurrent tasks. 0: as many as fit, or one for each core of the fleet if
    /// a task asks for no resources.
    pub parallel: u32,
    /// Number of retries for a failed task. Losing a node does not use a retry.
    pub retries: u32,
    /// Time after which an attempt is stopped and has failed, milliseconds; none for no limit.
    pub timeout_ms: Option<u64>,
    /// Runs with a higher priority get resources first.
    pub priority: i32,
    /// The job's tasks may be stopped, and restarted later, to free resources for a higher
    /// priority.
    #[serde(skip_serializing_if = "Not::not")]
    pub preemptible: bool,
    /// All tasks start together or not at all, and start again together if one fails.
    pub gang: bool,
    /// The job's schedule; none if it runs once, when it is applied.
    pub schedule: Option<Schedule>,
    /// Number of finished runs to keep. The same number of failed runs is kept, however many other
    /// runs follow them.
    pub keep_runs: u32,
    /// Time for which a finished run is kept, milliseconds. The newest run is kept regardless of
    /// its age.
    pub keep_for_ms: u64,
    /// The job is removed `keep_for_ms` after its last run has ended.
    pub temporary: bool,
    /// Minimum retention of a run that has files on nodes or outputs that were never fetched,
    /// milliseconds. The leader unsets this key below [`super::RESULTS_LEVEL`]. Not sent to
    /// workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_results_for_ms: Option<u64>,
    /// A task waits for the caller that follows its output, as in a pipe. The leader unsets this
    /// key while any node is too old to support it.
    #[serde(skip_serializing_if = "Not::not")]
    pub wait_for_reader: bool,
    /// Jobs in `needs` whose run does not have to succeed, each with the outcome that is required
    /// instead.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub needs_end: BTreeMap<String, NeededEnd>,
    /// A stored file with one line for each task, which gets it as `TASK_INPUT`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub each: Option<Output>,
    /// The job's single task starts when a caller attaches, and uses that caller's input and
    /// output.
    #[serde(skip_serializing_if = "Not::not")]
    pub interactive: bool,
    /// Files to keep from each task: paths or patterns, relative to the task's working directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Files that are stored when an attempt does not succeed, and that the task's next attempt
    /// starts with; written like `outputs`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checkpoint: Vec<String>,
    /// Run only these tasks, and take the results of the others from the newest run. This is set
    /// per request, and is not stored in the version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only: Option<Only>,
    /// Exit codes with which a task requests a restart that does not use a retry. Not sent to
    /// workers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requeue_on: Vec<i32>,
    /// Jobs in `needs` for which only some tasks are awaited, as ranges of first and last index.
    /// Not sent to workers.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub needs_tasks: BTreeMap<String, Vec<[u32; 2]>>,
    /// Whether an interrupted task starts again without using a retry. If false, the interruption
    /// is a failed attempt. Not sent to workers.
    #[serde(skip_serializing_if = "Clone::clone")]
    pub requeue: bool,
    /// One owner's runs with the same group execute one at a time, oldest first, across all jobs of
    /// the project. Not sent to workers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serial_group: Option<String>,
}

/// How a needed run has to end, if not with success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum NeededEnd {
    /// The run may end in any state.
    Any,
    /// The run has to fail or be cancelled.
    Failure,
    /// The run has to fail or be cancelled, but not because its own needs can never be met.
    OwnFailure,
}

impl Default for JobSpec {
    fn default() -> Self {
        Self {
            count: 1,
            parallel: 0,
            retries: 0,
            timeout_ms: None,
            priority: 0,
            preemptible: false,
            gang: false,
            schedule: None,
            keep_runs: 10,
            keep_for_ms: 7 * 86_400_000,
            temporary: false,
            keep_results_for_ms: None,
            wait_for_reader: false,
            needs_end: BTreeMap::new(),
            each: None,
            interactive: false,
            outputs: Vec::new(),
            checkpoint: Vec::new(),
            only: None,
            requeue_on: Vec::new(),
            needs_tasks: BTreeMap::new(),
            requeue: true,
            serial_group: None,
        }
    }
}

impl JobSpec {
    /// Return each key that is a whole number, with its value and its limits.
    pub fn numbers(&self) -> Vec<(&'static str, i64, RangeInclusive<i64>)> {
        let count_max = match self {
            Self { interactive: true, .. } => 1,
            Self { gang: true, .. } => PARALLEL_MAX,
            _ if self.archives_per_task() > 0 => OUTPUT_TASKS_MAX,
            _ => COUNT_MAX,
        };
        vec![
            ("count", self.count.into(), 1..=count_max.into()),
            ("parallel", self.parallel.into(), 0..=PARALLEL_MAX.into()),
            ("retries", self.retries.into(), 0..=1_000),
            ("priority", self.priority.into(), i32::MIN.into()..=i32::MAX.into()),
            // All kept runs must fit into one response.
            ("keep_runs", self.keep_runs.into(), 1..=100),
        ]
    }

    /// Return the lowest feature level that has all the keys that are set; `spec_levels` has the
    /// rules.
    pub(crate) fn min_level(&self) -> FeatureLevel {
        let Self {
            count: _,
            parallel: _,
            retries: _,
            timeout_ms: _,
            priority: _,
            preemptible,
            gang: _,
            schedule,
            keep_runs: _,
            keep_for_ms: _,
            temporary: _,
            keep_results_for_ms: _, // Not for workers: see `Spec::min_level`.
            wait_for_reader,
            needs_end,
            each,
            interactive,
            outputs,
            checkpoint,
            only,
            requeue_on: _, // Not for workers either, nor are the next keys.
            needs_tasks: _,
            requeue: _,
            serial_group: _,
        } = self;
        if !needs_end.is_empty() {
            return 6;
        }
        if !checkpoint.is_empty() || only.is_some() {
            return RESUME_LEVEL;
        }
        if *preemptible || *wait_for_reader || each.is_some() || *interactive || !outputs.is_empty()
        {
            return 5;
        }
        schedule.as_ref().map_or(4, |Schedule { cron: _, zone: _, overlap, catch_up_ms: _ }| {
            match overlap {
                Overlap::Skip | Overlap::Allow | Overlap::Replace | Overlap::Queue => 4,
            }
        })
    }

    /// Check the limits.
    ///
    /// # Errors
    /// The first invalid field, and what it must be.
    pub fn check(&self) -> Result<(), (String, String)> {
        for (field, value, range) in self.numbers() {
            if !range.contains(&value) {
                let reason = format!("{} to {}, got {value}", range.start(), range.end());
                return Err((field.to_owned(), reason));
            }
        }
        let invalid = |field: &str, reason: &str| Err((field.to_owned(), reason.to_owned()));
        if self.gang && self.parallel != 0 && self.parallel != self.count {
            return invalid("parallel", "all tasks of a gang run at once: leave it out");
        }
        if self.timeout_ms == Some(0) {
            return invalid("timeout_ms", "at least 1; leave it out for no limit");
        }
        if self.keep_results_for_ms.is_some() && !self.temporary {
            return invalid("keep_results_for_ms", "only for a temporary job: use keep_for");
        }
        check_paths(&self.outputs).or_else(|reason| invalid("outputs", &reason))?;
        check_paths(&self.checkpoint).or_else(|reason| invalid("checkpoint", &reason))?;
        if self.interactive && !self.checkpoint.is_empty() {
            return invalid(
                "checkpoint",
                "an interactive task is never started again: use outputs",
            );
        }
        if let Some(only) = &self.only {
            if self.gang {
                return invalid(
                    "only",
                    "the tasks of a gang can only run together: run all of them",
                );
            }
            only.check(self.count).or_else(|reason| invalid("only", &reason))?;
        }
        let codes = &self.requeue_on;
        if codes.len() > REQUEUE_CODES_MAX || !codes.iter().all(|code| (1..=255).contains(code)) {
            let reason = format!("at most {REQUEUE_CODES_MAX} exit codes from 1 to 255");
            return invalid("requeue_on", &reason);
        }
        if self.interactive && !codes.is_empty() {
            return invalid("requeue_on", "an interactive task is never started again");
        }
        if !self.requeue && !codes.is_empty() {
            return invalid(
                "requeue_on",
                "can't be used with requeue: false; remove one of the two",
            );
        }
        if let Some(group) = &self.serial_group
            && (!(1..=SERIAL_GROUP_MAX).contains(&group.chars().count())
                || group.contains(char::is_control))
        {
            return invalid(
                "serial_group",
                &format!("one line of 1 to {SERIAL_GROUP_MAX} characters"),
            );
        }
        if self.needs_tasks.values().map(Vec::len).sum::<usize>() > JOB_NEEDS_MAX {
            return invalid("needs_tasks", &format!("at most {JOB_NEEDS_MAX} ranges in all"));
        }
        for ranges in self.needs_tasks.values() {
            if let Err(reason) = IndexSet::checked(ranges, COUNT_MAX) {
                return invalid("needs_tasks", &reason);
            }
        }
        match &self.schedule {
            Some(_) if self.interactive => invalid("interactive", "not for a job with a schedule"),
            Some(_) if self.temporary => invalid("temporary", "not for a job with a schedule"),
            Some(schedule) => {
                schedule.check().map_err(|error| (format!("schedule.{}", error.field), error.why))
            }
            None => Ok(()),
        }
    }

    /// Return how many archives the servers may keep for one task: its outputs, and its checkpoint.
    pub fn archives_per_task(&self) -> u32 {
        u32::from(!self.outputs.is_empty()) + u32::from(!self.checkpoint.is_empty())
    }

    /// Return the minimum number of replicas (lanes) that a run needs to start: one for each task
    /// of a gang, and otherwise one.
    pub fn lanes_needed(&self) -> u32 {
        if self.gang { self.count } else { 1 }
    }

    /// Whether several runs may have tasks at the same time.
    pub fn allows_overlap(&self) -> bool {
        self.schedule.as_ref().is_some_and(|schedule| schedule.overlap == Overlap::Allow)
    }
}

fn check_paths(paths: &[String]) -> Result<(), String> {
    let (paths_max, bytes_max) = OUTPUTS_MAX;
    if paths.len() > paths_max {
        return Err(format!("at most {paths_max} paths or patterns"));
    }
    let is_invalid = |path: &&String| {
        let is_outside = path.starts_with('/') || path.split('/').any(|part| part == "..");
        is_outside || path.is_empty() || path.len() > bytes_max || path.contains('\0')
    };
    paths.iter().find(is_invalid).map_or(Ok(()), |path| {
        let rule = "a path below the folder in which the task starts, without `..`";
        Err(format!("{rule}, of 1 to {bytes_max} bytes; got {path:.80?}"))
    })
}
