//! Feature levels: which commands a cluster of servers of several versions may use.
//!
//! The log has one active level, which only [`crate::command::Command::RaiseFeatureLevel`] changes, and only upwards. A
//! command of level n enters the log at an active level of n or more, so that no server meets one that it can't read.

pub mod command_levels;
pub mod spec_levels;
pub mod worker_levels;

pub use crate::level_range::{
    ANNOUNCED_FROM, FeatureLevel, LevelRange, MAX, MIN, UNANNOUNCED_WORKER,
};
