//! Computes a service's next change from its desired and observed state. This is the one place
//! where services, rollouts and placement meet.
//!
//! [`reconcile`] is called whenever something about a service or the nodes changed. Its grants are
//! held in the fleet immediately, so that several services can be reconciled before anything is
//! committed; [`Change::undo`] releases them. A change with more starts than an entry takes is
//! placed once, and committed in parts ([`Change::later`]).
//!
//! * Every stop is requested from `rollout::Stops`, which keeps the service
//!   available.
//! * A replica on a lost node is replaced `lost_after` after the lease has ended; a singleton only
//!   once its worker has certainly stopped it.
//! * A serving replica on a draining node is replaced in the order and at the pace of an update. A
//!   replica that does not serve stops immediately if it has another place, and otherwise stays.
//! * A slot keeps its old place until its successor is proven, and returns there if it has no
//!   other one (`replacements`, `seats`).
//! * A successor goes where a fresh placement would put it. If it needs the resources that its
//!   predecessor holds there, the predecessor stops first.
//! * A replica whose program fails only on its node goes to another one.
//! * A replica with a stale address or secret is replaced in the order and at the pace of an
//!   update, but in its own version.
//! * No other running replica is moved.

mod after_restore;
mod causes;
mod change;
mod crashes;
mod departures;
mod job;
mod lost;
mod mobility;
mod neighbours;
mod network_steps;
mod observed;
mod places;
mod plan;
mod planted_bug;
mod rebalance;
mod repairs;
mod replacements;
mod reservations;
mod retire;
mod seats;
mod slots;
mod successors;
pub(crate) mod update_reserve;
mod vacant;

pub(crate) use change::release;
pub use change::{Change, JobChange, STARTS_MAX};
pub use crashes::Crashes;
pub use job::{Surroundings, reconcile_job};
pub(crate) use neighbours::network_member;
pub use observed::{Loss, Observed, SharedView, Unconfirmed, View};
pub(crate) use places::bound_node;
pub use plan::{reconcile, reconcile_without_reports};
#[cfg(feature = "planted-bugs")]
pub use planted_bug::PlanBug;
#[cfg(not(feature = "planted-bugs"))]
pub(crate) use planted_bug::PlanBug;
pub use rebalance::rebalance;
pub use reservations::{QueuePosition, Reservations};

#[cfg(test)]
mod tests;
