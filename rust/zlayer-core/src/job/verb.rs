//! Operations that a user can request on a job.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;

/// Feature level of [`JobVerb::Kill`].
pub const KILL_LEVEL: FeatureLevel = 7;

/// An operation that a user requests on a job. JSON form: `{"cancel": {"run": 3}}`, or
/// `"trigger"`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum JobVerb {
    /// Add a run of the newest version.
    Trigger,
    /// Stop the tasks of a run, and start no more.
    Cancel {
        /// Number of the run; none for all that have not ended.
        #[serde(default)]
        run: Option<u64>,
    },
    /// Reopen a run for the tasks that did not succeed.
    Retry {
        /// Number of the run; none for the newest.
        #[serde(default)]
        run: Option<u64>,
    },
    /// Cancel all runs, then forget the job.
    Remove,
    /// Record that all outputs of a finished run were downloaded.
    Fetched {
        /// Number of the run; none for the newest.
        #[serde(default)]
        run: Option<u64>,
    },
    /// Cancel a run, and kill its tasks without waiting for their stop timeout.
    Kill {
        /// Number of the run; none for all.
        #[serde(default)]
        run: Option<u64>,
    },
    /// Cancel some tasks of a run; the others continue.
    CancelTasks {
        /// Number of the run; none for the newest.
        #[serde(default)]
        run: Option<u64>,
        /// Ranges, each with its first and last index.
        tasks: Vec<[u32; 2]>,
        /// Kill them without waiting for their stop timeout.
        #[serde(default)]
        now: bool,
    },
    /// Stop running tasks, and start them again without using a retry.
    Requeue {
        /// Number of the run; none for the newest.
        #[serde(default)]
        run: Option<u64>,
        /// Ranges, each with its first and last index; none for all tasks.
        #[serde(default)]
        tasks: Option<Vec<[u32; 2]>>,
    },
}

/// Maximum number of task ranges listed in an event, whose detail is limited to 256 bytes.
const NAMED_MAX: usize = 8;

fn write_tasks(
    f: &mut fmt::Formatter<'_>,
    verb: &str,
    run: Option<u64>,
    ranges: &[[u32; 2]],
) -> fmt::Result {
    write!(f, "{verb} tasks")?;
    for (position, [first, last]) in ranges.iter().take(NAMED_MAX).enumerate() {
        write!(f, "{}{first}", if position == 0 { ' ' } else { ',' })?;
        if first != last {
            write!(f, "-{last}")?;
        }
    }
    if ranges.len() > NAMED_MAX {
        f.write_str(" and more")?;
    }
    run.map_or(Ok(()), |run| write!(f, " of run {run}"))
}

impl fmt::Display for JobVerb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trigger => f.write_str("trigger"),
            Self::Cancel { run: Some(run) } => write!(f, "cancel run {run}"),
            Self::Cancel { run: None } => f.write_str("cancel"),
            Self::Retry { run: Some(run) } => write!(f, "retry run {run}"),
            Self::Retry { run: None } => f.write_str("retry"),
            Self::Kill { run: Some(run) } => write!(f, "cancel run {run} now"),
            Self::Kill { run: None } => f.write_str("cancel now"),
            Self::CancelTasks { run, tasks, now } => {
                write_tasks(f, if *now { "kill" } else { "cancel" }, *run, tasks)
            }
            Self::Requeue { run, tasks } => {
                write_tasks(f, "requeue", *run, tasks.as_deref().unwrap_or_default())
            }
            Self::Remove => f.write_str("remove"),
            Self::Fetched { run: Some(run) } => write!(f, "fetched the outputs of run {run}"),
            Self::Fetched { run: None } => f.write_str("fetched the outputs"),
        }
    }
}
