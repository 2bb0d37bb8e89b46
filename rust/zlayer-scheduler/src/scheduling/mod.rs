//! The planner, which turns the control state and the workers' reports into the next log entries
//! for services and jobs.
//!
//! ```text
//!  control state ── follow ──┐
//!  reports of workers ───────┼──> Planner ── draft, decide ──> Decision ──> log
//!  requests of people ───────┘       ^                                       │
//!                                    └──── committed, undone or lost ────────┘
//! ```
//!
//! A [`Planner`] lasts for one term of leadership. [`crate::reconcile`] decides about one service.
//! This module knows which services to reconcile, and keeps the state that is not in the log, such
//! as since when a replica has been healthy and on which nodes it has failed.

mod agenda;
mod application_request;
mod backlog;
mod decision;
mod dependants;
mod disks;
mod drain_preview;
mod early_reports;
mod endpoints;
mod failure_cause;
mod fleet_state;
mod found_data;
mod incidents;
mod memory;
mod needed_tasks;
mod needs;
mod next_reconcile;
mod obstacles;
mod optional_keys;
mod outcomes;
mod owners;
mod planner;
mod project_rules;
mod queue;
mod report;
mod restart_order;
mod revival;
mod serial_groups;
mod shared_groups;
mod shared_moves;
mod shared_volumes;
mod stalls;
mod steady_replicas;
mod stopped_tasks;
mod submission_order;
mod volume_reasons;
mod volumes;
mod written_files;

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
pub use outcomes::{Outcomes, Trial};
pub use planner::Planner;
pub use queue::{Listed, MIN_RUN_MS, ProjectTotals, Queued};
pub use report::{
    DETAIL_MAX, NodeReport, ReplicaCause, ReplicaState, ReplicaStatus, Successor, WrittenFiles,
};
pub use revival::cancelled_for;
pub use shared_moves::Move;
pub use shared_volumes::Announced;
pub use submission_order::{Arrival, Effects, Submission, SubmissionOrder};

#[cfg(test)]
mod job_tests;
