//! Checks that the servers' clocks agree, and that the log's timestamps are not ahead of them.

use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_server_sessions::cluster_clock::{ClockChange, TOLERANCE_MS};
use zlayer_server_sessions::common::Common;
use zlayer_server_sessions::mode::Mode;

/// The log's newest timestamp is corrected when it is more than this many milliseconds ahead of the
/// cluster's time: twice the tolerance between clocks that agree.
const STAMP_AHEAD_MS: u64 = 2 * TOLERANCE_MS;

/// Compare the servers' clocks, and log jumps and wrong clocks.
pub(super) fn evaluate(common: &Common, mode: &dyn Mode) {
    for change in common.cluster_clock.evaluate(&mode.clock_voters(common)) {
        match change {
            ClockChange::Stepped(by_ms) => {
                tracing::warn!(by_ms, "the cluster's time jumped to follow the servers' clocks");
            }
            ClockChange::Wrong(server, skew_ms) => {
                tracing::warn!(server, skew_ms, "a server's clock is wrong: correct it");
            }
            ClockChange::Right(server) => {
                tracing::info!(server, "a server's clock is right again");
            }
        }
    }
}

/// If the log's newest timestamp is too far ahead of the cluster time, return the difference in
/// milliseconds and the cluster time. Returns `None` while the cluster time is not known.
pub(super) fn log_timestamp_skew(common: &Common) -> Option<(u64, UnixMs)> {
    let stamp = common.state.with_state(State::stamp);
    let now = common.cluster_clock.now();
    let ahead = stamp.0.saturating_sub(now.0);
    (ahead > STAMP_AHEAD_MS && common.cluster_clock.is_decided()).then_some((ahead, now))
}
