//! The next change of a job: outcomes to record, runs that are due, lanes to start and to stop,
//! tasks to hand out.
//!
//! * A lane prefetches about half a second of work, so it never waits for a round trip.
//! * When a lane is idle and no tasks are pending, the other lanes give back their unstarted tasks.
//! * A lane closes when its node drains, or when a run that is ahead in the queue needs its room.
//!   Its task is not stopped, unless it is preempted.
//! * A task that starts again goes to a lane with a higher fence, and to another node if it has
//!   failed. If no lane qualifies, one is replaced.
//! * A node on which a run's tasks only fail gets no more of them, unless it is the last node.
//! * A gang is placed whole or not at all.

mod array;
mod avoided;
mod calendar;
mod expiry;
mod gang;
mod lanes;
mod plan;
mod ready;

pub use lanes::Surroundings;
pub use plan::reconcile_job;
