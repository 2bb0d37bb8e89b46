//! The connections and sessions of workers, and what they report.

mod addresses;
mod assignments;
pub(super) mod byte_budget;
pub(super) mod call;
pub(super) mod claims;
pub(super) mod connection;
pub(super) mod freshness;
mod host_watch;
pub(super) mod local_sessions;
pub(super) mod log_requests;
pub(super) mod material_requests;
pub(super) mod meter;
pub(super) mod metrics;
mod nudge;
pub(super) mod registry;
pub(super) mod remote_sessions;
pub(crate) mod replica_connections;
pub(super) mod report;
pub(super) mod server_list;
pub(super) mod service;
pub(super) mod state;
mod tcp_handle;
pub(super) mod watch;
pub(super) mod worker_reports;
