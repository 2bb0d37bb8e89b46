//! Services on the server: the leader's decisions about what runs where, and the workers' reports
//! on it.
//!
//! ```text
//!  worker ── report ──> report_relay ────> (leader) planner ── decision ──> scheduler ──> control log
//!  operator ── requests ───────────────────────^                                             │
//!  worker <── WatchAssignments (session/watch) <──────────────── every server's control state ┘
//! ```

mod application_document;
pub(super) mod application_queries;
pub(super) mod applications;
pub(super) mod change_queue;
mod document;
pub mod feed;
pub mod feed_polls;
pub mod feed_reader;
mod heap_trim;
mod job_document;
mod job_listing;
pub mod job_queries;
pub(super) mod job_title;
pub(super) mod leader_read;
pub mod node_replicas;
pub(super) mod planner;
pub(super) mod queue_queries;
mod quota;
mod reasons;
mod remarks;
mod resuming;
mod revivals;
mod rollback_remarks;
mod run_ends;
mod run_results;
pub mod scheduler;
pub(super) mod service_queries;
pub mod state;
pub mod table;
mod verdicts;
pub(super) mod volume_queries;
