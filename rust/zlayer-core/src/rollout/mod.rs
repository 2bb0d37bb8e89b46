//! Rolls a service from one version to another, slot by slot.
//!
//! [`Rollout::step`] decides what to start next, and requests stops from [`Stops`]. It may be
//! called at any time, and never repeats a request that is in progress. These rules hold in every
//! step:
//!
//! * `start_first`: a replica that runs well is stopped only after its successor in the same slot
//!   was healthy for `healthy_for`.
//! * No more than `parallel` slots are changed at a time.
//! * Failures above `max_failures` roll back, or hold. A rollback that fails is held, unless an
//!   operator has reversed a completed update whose replicas serve: then the slots return to that
//!   version.
//! * A rollback waits for `healthy_for` only while it replaces replicas that serve.
//! * Only the version's failures count. A replica that fails because of its node, or for a
//!   transient reason, is retried.
//! * A replica that keeps exiting has failed. A replica that fails only on its node moves; if it
//!   can't, the update is held.
//! * A first version that fails is reported as held, but its replicas are still restarted: it is
//!   done once they are healthy.
//! * A pause or a hold blocks only changes of version. Moves and repairs continue.
//! * A move is not an update: its failures are not counted, and slots that are down for other
//!   reasons do not block it.
//! * Slots on nodes that were not ready before are skipped, and updated once their nodes are back.
//! * An update is done only once a replica of its version has settled.
//! * Every wait of a step is reported with its reason.

mod action;
mod blame;
mod exits;
mod parts;
mod policy;
mod reach;
mod record;
mod restart_order;
mod round;
mod serving;
mod slot;
mod step;
mod stops;
mod wait;

pub use action::Step;
pub use exits::Exits;
pub use policy::{OnFailure, Order, UpdatePolicy};
pub use reach::{Barrier, Neighbour, NetworkMember, Reach};
pub use record::{HoldReason, Phase, Rollout};
pub use restart_order::RestartOrder;
pub use round::KILLED_WITHIN_MS;
pub use serving::{Serving, Stage, Standing};
pub use slot::{Cause, Eviction, Mobility, Preparation, ReplicaView, SlotView};
pub use stops::{HeldStop, Room, StopPolicy, StopReason, Stops};
pub use wait::{Override, Wait, WaitFor};

#[cfg(test)]
mod tests;
