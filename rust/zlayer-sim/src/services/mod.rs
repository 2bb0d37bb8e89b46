//! Simulation of services on a small fleet: the core's planner, control state and assignments, with
//! models of workers and guards.
//!
//! ```text
//!   operator ── requests ──> leader: Planner ── decisions ──> journal: State ── assignments ──> daemons ──> guards
//!                               ^                                                                 │
//!                               └──────────────────────── reports ────────────────────────────────┘
//! ```
//!
//! The world advances in steps of 100 ms. Its first phase is the *storm*, in which machines,
//! daemons, guards, connections and leaders fail, and the outcomes of decisions are lost. Sometimes
//! all servers are lost, and an old backup is restored. Meanwhile an operator declares, scales,
//! drains and removes. Then the faults end, every service is declared again, and the cluster has to
//! reach its declared state and stay there.
//!
//! The model of a worker follows `zlayer_native/replicas/runner.py`. It leaves out the guard's
//! restarts and probes, which `uneven` covers, and liveness, which [`crate::World`] covers.
//!
//! The submodules extend or vary this world:
//!
//! * `jobs` adds arrays, gangs and schedules.
//! * `static_cluster` runs the same services in mode `static`.
//! * `tight` has updates and drains on fleets without spare capacity.
//! * `uneven` has crash loops and heterogeneous machines.
//! * `shared` has projects, quotas, fair share and preemption.
//! * `volumes` has disks, moves and restores.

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
pub use shared::{BatchJob, SharedSummary, SharedWorld};
pub use static_cluster::{StaticBug, StaticSummary, StaticWorld};
pub use tight::{TightSummary, TightWorld};
pub use uneven::{UnevenSummary, UnevenWorld};
pub use volumes::{VolumeBug, VolumeSummary, VolumeWorld};
pub use world::ServiceWorld;
