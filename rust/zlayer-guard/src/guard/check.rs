//! A program that is to follow on this one.

use crate::sys::poller::Token;
use crate::sys::start_report::StartReport;

/// The new program was asked whether it reads this state.
pub(super) struct Check {
    pub(super) pid: i32,
    pub(super) report: StartReport,
    pub(super) path: String,
    pub(super) token: Token,
    pub(super) id: u64,
    pub(super) until: u64,
}
