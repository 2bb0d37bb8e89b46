//! Communication between servers: followers forward sessions, reports and requests to the leader,
//! and copy its feed of services.

pub(super) mod address_watch;
pub(super) mod claim_relay;
pub(super) mod feed_filler;
pub(super) mod follower_stream;
pub(super) mod forward;
pub(super) mod handle;
mod job_wait;
pub(super) mod leader_relay;
pub(super) mod peer_rpc;
pub(super) mod report_relay;
mod service_watch;
pub(super) mod software_relay;
mod static_reports;
pub(super) mod static_requests;
pub(super) mod static_rpc;
pub(super) mod timeouts;
