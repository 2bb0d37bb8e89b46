//! The compatibility check of a new guard executable, before an upgrade.

use crate::sys::poller::Token;
use crate::sys::start_report::StartReport;

/// A running check of whether the new executable can read this guard's state.
pub(super) struct Check {
    pub(super) pid: i32,
    pub(super) report: StartReport,
    pub(super) path: String,
    pub(super) token: Token,
    pub(super) id: u64,
    pub(super) until: u64,
}
