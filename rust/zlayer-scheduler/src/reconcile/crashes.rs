//! Detects crash loops. Without a probe, a crashing replica is reported as healthy between two
//! crashes.

use std::collections::BTreeMap;

use zlayer_core::time::MonoMs;

/// Longest time between two restarts of a crash loop, milliseconds. This is twice the longest
/// default delay of a restart.
const RESTART_GAP_MS_MAX: u64 = 120_000;

/// Time after a restart in a crash loop until the replica counts as recovered, milliseconds.
const RECOVERED_MS: u64 = 10_000;

/// The restarts that this leader has seen.
#[derive(Debug, Clone, Default)]
pub struct Crashes {
    /// For each replica, by fence: when it was last restarted, and the milliseconds since the
    /// restart before, if that was recent; `None` if it has not been restarted since its machine
    /// rebooted.
    last: BTreeMap<u64, Option<(MonoMs, Option<u64>)>>,
}

impl Crashes {
    /// Record how often a replica has been restarted since its last report.
    pub(crate) fn record_restarts(&mut self, fence: u64, restarts: u32, now: MonoMs) {
        if restarts > 0 {
            let gap_ms = self.last_restart(fence).map(|(at, _)| now.since(at));
            let gap_ms = gap_ms.filter(|ms| *ms <= RESTART_GAP_MS_MAX);
            self.last.insert(fence, Some((now, gap_ms.or((restarts > 1).then_some(0)))));
        }
    }

    /// Record that a replica starts again after a reboot. Its program has not exited by itself, so
    /// that is no part of a crash loop.
    pub(crate) fn record_reboot(&mut self, fence: u64) {
        self.last.insert(fence, None);
    }

    fn last_restart(&self, fence: u64) -> Option<(MonoMs, Option<u64>)> {
        *self.last.get(&fence)?
    }

    /// Forget a replica.
    pub(crate) fn forget(&mut self, fence: u64) {
        self.last.remove(&fence);
    }

    /// Forget the replicas whose fences `is_kept` rejects.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&u64) -> bool) {
        self.last.retain(|fence, _| is_kept(fence));
    }

    /// Whether this leader has seen a replica start again, after an exit or a reboot.
    pub fn has_restarted(&self, fence: u64) -> bool {
        self.last.contains_key(&fence)
    }

    /// Whether a replica was restarted repeatedly, most recently within `RECOVERED_MS`.
    pub fn is_looping(&self, fence: u64, now: MonoMs) -> bool {
        self.last_restart(fence)
            .is_some_and(|(at, gap_ms)| gap_ms.is_some() && now.since(at) < RECOVERED_MS)
    }

    /// Whether a replica was restarted repeatedly, and has yet to run for clearly longer than it
    /// did between its last two restarts. It may serve, but is not healthy.
    pub fn keeps_crashing(&self, fence: u64, now: MonoMs) -> bool {
        self.last_restart(fence).is_some_and(|(at, gap_ms)| {
            gap_ms.is_some_and(|gap_ms| now.since(at) < RECOVERED_MS + gap_ms + gap_ms / 2)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_loop_needs_repeated_restarts_and_ends_after_a_quiet_period() {
        let mut crashes = Crashes::default();
        crashes.record_restarts(1, 1, MonoMs(1_000));
        assert!(!crashes.is_looping(1, MonoMs(1_000)));
        crashes.record_restarts(1, 1, MonoMs(3_000));
        crashes.record_restarts(1, 0, MonoMs(9_000));
        assert!(crashes.is_looping(1, MonoMs(12_999)));
        assert!(!crashes.is_looping(1, MonoMs(13_000)));
        crashes.record_restarts(1, 1, MonoMs(900_000));
        assert!(!crashes.is_looping(1, MonoMs(900_000)), "long after the last one");
    }

    #[test]
    fn a_replica_keeps_crashing_until_it_has_outlived_its_last_run() {
        let mut crashes = Crashes::default();
        crashes.record_restarts(1, 1, MonoMs(20_000));
        assert!(!crashes.keeps_crashing(1, MonoMs(20_000)));
        crashes.record_restarts(1, 1, MonoMs(40_000));
        assert!(crashes.keeps_crashing(1, MonoMs(79_999)));
        assert!(!crashes.keeps_crashing(1, MonoMs(80_000)));
    }
}
