//! Work that finishes: jobs, their runs and tasks.
//!
//! A job is a service whose replicas are lanes. A [`Lane`] holds the resources of one task, and
//! runs its assigned tasks one after another. Tasks are stored as ranges, so a run of a million
//! tasks needs as little memory as a run of one.
//!
//! ```text
//!              assign              outcome
//!      fresh ──────────> a lane ──────────> succeeded, or failed permanently
//!                         ^  │ returned, lost, or failed with retries left
//!                         │  v
//!                        waiting
//! ```
//!
//! Each task is in exactly one of these places. This module does the bookkeeping; the scheduler's
//! `reconcile` decides.

mod cancelled_tasks;
mod failures;
mod history;
mod index_set;
mod lane;
mod only;
mod outcome;
mod past_attempts;
mod pending;
mod record;
mod restarts;
mod results;
mod retry;
mod run;
mod run_files;
mod spec;
mod step;
mod timeline;
mod verb;

pub use failures::{FailedAttempt, FailureGroup};
pub use history::{HISTORY_LEVEL, History, Trouble};
pub use index_set::{IndexSet, RANGES_MAX};
pub use lane::{GangMember, LANE_TASKS_MAX, Lane, TaskRange};
pub use only::Only;
pub use outcome::{Output, TaskEnd, TaskOutcome, Usage};
pub use past_attempts::{AttemptHistory, Past};
pub use pending::{Pending, Tasks};
pub use record::{JobRecord, REOPENED_LEVEL, RunTotals, UNFINISHED_RUNS_MAX};
pub use restarts::REQUEUES_MAX;
pub use results::{FileSample, LEFT_NAMES_MAX, LaneFiles, LeftFiles, RESULTS_LEVEL, Results};
pub use retry::RetryPolicy;
pub use run::{BeforeRetry, GangAttempt, Halt, LanePlace, LaneTrace, RunRecord, RunState};
pub use spec::{
    COUNT_MAX, JobSpec, MASTER_PORT, NeededEnd, OUTPUT_TASKS_MAX, PARALLEL_MAX, QUEUE_RULES_LEVEL,
    RESUME_LEVEL, TASKS_LEVEL,
};
pub use step::{Firing, JobStep, NewLane, OWNERS_LEVEL};
pub use timeline::{TaskTimes, Timeline};
pub use verb::{JobVerb, KILL_LEVEL};
