//! The way from one version of a service to another, slot by slot.
//!
//! [`Rollout::step`] says what to start next, and asks [`Stops`] for what should stop. It may be called at any time, and asks
//! for nothing twice that is under way. What holds in every step:
//!
//! * `start_first`: a replica that runs well is stopped only after its successor in the same slot was healthy for `healthy_for`.
//! * No more than `parallel` slots are changed at a time.
//! * Failures above `max_failures` roll back, or hold. A rollback that fails is held, unless an operator has reversed a completed
//!   update whose replicas serve: then the slots return to that version.
//! * A rollback waits for `healthy_for` only while it replaces replicas that serve.
//! * Only the version's failures count. What fails for a reason of the node, or a passing one, is tried again.
//! * A replica that keeps exiting has failed. One that fails only on its node moves; if it can't, the update is held.
//! * A first version that fails is reported as held, but its replicas are still restarted: it is done once they are healthy.
//! * A move is not an update: it goes on while the rollout is paused or held, what fails in it counts for nothing, and slots
//!   that are down by themselves do not hold it up.
//! * Slots on nodes that were not ready before are passed over and changed once they are back.
//! * An update is done only once a replica of its version has settled.
//! * Whatever a step waits for has a name.

mod action;
mod blame;
mod exits;
mod parts;
mod policy;
mod record;
mod round;
mod serving;
mod slot;
mod step;
mod stops;
mod wait;

pub use action::Step;
pub use exits::Exits;
pub use policy::{OnFailure, Order, UpdatePolicy};
pub use record::{HoldReason, Phase, Rollout};
pub use round::KILLED_WITHIN_MS;
pub use serving::{Serving, Stage};
pub use slot::{Cause, Eviction, Mobility, Preparation, ReplicaView, SlotView};
pub use stops::{HeldStop, Room, StopPolicy, StopReason, Stops};
pub use wait::{Override, Wait, WaitFor};

#[cfg(test)]
mod tests;
