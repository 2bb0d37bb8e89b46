//! Simulation of a large fleet on several servers. It runs the core's liveness engine, planner and
//! control state together, through failovers.
//!
//! ```text
//!   workers <── sessions ──> servers, each with its State <── log ── leader: LivenessEngine, Planner
//!      ^                        │         └───────── beats and reports ──────────^
//!      └────── assignments ─────┘
//! ```
//!
//! The world advances in steps of 100 ms, with the default TTLs and limits. The workers connect,
//! and get one replica each on average. Six rounds of faults follow. Each round starts an update of
//! some services, powers off some machines, and kills a follower, the leader, or both; killed
//! servers return a minute later. At the end, the cluster must match its declared state.
//!
//! The simulation shows whether the rules hold at this size, and how many sessions, events and
//! entries they cause. It does not measure their cost: work takes no simulated time, except that a
//! server's handshake rate is limited. Raft is modelled as one shared log with a pause for each
//! election, no message is lost, and replicas start and stop instantly. The other simulations cover
//! such faults with fewer workers.

mod invariants;
mod leader;
mod scenario;
mod servers;
mod sessions;
mod summary;
mod worker;
mod world;

pub use scenario::FleetSettings;
pub use summary::{FleetFailure, FleetSummary};
pub use world::FleetWorld;
