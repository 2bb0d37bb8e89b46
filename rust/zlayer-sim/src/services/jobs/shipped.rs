//! The guard's own rules for the tasks of a lane. They are compiled from its source files, because
//! the guard is a binary without a library.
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
