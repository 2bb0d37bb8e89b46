//! Feature levels: which commands a cluster of servers of several versions may use.
//!
//! The log has one active level, which only [`crate::command::Command::RaiseFeatureLevel`] changes,
//! and only upwards. A command of level n enters the log only at an active level of n or more, so
//! every server can read every entry.

pub mod command_levels;
pub mod spec_levels;
pub mod worker_levels;

pub use crate::level_range::{
    ANNOUNCED_FROM, FeatureLevel, LevelRange, MAX, MIN, UNANNOUNCED_WORKER,
};
