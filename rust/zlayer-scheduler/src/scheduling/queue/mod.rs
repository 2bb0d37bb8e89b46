//! The queue for capacity: decides which work gets the resources that lanes free when they finish
//! their tasks.
//!
//! Services come first. Runs follow by priority, then by fair share between their owners
//! ([`crate::sharing`]), then by age.
//!
//! * `index` lists all running and waiting work, as of its last decision, with a `line` for each
//!   account.
//! * `reserve` decides which work gets capacity and quota reserved, and which lanes have to close.
//! * `starts` gives those reservations their expected starts in a `timetable`, which has the
//!   expected end of each `occupant` of a node.
//! * `backfill` lets later runs use reserved capacity until then, if their `tenure` allows it, and
//!   `next_tasks` does the same for existing lanes.
//! * `preempt` decides which tasks are stopped for those reservations.
//! * `clearing` keeps later runs out of the capacity that has been freed for a large run.
//! * `listing` shows the queue in the same order.

mod backfill;
mod freed_capacity;
mod index;
mod line;
mod listing;
mod next_tasks;
mod occupant;
mod preempt;
mod reserve;
mod round;
mod starts;
mod tenure;
mod timetable;

pub(super) use index::Queue;
pub use line::Queued;
pub use listing::{Listed, ProjectTotals};
pub use preempt::MIN_RUN_MS;
pub(super) use round::Round;
