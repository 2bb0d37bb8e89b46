//! The guard's own rules for the tasks of a lane, compiled from its source: the guard is a program, and has no library.
#![expect(
    dead_code,
    reason = "the rest of these files is for the guard's processes and its journal"
)]

#[path = "../../../../zlayer-guard/src/policy/exit.rs"]
pub(super) mod exit;
#[path = "../../../../zlayer-guard/src/policy/lane.rs"]
pub(super) mod lane;
#[path = "../../../../zlayer-guard/src/policy/task.rs"]
pub(super) mod task;
