//! Rate limiting of liveness changes, so that a flapping node does not fill the log.
//!
//! Each node has a token bucket of [`LivenessLimits::changes_burst`] changes, which gains one token
//! every [`LivenessLimits::change_interval_ms`]. The bucket is stored as the time at which it is
//! full again. When it is empty, a change waits. The eventual proposal carries the state at that
//! time, and the number of changes that were skipped.

use std::collections::BTreeSet;

use super::limits::LivenessLimits;
use crate::record::NodeId;
use crate::time::MonoMs;

/// Rate-limiting state for one node's liveness changes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Damping {
    /// When the bucket is full again.
    full_at: MonoMs,
    /// Changes since the last proposal.
    seen: u32,
    /// Number of changes that the proposal in flight covers.
    proposed: u32,
    /// The node is in [`DampedNodes`].
    pub(super) is_queued: bool,
}

impl Damping {
    /// Count a change of the observed state.
    pub(super) fn count_change(&mut self) {
        self.seen = self.seen.saturating_add(1);
    }

    /// Return when the next change may be proposed; `None` if that is now.
    pub(super) fn due(&self, now: MonoMs, limits: &LivenessLimits) -> Option<MonoMs> {
        let ahead_ms = limits.changes_ahead_ms();
        let is_spent = self.full_at.since(now) > ahead_ms;
        is_spent.then(|| MonoMs(self.full_at.0.saturating_sub(ahead_ms)))
    }

    /// Record a proposal. Returns the number of earlier changes that are coalesced into it.
    pub(super) fn propose(&mut self, now: MonoMs, limits: &LivenessLimits) -> u32 {
        self.full_at = self.full_at.max(now).plus(limits.change_interval_ms);
        self.proposed = std::mem::take(&mut self.seen);
        self.proposed.saturating_sub(1)
    }

    /// Undo the accounting for a proposal that was not committed.
    pub(super) fn undo_proposal(&mut self, limits: &LivenessLimits) {
        self.full_at = MonoMs(self.full_at.0.saturating_sub(limits.change_interval_ms));
        self.seen = self.seen.saturating_add(std::mem::take(&mut self.proposed));
    }
}

/// Nodes whose changes wait, by the time at which they may be proposed.
pub(super) type DampedNodes = BTreeSet<(MonoMs, NodeId)>;
