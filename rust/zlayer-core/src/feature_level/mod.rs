//! Feature levels: which commands a cluster of servers of several versions may use.
//!
//! The log has one active level, which only [`crate::command::Command::RaiseFeatureLevel`] changes,
//! and only upwards. A command of level n enters the log only at an active level of n or more, so
//! every server can read every entry. Data opens from [`MIN`] on, and servers serve from
//! [`MIN_RUNNING`] on.

pub mod command_levels;
pub mod spec_levels;
pub mod worker_levels;

pub use crate::level_range::{FeatureLevel, LevelRange, MAX, MIN, MIN_RUNNING, UNANNOUNCED_WORKER};
