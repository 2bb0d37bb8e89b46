//! The leader's decisions about services and jobs.
//!
//! [`scheduling`] is the entry point: its planner turns the control state and the workers' reports
//! into log entries. For each service it calls [`reconcile`], which uses `rollout` to choose
//! starts and stops, and [`placement`] to choose nodes;
//! the job queue also uses [`sharing`]. [`verdict`] judges health, and [`network_map`]
//! computes each node's view of the private networks.
//!
//! Like `zlayer-core`, this crate reads no clock and does no I/O, so the simulator can run it.

pub mod network_map;
pub mod placement;
pub mod reconcile;
mod rollout;
pub mod scheduling;
pub mod sharing;
pub mod verdict;
