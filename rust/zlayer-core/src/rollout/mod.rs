//! The stored state of a service's rollout, and the terms in which its replicas and waits are
//! reported. The module `rollout` of `zlayer-scheduler` decides each step.

mod exits;
mod policy;
mod reach;
mod record;
mod restart_order;
mod standing;
mod wait;

pub use exits::Exits;
pub use policy::{OnFailure, Order, UpdatePolicy};
pub use reach::{Barrier, Neighbour, NetworkMember, Reach};
pub use record::{HoldReason, Phase, Rollout, RolloutMemory, Suspect};
pub use restart_order::RestartOrder;
pub use standing::{Cause, Preparation, Stage, Standing};
pub use wait::{Override, Wait, WaitFor};
