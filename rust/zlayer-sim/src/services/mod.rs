//! Services on a simulated fleet: the core's planner, control state and assignments, with models of workers and guards.
//!
//! ```text
//!   operator ── requests ──> leader: Planner ── decisions ──> journal: State ── assignments ──> daemons ──> guards
//!                               ^                                                                 │
//!                               └──────────────────────── reports ────────────────────────────────┘
//! ```
//!
//! The world goes on in steps of 100 ms. In its first part everything fails: machines, daemons, guards, connections,
//! leaders, decisions whose fate nobody knows, and all servers at once, after which an old backup is restored. An operator
//! declares, scales, drains and removes meanwhile. Then the
//! faults end, everything is declared anew, and the world has to become what was declared, and stay so.
//!
//! The model of a worker follows `zlayer_native/replicas/runner.py`. Not modelled: the guard's restarts and probes, which
//! `uneven` has, and liveness, which has the other world of this crate.
//!
//! `jobs` adds arrays, gangs and schedules to this world. `static_cluster` has the same services on nodes without a vote.
//! `tight` has updates and drains on fleets with no room to spare. `uneven` has crash loops, and machines that differ.
//! `shared` has projects, quotas, fair share and preemption. `volumes` has disks, moves and restores.

mod bug;
mod daemon;
mod failure;
mod fault;
mod guard;
mod host;
mod invariants;
mod jobs;
mod leader;
mod operator;
mod restores;
mod shared;
mod specs;
mod static_cluster;
mod tight;
mod uneven;
mod volumes;
mod world;

pub use bug::ServiceBug;
pub use failure::{ServiceFailure, ServiceSummary};
pub use invariants::verdicts::VerdictBug;
pub use jobs::{JobBug, JobSummary};
pub use shared::{SharedSummary, SharedWorld};
pub use static_cluster::{StaticBug, StaticSummary, StaticWorld};
pub use tight::{TightSummary, TightWorld};
pub use uneven::{UnevenSummary, UnevenWorld};
pub use volumes::{VolumeBug, VolumeSummary, VolumeWorld};
pub use world::ServiceWorld;
