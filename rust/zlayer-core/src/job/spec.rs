//! What is declared of a job beyond what a service has.

use serde::{Deserialize, Serialize};

use crate::schedule::{Overlap, Schedule};

/// Most tasks of a run.
pub const COUNT_MAX: u32 = 10_000_000;

/// Most tasks of a run at a time. Chosen: every entry about a job copies the record with all its lanes.
pub const PARALLEL_MAX: u32 = 2_000;

/// Most retries of a task. Chosen.
const RETRIES_MAX: u32 = 1_000;

/// Most finished runs that are kept. Chosen: all of them fit into one answer.
const KEEP_RUNS_MAX: u32 = 100;

/// Name of the port that each member of a gang is granted; that of rank 0 is `MASTER_PORT`.
pub const MASTER_PORT: &str = "master";

/// How many tasks a job has, and when they run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct JobSpec {
    /// Tasks of each run.
    pub count: u32,
    /// Most tasks at a time. 0: as many as fit, or one for each core of the fleet if a task asks for no resources.
    pub parallel: u32,
    /// How often a task that failed is tried again. A lost node does not count.
    pub retries: u32,
    /// Time after which an attempt is stopped and has failed, milliseconds; none for no limit.
    pub timeout_ms: Option<u64>,
    /// Runs with a higher priority get room first.
    pub priority: i32,
    /// All tasks start together or not at all, and start again together if one fails.
    pub gang: bool,
    /// When it runs by itself; none if it runs once when it is applied.
    pub schedule: Option<Schedule>,
    /// Finished runs that are kept. As many failed runs are kept, however many others have followed them.
    pub keep_runs: u32,
    /// Time for which a finished run is kept, milliseconds. The newest one is kept whatever its age.
    pub keep_for_ms: u64,
    /// The job is removed `keep_for_ms` after its last run has ended.
    pub temporary: bool,
}

impl Default for JobSpec {
    fn default() -> Self {
        Self {
            count: 1,
            parallel: 0,
            retries: 0,
            timeout_ms: None,
            priority: 0,
            gang: false,
            schedule: None,
            keep_runs: 10,
            keep_for_ms: 7 * 86_400_000,
            temporary: false,
        }
    }
}

impl JobSpec {
    /// Check the limits.
    ///
    /// # Errors
    /// The first field that can't be as it is, and what it has to be.
    pub fn check(&self) -> Result<(), (String, String)> {
        let most = if self.gang { PARALLEL_MAX } else { COUNT_MAX };
        for (field, value, range) in [
            ("count", self.count, 1..=most),
            ("parallel", self.parallel, 0..=PARALLEL_MAX),
            ("retries", self.retries, 0..=RETRIES_MAX),
            ("keep_runs", self.keep_runs, 1..=KEEP_RUNS_MAX),
        ] {
            if !range.contains(&value) {
                let why = format!("{} to {}, got {value}", range.start(), range.end());
                return Err((field.to_owned(), why));
            }
        }
        let invalid = |field: &str, why: &str| Err((field.to_owned(), why.to_owned()));
        if self.gang && self.parallel != 0 && self.parallel != self.count {
            return invalid("parallel", "all tasks of a gang run at once: leave it out");
        }
        if self.timeout_ms == Some(0) {
            return invalid("timeout_ms", "at least 1; leave it out for no limit");
        }
        match &self.schedule {
            Some(_) if self.temporary => invalid("temporary", "not for a job with a schedule"),
            Some(schedule) => {
                schedule.check().map_err(|error| (format!("schedule.{}", error.field), error.why))
            }
            None => Ok(()),
        }
    }

    /// Whether several runs may have tasks at the same time.
    pub fn allows_overlap(&self) -> bool {
        self.schedule.as_ref().is_some_and(|schedule| schedule.overlap == Overlap::Allow)
    }
}
