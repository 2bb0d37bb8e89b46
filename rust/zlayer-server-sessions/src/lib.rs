//! A server's sessions with workers, the leases that heartbeats renew, and the state that all parts
//! of a server share.
//!
//! Each module uses only those to its right: `session` > `leases` > `mode` > `common`.

mod backup_reports;
mod check_clock;
pub mod cluster_clock;
pub mod common;
mod disks;
pub mod expiry_clock;
pub mod leases;
pub mod migration;
pub mod mode;
pub mod prefix_watch;
pub mod session;
pub mod software;
pub mod supervision;
