//! Detection of pauses of this server by late ticks, and the time up to which leases may be
//! expired.
//!
//! The process that expires leases also reads the beats. If it was stopped, starved or blocked, the
//! beats of that time wait in the sockets: the gap is no evidence against any worker. (etcd lost
//! leases that way: etcd-io/etcd#12528, #15247.)

use std::collections::VecDeque;

use super::limits::LivenessLimits;
use crate::time::MonoMs;

/// Tracks tick times to detect pauses of this server.
#[derive(Debug, Default)]
pub(super) struct TickWatch {
    last: Option<MonoMs>,
    hold_until: MonoMs,
    /// Times of the ticks at which due leases were checked. The first entry is the newest check
    /// that is at least `confirm_ms` old, if there is one.
    checks: VecDeque<MonoMs>,
    /// Longest delay of a tick, milliseconds.
    pub(super) lag_ms_max: u64,
}

impl TickWatch {
    /// Record the time of an event, and return how many milliseconds to add to every deadline. If
    /// the next tick is overdue by more than `late_tick_ms`, the result is the whole gap since the
    /// last tick. Otherwise it is 0.
    pub(super) fn observe(&mut self, now: MonoMs, limits: &LivenessLimits) -> u64 {
        let Some(last) = self.last else {
            self.last = Some(now);
            return 0;
        };
        let gap_ms = now.since(last);
        let lag_ms = gap_ms.saturating_sub(limits.tick_ms);
        self.lag_ms_max = self.lag_ms_max.max(lag_ms);
        if lag_ms <= limits.late_tick_ms {
            return 0;
        }
        self.last = Some(now);
        self.hold_until = now.plus(limits.drain_hold_ms);
        self.checks.clear();
        gap_ms
    }

    /// Record a tick at `now`. Returns the time up to which due leases may be expired; `None` while
    /// the sockets are being drained.
    pub(super) fn record_tick(&mut self, now: MonoMs, limits: &LivenessLimits) -> Option<MonoMs> {
        self.last = Some(self.last.map_or(now, |last| last.max(now)));
        // One entry per half tick is precise enough, and bounds the queue when a backlog causes
        // immediate ticks.
        if self.checks.back().is_none_or(|&newest| now.since(newest) * 2 >= limits.tick_ms) {
            self.checks.push_back(now);
        }
        let old_enough = |check: MonoMs| now.since(check) >= limits.confirm_ms;
        while self.checks.get(1).is_some_and(|&second| old_enough(second)) {
            self.checks.pop_front();
        }
        if now < self.hold_until {
            return None;
        }
        self.checks.front().copied().filter(|&check| old_enough(check))
    }

    /// Return when the next tick is planned; `None` before the first event.
    pub(super) fn next(&self, limits: &LivenessLimits) -> Option<MonoMs> {
        self.last.map(|last| last.plus(limits.tick_ms))
    }

    /// Return the time of the last tick.
    pub(super) fn last(&self) -> Option<MonoMs> {
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticks(watch: &mut TickWatch, times: impl IntoIterator<Item = u64>) -> Option<MonoMs> {
        let limits = LivenessLimits::default();
        times.into_iter().fold(None, |_, now_ms| {
            watch.observe(MonoMs(now_ms), &limits);
            watch.record_tick(MonoMs(now_ms), &limits)
        })
    }

    #[test]
    fn a_lease_is_checked_twice_before_it_expires() {
        let mut watch = TickWatch::default();
        assert_eq!(ticks(&mut watch, [1_000, 1_100, 1_200]), None);
        assert_eq!(ticks(&mut watch, [1_300]), Some(MonoMs(1_000)));
        assert_eq!(ticks(&mut watch, [1_400]), Some(MonoMs(1_100)));
    }

    #[test]
    fn the_second_check_is_at_most_one_late_tick_after_the_first() {
        // The worst case that does not count as a pause: each tick is late by `late_tick_ms`.
        let limits = LivenessLimits::default();
        let step = limits.tick_ms + limits.late_tick_ms;
        let mut watch = TickWatch::default();
        for tick in 0..100 {
            let now = MonoMs(1_000 + tick * step);
            assert_eq!(watch.observe(now, &limits), 0);
            if let Some(horizon) = watch.record_tick(now, &limits) {
                // A lease that ended right after the horizon is expired by the next tick.
                assert!(now.since(horizon) <= step, "{}", now.since(horizon));
            }
        }
    }

    #[test]
    fn a_gap_beyond_the_limit_is_reported_once_in_full() {
        let limits = LivenessLimits::default();
        let mut watch = TickWatch::default();
        ticks(&mut watch, [1_000]);
        assert_eq!(watch.observe(MonoMs(1_600), &limits), 0);
        assert_eq!(watch.observe(MonoMs(61_000), &limits), 60_000);
        assert_eq!(watch.observe(MonoMs(61_000), &limits), 0);
        assert_eq!(watch.lag_ms_max, 59_900);
    }

    #[test]
    fn after_a_gap_nothing_expires_until_the_sockets_are_drained() {
        let mut watch = TickWatch::default();
        ticks(&mut watch, (1_000..2_000).step_by(100));
        assert_eq!(ticks(&mut watch, [61_000, 61_100, 61_200]), None);
        assert_eq!(ticks(&mut watch, [61_300]), Some(MonoMs(61_000)));
    }

    #[test]
    fn rapid_ticks_keep_the_queue_of_checks_short() {
        let mut watch = TickWatch::default();
        ticks(&mut watch, (1_000..3_000).map(|ms| ms / 10 * 10));
        assert!(watch.checks.len() <= 8, "{}", watch.checks.len());
    }
}
