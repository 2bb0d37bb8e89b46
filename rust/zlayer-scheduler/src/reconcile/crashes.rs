//! Which replicas keep crashing. Without a probe, such a replica is reported as healthy between two crashes.

use std::collections::BTreeMap;

use zlayer_core::time::MonoMs;

/// Longest time between two restarts of a crash loop, milliseconds. This is twice the longest
/// default delay of a restart.
const APART_MS: u64 = 120_000;

/// Time after a restart in a crash loop until the replica counts as recovered, milliseconds.
const RECOVERED_MS: u64 = 10_000;

/// The restarts that this leader has seen.
#[derive(Debug, Clone, Default)]
pub struct Crashes {
    /// By fence: when the replica was last restarted, and whether that was soon after another restart.
    last: BTreeMap<u64, (MonoMs, bool)>,
}

impl Crashes {
    /// Note that a replica has been restarted this many times since its last report.
    pub(crate) fn note(&mut self, fence: u64, restarts: u32, now: MonoMs) {
        if restarts > 0 {
            let is_recent = |(at, _): &(MonoMs, bool)| now.since(*at) <= APART_MS;
            let is_again = restarts > 1 || self.last.get(&fence).is_some_and(is_recent);
            self.last.insert(fence, (now, is_again));
        }
    }

    /// Forget a replica.
    pub(crate) fn forget(&mut self, fence: u64) {
        self.last.remove(&fence);
    }

    /// Forget all replicas but those that are kept.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&u64) -> bool) {
        self.last.retain(|fence, _| is_kept(fence));
    }

    /// Whether this leader has seen a restart of a replica.
    pub fn has_restarted(&self, fence: u64) -> bool {
        self.last.contains_key(&fence)
    }

    /// Whether a replica was restarted repeatedly, the last time a moment ago.
    pub fn is_looping(&self, fence: u64, now: MonoMs) -> bool {
        self.last.get(&fence).is_some_and(|(at, again)| *again && now.since(*at) < RECOVERED_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_restart_is_no_loop_and_a_loop_ends_with_a_quiet_time() {
        let mut crashes = Crashes::default();
        crashes.note(1, 1, MonoMs(1_000));
        assert!(!crashes.is_looping(1, MonoMs(1_000)));
        crashes.note(1, 1, MonoMs(3_000));
        crashes.note(1, 0, MonoMs(9_000));
        assert!(crashes.is_looping(1, MonoMs(12_999)));
        assert!(!crashes.is_looping(1, MonoMs(13_000)));
        crashes.note(1, 1, MonoMs(900_000));
        assert!(!crashes.is_looping(1, MonoMs(900_000)), "long after the last one");
    }
}
