//! A server's sessions with workers, the leases that heartbeats renew, and the state that all parts
//! of a server share.
//!
//! Each module uses only those to its right: `session` > `leases` > `mode` > `common`.

mod backup_reports;
mod check_clock;
pub mod cluster_clock;
pub mod common;
mod disks;
pub mod leases;
pub mod mode;
pub mod session;
pub mod software;
pub mod supervision;
