//! Chooses the nodes that replicas run on.
//!
//! [`Fleet`] holds the nodes with their free capacity and their grants. It is updated node by node
//! and grant by grant, so the cost of a change is proportional to its size. [`Fleet::place`] ranks
//! nodes in this order:
//!
//! 1. nodes on which the service has not failed recently; then, for `auto`, nodes without devices,
//! 2. `spread`: the zone with the fewest replicas of the service, then the node with the fewest,
//! 3. the node of the replica that is replaced,
//! 4. `spread`: the least loaded node; `pack`: the most loaded one; `auto` with devices: the one
//!    with the fewest free devices, and of those the most loaded one,
//! 5. the lowest id.
//!
//! Without devices, `auto` is `spread` in 2 and 4.
//!
//! Replicas that are being stopped or replaced do not count in 2: see [`Fleet::place_successors`].
//!
//! Load is the largest share in use of cpu, memory and devices, in thousandths, then the number of
//! replicas. Nodes with the same operating system, architecture and labels form a class. Those
//! properties are checked once per class, and a tree over its members finds the best one with free
//! capacity without visiting the others (decision 0015).
//!
//! Grants never move automatically: a grant ends only when its owner releases it.

mod avoid;
mod candidates;
mod capacity;
mod class;
mod explain;
mod filter;
mod fleet;
mod load_tree;
mod miss;
mod node;
mod node_copy;
mod reason;
mod reserved;
mod room;
mod search;
mod seat;
mod succession;

pub use avoid::{Avoid, FAILURE_WINDOW_MS, FAILURES_BEFORE_EXCLUSION, Failures};
pub use fleet::Fleet;
pub use miss::Miss;
pub use node::{Availability, Node};
pub(crate) use node_copy::NodeCopy;
pub(crate) use seat::{HeldSeat, SeatDemand};
pub use succession::{Departure, Outgoing, Succession};

pub use reason::{PlacementReason, ReasonKind};

#[cfg(test)]
mod tests;
