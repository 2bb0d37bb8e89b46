//! The mass-expiry brake. If many workers with open connections go silent, this server is more
//! likely at fault than they are, so expiry is delayed once, and an alarm is raised.
//!
//! The leases that came due within a window are compared with those that would come due in it if no
//! worker renewed. (A share of all leases would be reached too late in a large cluster: with a TTL
//! of 200 s only 2.5 % of the leases come due in 5 s.) Nodes that were loaded from the control
//! state and do not reconnect all come due together. Nodes whose connection was lost do not count,
//! because the lost connection is independent evidence.

use std::collections::VecDeque;

use super::limits::BrakeLimits;
use crate::time::MonoMs;

/// Decision of the brake about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BrakeDecision {
    /// Expire the batch.
    Pass,
    /// Delay the expiry. This batch is the one that has triggered the brake.
    Raise {
        /// Number of leases that ran out within the brake's time window.
        due: u64,
        /// End of the hold.
        until: MonoMs,
    },
    /// Delay the expiry, because an earlier batch has triggered the brake.
    Hold,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BrakeState {
    Armed,
    Holding {
        until: MonoMs,
    },
    /// The delay has ended. The brake can trigger again only once the number of expiries in a
    /// window is back within the allowed number, so that one incident raises one alarm.
    Released,
}

/// The mass-expiry brake.
#[derive(Debug)]
pub(super) struct Brake {
    state: BrakeState,
    /// Batches that expired within the window: time and number of leases.
    recent: VecDeque<(MonoMs, u64)>,
    sum: u64,
}

impl Brake {
    pub(super) fn new() -> Self {
        Self { state: BrakeState::Armed, recent: VecDeque::new(), sum: 0 }
    }

    /// Decide whether `due` leases may expire now. `expected` is the number of leases that would
    /// come due in one window without renewals, excluding those that have already expired in it.
    pub(super) fn decide(
        &mut self,
        now: MonoMs,
        due: u64,
        expected: u64,
        limits: &BrakeLimits,
    ) -> BrakeDecision {
        self.trim_window(now, limits);
        let share = (expected + self.sum).saturating_mul(limits.share_percent) / 100;
        let allowed = limits.leases_min.max(share);
        let in_window = self.sum + due;
        match self.state {
            BrakeState::Holding { until } if now < until => return BrakeDecision::Hold,
            BrakeState::Holding { .. } if in_window > allowed => self.state = BrakeState::Released,
            BrakeState::Holding { .. } => self.state = BrakeState::Armed,
            BrakeState::Armed if due > 0 && in_window > allowed => {
                let until = now.plus(limits.hold_ms);
                self.state = BrakeState::Holding { until };
                return BrakeDecision::Raise { due: in_window, until };
            }
            BrakeState::Released if in_window <= allowed => self.state = BrakeState::Armed,
            BrakeState::Armed | BrakeState::Released => {}
        }
        BrakeDecision::Pass
    }

    /// Return whether the brake is delaying expiry at `now`, in which case the caller need not
    /// count the leases that have run out.
    pub(super) fn is_holding(&self, now: MonoMs) -> bool {
        matches!(self.state, BrakeState::Holding { until } if now < until)
    }

    /// Record that leases have expired.
    pub(super) fn record_expired(&mut self, now: MonoMs, expired: u64) {
        if expired > 0 {
            self.recent.push_back((now, expired));
            self.sum += expired;
        }
    }

    /// Return whether the brake is raised.
    pub(super) fn is_held(&self) -> bool {
        matches!(self.state, BrakeState::Holding { .. })
    }

    fn trim_window(&mut self, now: MonoMs, limits: &BrakeLimits) {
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

    const LIMITS: BrakeLimits =
        BrakeLimits { leases_min: 10, share_percent: 30, window_ms: 5_000, hold_ms: 60_000 };

    /// Consult the brake, and record the leases as expired if it allows that.
    fn step(brake: &mut Brake, now_ms: u64, due: u64, expected: u64) -> BrakeDecision {
        let decision = brake.decide(MonoMs(now_ms), due, expected, &LIMITS);
        if decision == BrakeDecision::Pass {
            brake.record_expired(MonoMs(now_ms), due);
        }
        decision
    }

    #[test]
    fn up_to_ten_leases_may_always_expire() {
        let mut brake = Brake::new();
        for second in 0..10 {
            assert_eq!(step(&mut brake, second * 500, 1, 4), BrakeDecision::Pass);
        }
        assert_eq!(step(&mut brake, 4_800, 0, 4), BrakeDecision::Pass);
        assert!(matches!(step(&mut brake, 4_900, 1, 4), BrakeDecision::Raise { due: 11, .. }));
    }

    #[test]
    fn leases_expire_up_to_the_share_and_are_held_beyond_it() {
        let mut brake = Brake::new();
        assert_eq!(step(&mut brake, 0, 75, 250), BrakeDecision::Pass);
        // Expired leases no longer come due, but they still count.
        assert_eq!(
            step(&mut brake, 100, 1, 175),
            BrakeDecision::Raise { due: 76, until: MonoMs(60_100) }
        );
        assert!(brake.is_held());
        assert_eq!(step(&mut brake, 200, 40, 175), BrakeDecision::Hold);
    }

    #[test]
    fn old_expiries_leave_the_window() {
        let mut brake = Brake::new();
        assert_eq!(step(&mut brake, 0, 75, 250), BrakeDecision::Pass);
        assert_eq!(step(&mut brake, 5_000, 75, 250), BrakeDecision::Pass);
    }

    #[test]
    fn the_brake_releases_automatically_and_raises_one_alarm_per_incident() {
        let mut brake = Brake::new();
        assert!(matches!(step(&mut brake, 0, 80, 250), BrakeDecision::Raise { .. }));
        assert_eq!(step(&mut brake, 59_999, 80, 250), BrakeDecision::Hold);
        assert_eq!(step(&mut brake, 60_000, 80, 250), BrakeDecision::Pass);
        assert!(!brake.is_held());
        assert_eq!(step(&mut brake, 61_000, 80, 250), BrakeDecision::Pass);
        // After a quiet window, the next incident raises a new alarm.
        assert_eq!(step(&mut brake, 70_000, 0, 250), BrakeDecision::Pass);
        assert!(matches!(step(&mut brake, 70_100, 80, 250), BrakeDecision::Raise { .. }));
    }

    #[test]
    fn the_brake_is_armed_again_if_the_workers_return_during_the_hold() {
        let mut brake = Brake::new();
        assert!(matches!(step(&mut brake, 0, 80, 250), BrakeDecision::Raise { .. }));
        assert_eq!(step(&mut brake, 60_000, 3, 250), BrakeDecision::Pass);
        assert!(matches!(step(&mut brake, 60_100, 90, 250), BrakeDecision::Raise { .. }));
    }
}
