//! Jobs in the world of services: what is declared, what the tasks do, and how a guard runs them.
//!
//! The faults are those of the services, which run beside the jobs and compete for room. The clocks of leaders also differ by
//! a few seconds. Not modelled: a machine that crashes before the last outcomes of a lane have reached its disk.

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
