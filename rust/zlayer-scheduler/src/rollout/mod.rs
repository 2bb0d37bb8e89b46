//! Replaces the replicas of a service, slot by slot.
//!
//! [`transition`] is the table that every replacement follows. A [`Round`] applies the table to all
//! slots, and requests stops from [`Stops`]. A round may run at any time, and never repeats a
//! request that is in progress. These rules hold in every round:
//!
//! * No more than `parallel` slots are changed at a time.
//! * Failures above `max_failures` roll back, or hold. A rollback that fails is held, unless an
//!   operator has reversed a completed update whose replicas serve: then the slots return to that
//!   version.
//! * A replica that fails because of its node, or for a transient reason, is retried. That counts
//!   as a failure only once it has gone on for `healthy_within`.
//! * A replica that keeps exiting has failed. A replica that fails only on its node moves; if it
//!   can't, the update is held.
//! * A first version that fails is reported as held, but its replicas are still restarted: it is
//!   done once they are healthy.
//! * A pause or a hold blocks only changes of version. Moves and repairs continue.
//! * A *repair* replaces a replica that has a stale address or secret, in its own version.
//! * A move or a repair is not an update: its failures are not counted, and slots that are down for
//!   other reasons do not block it.
//! * Slots on nodes that were not ready before are skipped, and updated once their nodes are back.
//!   A paused update skips none.
//! * An update is done only once a replica of its version is proven.
//! * Every wait is reported with its reason.

mod blame;
mod failures;
mod roles;
mod round;
mod slot;
mod stops;
mod transitions;
mod trials;

pub(crate) use round::{Actions, KILLED_WITHIN_MS, Round, Seats};
pub(crate) use slot::{Eviction, Mobility, ReplicaView, SlotView};
pub(crate) use stops::{HeldStop, StopPolicy, StopReason, Stops};
pub(crate) use transitions::{SlotEvent, transition};
pub(crate) use trials::waive_trials;

#[cfg(test)]
mod tests;
