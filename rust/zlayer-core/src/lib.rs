//! The replicated control state, the commands that change it, and the liveness engine.
//!
//! Start with [`state`] and [`command`]. Every result is a function of the arguments: time is
//! passed as `now`, randomness as a seed, and actions are returned as effects. The crate has no
//! clock, I/O, async runtime, Python or `unsafe`.

pub mod access;
pub mod advice;
pub mod application;
pub mod assignment;
pub mod command;
pub mod desired;
pub mod events;
pub mod feature_level;
pub mod job;
pub mod level_range;
pub mod liveness;
pub mod names;
pub mod node;
pub mod project;
pub mod record;
pub mod resources;
pub mod rollout;
pub mod schedule;
#[cfg(feature = "schema")]
mod schema;
pub mod selector;
pub mod servers;
pub mod service;
pub mod state;
pub mod time;
pub mod usage;
pub mod workload;
