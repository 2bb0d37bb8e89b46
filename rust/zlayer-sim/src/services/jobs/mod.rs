//! Jobs in the service simulation: their declarations, the behaviour of their tasks, and how a
//! guard runs them.
//!
//! The faults are the same as for services, which run beside the jobs and compete with them for
//! capacity. In addition, the leaders' clocks differ by a few seconds. The model leaves out a
//! machine that crashes before a lane's last outcomes have reached its disk.

mod bug;
mod lane;
mod program;
mod shipped;
pub(super) mod specs;
mod summary;
mod workload;

pub use bug::JobBug;
pub(super) use lane::{Lane, TaskFact, TaskId};
pub(super) use program::Program;
pub use summary::JobSummary;
pub(super) use workload::Workload;
