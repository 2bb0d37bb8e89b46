//! The queue for capacity: decides which work gets the resources that lanes free when they finish
//! their tasks.
//!
//! Services come first. Runs follow by priority, then by fair share between their owners ([`crate::sharing`]), then by age.
//!
//! * `index` has all that runs or waits, as of the last decision about each, in a `line` for each account.
//! * `reserve` decides for whom room and quota are kept, and which lanes have to close.
//! * `preempt` decides which tasks are stopped for that.
//! * `clearing` keeps later runs out of the room that a large one has gathered.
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
