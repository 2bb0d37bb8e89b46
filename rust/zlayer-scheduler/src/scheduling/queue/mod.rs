//! The queue for capacity: decides which work gets the resources that lanes free when they finish
//! their tasks.
//!
//! Services come first. Runs follow by priority, then by fair share between their owners
//! ([`crate::sharing`]), then by age.
//!
//! * `index` lists all running and waiting work, as of its last decision, with a `line` for each
//!   account.
//! * `reserve` decides which work gets capacity and quota reserved, and which lanes have to close.
//! * `preempt` decides which tasks are stopped for those reservations.
//! * `clearing` keeps later runs out of the capacity that has been freed for a large run.
//! * `listing` shows the queue in the same order.

mod clearing;
mod index;
mod line;
mod listing;
mod preempt;
mod reserve;
mod round;

pub(super) use index::Queue;
pub use line::Queued;
pub use listing::{Listed, ProjectTotals};
pub use preempt::MIN_RUN_MS;
pub(super) use round::Round;
