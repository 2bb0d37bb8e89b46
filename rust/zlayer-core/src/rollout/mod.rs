//! The way from one version of a service to another, slot by slot.
//!
//! [`Rollout::step`] looks at all slots and says what to start and what to stop next; it may be asked at any time, and asks for
//! nothing twice that is under way. What holds in every step:
//!
//! * `start_first`: a replica that runs well is stopped only after its successor in the same slot was healthy for
//!   `healthy_for`. `stop_first`: at least `wanted - parallel` slots stay healthy.
//! * A healthy replica that has to stop first does so only after its worker has prepared the new version.
//! * No more than `parallel` slots are changed at a time.
//! * Failures above `max_failures` roll back, or hold. A rollback is never rolled back: it holds, and a person goes on.
//! * Only the version's failures count. What fails for a reason of the node, or a passing one, is tried again.
//! * A replica that keeps exiting has failed. One that fails only on its node moves; if it can't, the update is held.
//! * A first version that fails is reported as held, but its replicas are still restarted: it is done once they are healthy.
//! * A move is not an update: it goes on while the rollout is paused or held, what fails in it counts for nothing, and slots
//!   that are down by themselves do not hold it up.
//! * Slots on nodes that were not ready before are passed over and changed once they are back. An update does not stop the last
//!   healthy slot meanwhile, unless `parallel` covers all slots.
//! * What a step waits for has a name and a deadline, unless it is a person, or a worker that has its own time limits.

mod action;
mod blame;
mod exits;
mod parts;
mod policy;
mod record;
mod round;
mod slot;
mod step;
mod wait;

pub use action::{Action, Step};
pub use exits::Exits;
pub use policy::{OnFailure, Order, UpdatePolicy};
pub use record::{HoldReason, Phase, Rollout};
pub(crate) use round::KILLED_WITHIN_MS;
pub use slot::{Cause, Mobility, Preparation, ReplicaView, SlotView, Stage};
pub use wait::{Wait, WaitFor};

#[cfg(test)]
mod tests;
