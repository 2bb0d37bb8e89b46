//! The leader's tasks: ticking the liveness engine, and keeping members, clocks and feature levels
//! in step.

pub(super) mod clock_sync;
mod clocks;
mod event_follower;
pub(super) mod leadership;
pub(super) mod lease_inheritance;
pub(super) mod level_sync;
pub(super) mod membership_sync;
pub(super) mod migration;
pub(super) mod node_retention;
pub(super) mod own_membership;
mod session_counts;
pub(super) mod ticker;
pub(super) mod value_expiry;
mod wake_batches;
