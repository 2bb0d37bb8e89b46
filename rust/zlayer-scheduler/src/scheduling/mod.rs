//! The leader's decisions about services: from what the control state has and what workers report to the next entries of the
//! log.
//!
//! ```text
//!  control state ── follow ──┐
//!  reports of workers ───────┼──> Planner ── draft, decide ──> Decision ──> log
//!  requests of people ───────┘       ^                                       │
//!                                    └──── committed, undone or lost ────────┘
//! ```
//!
//! A [`Planner`] lasts as long as one leadership. [`crate::reconcile`] decides about one service;
//! this module knows which services to reconcile, and remembers what no entry has: since when a
//! replica is healthy, what failed where.

mod agenda;
mod application_request;
mod backlog;
mod cause;
mod decision;
mod dependants;
mod disks;
mod drain_preview;
mod early_reports;
mod endpoints;
mod fleet_state;
mod found_data;
mod incidents;
mod memory;
mod needed_tasks;
mod needs;
mod next_reconcile;
mod obstacles;
mod optional_keys;
mod owners;
mod planner;
mod project_rules;
mod queue;
mod report;
mod revival;
mod shared_groups;
mod shared_moves;
mod shared_volumes;
mod stalls;
mod steady;
mod stopped_tasks;
mod submission_order;
mod volume_reasons;
mod volumes;

pub use application_request::{
    ApplicationDecision, ApplicationRequest, ApplicationVerb, Declaration,
};
pub use decision::{Decision, Draft, ServiceRequest, Undecided};
pub use disks::Disks;
pub use drain_preview::{DrainPreview, DrainQuery, StrandedReason, StrandedReplica};
pub use endpoints::Reachability;
pub use fleet_state::FleetState;
pub use memory::ServiceMemory;
pub use needs::STATIC_OUTPUTS_MAX;
pub use obstacles::{Obstacle, Shortage, Wanted};
pub use planner::Planner;
pub use queue::{Listed, MIN_RUN_MS, ProjectTotals, Queued};
pub use report::{
    DETAIL_MAX, NodeReport, PACKED_LEVEL, ReplicaCause, ReplicaState, ReplicaStatus, Successor,
};
pub use revival::{cancelled_for, revives_runs};
pub use shared_moves::Move;
pub use shared_volumes::Announced;
pub use submission_order::{Arrival, Effects, Submission, SubmissionOrder};

#[cfg(test)]
mod job_tests;
