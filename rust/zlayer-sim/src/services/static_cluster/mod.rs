//! Simulation of services in mode `static`. There is no consensus: each node has its own control
//! state, and copies the leader's decisions.
//!
//! ```text
//!   node 1: State, PeerView, Planner while it leads ── probes, copies, reports ── node 2: State, PeerView, ...
//!     └─ daemon, guard                                                               └─ daemon, guard
//! ```
//!
//! The rules are the core's (`peer_view`, `desired`, `State::lowest_alive`); the messages and their
//! timing follow `zlayer-server-admin/src/static_cluster`. Every node accepts changes of services
//! while links are cut in one or both directions, and while nodes are killed. Then all faults end.

mod bug;
mod invariants;
mod network;
mod node;
mod summary;
mod world;

pub use bug::StaticBug;
pub use summary::StaticSummary;
pub use world::StaticWorld;
