//! The hold on mass expiry. If many workers with open connections go silent, this server is more
//! likely at fault than they are, so expiry is delayed once, and an alarm is raised.
//!
//! The leases that came due within a window are compared with those that would come due in it if no
//! worker renewed. (A share of all leases would be reached too late in a large cluster: with a TTL
//! of 200 s only 2.5 % of the leases come due in 5 s.) Nodes that were loaded from the control
//! state and do not reconnect all come due together. Nodes whose connection was lost do not count,
//! because the lost connection is independent evidence.

use std::collections::VecDeque;

use super::limits::ExpiryHoldLimits;
use crate::time::MonoMs;

/// Decision of the expiry hold about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldDecision {
    /// Expire the batch.
    Pass,
    /// Delay the expiry. This batch is the one that has triggered the expiry hold.
    Raise {
        /// Number of leases that ran out within the expiry hold's time window.
        due: u64,
        /// End of the hold.
        until: MonoMs,
    },
    /// Delay the expiry, because an earlier batch has triggered the expiry hold.
    Hold,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HoldState {
    Armed,
    Holding {
        until: MonoMs,
    },
    /// The delay has ended. The expiry hold can trigger again only once the number of expiries in a
    /// window is back within the allowed number, so that one incident raises one alarm.
    Released,
}

/// The hold on mass expiry.
#[derive(Debug)]
pub(super) struct ExpiryHold {
    state: HoldState,
    /// Batches that expired within the window: time and number of leases.
    recent: VecDeque<(MonoMs, u64)>,
    sum: u64,
}

impl ExpiryHold {
    pub(super) fn new() -> Self {
        Self { state: HoldState::Armed, recent: VecDeque::new(), sum: 0 }
    }

    /// Decide whether `due` leases may expire now. `expected` is the number of leases that would
    /// come due in one window without renewals, excluding those that have already expired in it.
    pub(super) fn decide(
        &mut self,
        now: MonoMs,
        due: u64,
        expected: u64,
        limits: &ExpiryHoldLimits,
    ) -> HoldDecision {
        self.trim_window(now, limits);
        let share = (expected + self.sum).saturating_mul(limits.share_percent) / 100;
        let allowed = limits.leases_min.max(share);
        let in_window = self.sum + due;
        match self.state {
            HoldState::Holding { until } if now < until => return HoldDecision::Hold,
            HoldState::Holding { .. } if in_window > allowed => self.state = HoldState::Released,
            HoldState::Holding { .. } => self.state = HoldState::Armed,
            HoldState::Armed if due > 0 && in_window > allowed => {
                let until = now.plus(limits.hold_ms);
                self.state = HoldState::Holding { until };
                return HoldDecision::Raise { due: in_window, until };
            }
            HoldState::Released if in_window <= allowed => self.state = HoldState::Armed,
            HoldState::Armed | HoldState::Released => {}
        }
        HoldDecision::Pass
    }

    /// Return whether the expiry hold is delaying expiry at `now`, in which case the caller need
    /// not count the leases that have run out.
    pub(super) fn is_holding(&self, now: MonoMs) -> bool {
        matches!(self.state, HoldState::Holding { until } if now < until)
    }

    /// Record that leases have expired.
    pub(super) fn record_expired(&mut self, now: MonoMs, expired: u64) {
        if expired > 0 {
            self.recent.push_back((now, expired));
            self.sum += expired;
        }
    }

    /// Return whether the expiry hold is raised.
    pub(super) fn is_held(&self) -> bool {
        matches!(self.state, HoldState::Holding { .. })
    }

    fn trim_window(&mut self, now: MonoMs, limits: &ExpiryHoldLimits) {
        while let Some(&(expired_at, expired)) = self.recent.front()
            && now.since(expired_at) >= limits.window_ms
        {
            self.recent.pop_front();
            self.sum -= expired;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ExpiryHoldLimits =
        ExpiryHoldLimits { leases_min: 10, share_percent: 30, window_ms: 5_000, hold_ms: 60_000 };

    /// Consult the expiry hold, and record the leases as expired if it allows that.
    fn step(expiry_hold: &mut ExpiryHold, now_ms: u64, due: u64, expected: u64) -> HoldDecision {
        let decision = expiry_hold.decide(MonoMs(now_ms), due, expected, &LIMITS);
        if decision == HoldDecision::Pass {
            expiry_hold.record_expired(MonoMs(now_ms), due);
        }
        decision
    }

    #[test]
    fn up_to_ten_leases_may_always_expire() {
        let mut expiry_hold = ExpiryHold::new();
        for second in 0..10 {
            assert_eq!(step(&mut expiry_hold, second * 500, 1, 4), HoldDecision::Pass);
        }
        assert_eq!(step(&mut expiry_hold, 4_800, 0, 4), HoldDecision::Pass);
        assert!(matches!(step(&mut expiry_hold, 4_900, 1, 4), HoldDecision::Raise { due: 11, .. }));
    }

    #[test]
    fn leases_expire_up_to_the_share_and_are_held_beyond_it() {
        let mut expiry_hold = ExpiryHold::new();
        assert_eq!(step(&mut expiry_hold, 0, 75, 250), HoldDecision::Pass);
        // Expired leases no longer come due, but they still count.
        assert_eq!(
            step(&mut expiry_hold, 100, 1, 175),
            HoldDecision::Raise { due: 76, until: MonoMs(60_100) }
        );
        assert!(expiry_hold.is_held());
        assert_eq!(step(&mut expiry_hold, 200, 40, 175), HoldDecision::Hold);
    }

    #[test]
    fn old_expiries_leave_the_window() {
        let mut expiry_hold = ExpiryHold::new();
        assert_eq!(step(&mut expiry_hold, 0, 75, 250), HoldDecision::Pass);
        assert_eq!(step(&mut expiry_hold, 5_000, 75, 250), HoldDecision::Pass);
    }

    #[test]
    fn the_expiry_hold_releases_automatically_and_raises_one_alarm_per_incident() {
        let mut expiry_hold = ExpiryHold::new();
        assert!(matches!(step(&mut expiry_hold, 0, 80, 250), HoldDecision::Raise { .. }));
        assert_eq!(step(&mut expiry_hold, 59_999, 80, 250), HoldDecision::Hold);
        assert_eq!(step(&mut expiry_hold, 60_000, 80, 250), HoldDecision::Pass);
        assert!(!expiry_hold.is_held());
        assert_eq!(step(&mut expiry_hold, 61_000, 80, 250), HoldDecision::Pass);
        // After a quiet window, the next incident raises a new alarm.
        assert_eq!(step(&mut expiry_hold, 70_000, 0, 250), HoldDecision::Pass);
        assert!(matches!(step(&mut expiry_hold, 70_100, 80, 250), HoldDecision::Raise { .. }));
    }

    #[test]
    fn the_expiry_hold_is_armed_again_if_the_workers_return_during_the_hold() {
        let mut expiry_hold = ExpiryHold::new();
        assert!(matches!(step(&mut expiry_hold, 0, 80, 250), HoldDecision::Raise { .. }));
        assert_eq!(step(&mut expiry_hold, 60_000, 3, 250), HoldDecision::Pass);
        assert!(matches!(step(&mut expiry_hold, 60_100, 90, 250), HoldDecision::Raise { .. }));
    }
}
