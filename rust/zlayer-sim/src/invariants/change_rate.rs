//! The rate at which a node's changes may be proposed, as the invariants count it: a burst after a rest, then one in each
//! interval. An expiry waits for nothing, and counts.

use zlayer_core::liveness::LivenessLimits;

use crate::Ms;

/// Proposals of one node within one server process.
#[derive(Debug, Default)]
pub(super) struct ChangeRate {
    /// From when on a whole burst may be proposed again.
    refilled_at: Ms,
    /// The same before the proposal in flight.
    previous_refilled_at: Ms,
}

impl ChangeRate {
    /// Return from when on the next change may be proposed.
    pub(super) fn due(&self, limits: &LivenessLimits) -> Ms {
        let others = u64::from(limits.changes_burst) - 1;
        self.refilled_at.saturating_sub(others * limits.change_interval_ms)
    }

    /// Note a proposal.
    pub(super) fn propose(&mut self, now: Ms, limits: &LivenessLimits) {
        self.previous_refilled_at = self.refilled_at;
        self.refilled_at = self.refilled_at.max(now) + limits.change_interval_ms;
    }

    /// Note the outcome of the proposal in flight. One that was not committed does not count.
    pub(super) fn answer(&mut self, committed: bool) {
        if !committed {
            self.refilled_at = self.previous_refilled_at;
        }
    }
}
