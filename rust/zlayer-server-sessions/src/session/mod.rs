//! The connections and sessions of workers, and what they report.

mod addresses;
mod assignments;
pub(super) mod byte_budget;
pub mod call;
pub mod claims;
pub mod connection;
pub(super) mod freshness;
mod host_watch;
mod inner_waker;
pub mod local_sessions;
pub(super) mod log_requests;
pub(super) mod material_requests;
pub mod meter;
pub mod metrics;
pub(super) mod registry;
pub mod remote_sessions;
pub(crate) mod replica_connections;
pub mod report;
pub(super) mod server_list;
pub mod service;
pub mod state;
mod tcp_handle;
pub mod watch;
pub(super) mod worker_reports;
