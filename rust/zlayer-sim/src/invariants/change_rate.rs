//! The invariants' own model of flap damping: an idle node may have a burst of changes, and then
//! one change per interval. An expiry is never delayed, but counts towards the rate.

use zlayer_core::liveness::LivenessLimits;

use crate::Ms;

/// Rate limiter for one node's proposals, within one server process.
#[derive(Debug, Default)]
pub(super) struct ChangeRate {
    /// Time from which a full burst is allowed again.
    refilled_at: Ms,
    /// Value of `refilled_at` before the proposal in flight.
    previous_refilled_at: Ms,
}

impl ChangeRate {
    /// Return the earliest time at which the next change may be proposed.
    pub(super) fn due(&self, limits: &LivenessLimits) -> Ms {
        let others = u64::from(limits.changes_burst) - 1;
        self.refilled_at.saturating_sub(others * limits.change_interval_ms)
    }

    /// Count a proposal.
    pub(super) fn propose(&mut self, now: Ms, limits: &LivenessLimits) {
        self.previous_refilled_at = self.refilled_at;
        self.refilled_at = self.refilled_at.max(now) + limits.change_interval_ms;
    }

    /// Record the outcome of the proposal in flight. A proposal that was not committed does not
    /// count.
    pub(super) fn answer(&mut self, committed: bool) {
        if !committed {
            self.refilled_at = self.previous_refilled_at;
        }
    }
}
