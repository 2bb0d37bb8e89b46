//! The mass-expiry brake. Many silent workers with open connections are more likely this server's fault than theirs,
//! so expiry is held, once, and an alarm is raised.
//!
//! The leases that came due within a window are compared with those that would come due in it if no worker renewed.
//! (A share of all leases would be reached too late in a large cluster: with a TTL of 200 s only 2.5 % of the leases
//! come due in 5 s.) Loaded nodes that do not reconnect all come due together. Nodes whose connection was lost do not
//! count: for them there is a second signal.

use std::collections::VecDeque;

use super::limits::BrakeLimits;
use crate::time::MonoMs;

/// Decision of the brake about a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BrakeDecision {
    /// Expire the batch.
    Pass,
    /// Hold: this batch raised the brake.
    Raise {
        /// Leases that came due in the window.
        due: u64,
        /// End of the hold.
        until: MonoMs,
    },
    /// Hold: the brake was already raised.
    Hold,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BrakeState {
    Armed,
    NodeLease {
        until: MonoMs,
    },
    /// Opened after the hold. Armed again once a window passes below the limit, so that an incident raises one alarm.
    Opened,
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

    /// Decide whether `due` leases may expire now. `turns`: leases that would come due in one window, besides those
    /// that expired in it already.
    pub(super) fn ask(
        &mut self,
        now: MonoMs,
        due: u64,
        turns: u64,
        limits: &BrakeLimits,
    ) -> BrakeDecision {
        self.forget(now, limits);
        let share = (turns + self.sum).saturating_mul(limits.share_percent) / 100;
        let most = limits.leases_min.max(share);
        let in_window = self.sum + due;
        match self.state {
            BrakeState::NodeLease { until } if now < until => return BrakeDecision::Hold,
            BrakeState::NodeLease { .. } if in_window > most => self.state = BrakeState::Opened,
            BrakeState::NodeLease { .. } => self.state = BrakeState::Armed,
            BrakeState::Armed if due > 0 && in_window > most => {
                let until = now.plus(limits.hold_ms);
                self.state = BrakeState::NodeLease { until };
                return BrakeDecision::Raise { due: in_window, until };
            }
            BrakeState::Opened if in_window <= most => self.state = BrakeState::Armed,
            BrakeState::Armed | BrakeState::Opened => {}
        }
        BrakeDecision::Pass
    }

    /// Return whether the brake holds at `now`, so that due leases need not be counted.
    pub(super) fn is_holding(&self, now: MonoMs) -> bool {
        matches!(self.state, BrakeState::NodeLease { until } if now < until)
    }

    /// Count leases that were expired.
    pub(super) fn passed(&mut self, now: MonoMs, expired: u64) {
        if expired > 0 {
            self.recent.push_back((now, expired));
            self.sum += expired;
        }
    }

    /// Return whether the brake is raised.
    pub(super) fn is_held(&self) -> bool {
        matches!(self.state, BrakeState::NodeLease { .. })
    }

    fn forget(&mut self, now: MonoMs, limits: &BrakeLimits) {
        while let Some(&(at, expired)) = self.recent.front()
            && now.since(at) >= limits.window_ms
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

    /// Ask the brake, and count the leases as expired if they may expire.
    fn step(brake: &mut Brake, at: u64, due: u64, turns: u64) -> BrakeDecision {
        let decision = brake.ask(MonoMs(at), due, turns, &LIMITS);
        if decision == BrakeDecision::Pass {
            brake.passed(MonoMs(at), due);
        }
        decision
    }

    #[test]
    fn up_to_ten_are_always_believed() {
        let mut brake = Brake::new();
        for second in 0..10 {
            assert_eq!(step(&mut brake, second * 500, 1, 4), BrakeDecision::Pass);
        }
        assert_eq!(step(&mut brake, 4_800, 0, 4), BrakeDecision::Pass);
        assert!(matches!(step(&mut brake, 4_900, 1, 4), BrakeDecision::Raise { due: 11, .. }));
    }

    #[test]
    fn up_to_the_share_is_believed_and_more_is_held() {
        let mut brake = Brake::new();
        assert_eq!(step(&mut brake, 0, 75, 250), BrakeDecision::Pass);
        // Expired leases no longer come due; they are counted all the same.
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
    fn it_opens_by_itself_and_raises_no_second_alarm_for_the_same_incident() {
        let mut brake = Brake::new();
        assert!(matches!(step(&mut brake, 0, 80, 250), BrakeDecision::Raise { .. }));
        assert_eq!(step(&mut brake, 59_999, 80, 250), BrakeDecision::Hold);
        assert_eq!(step(&mut brake, 60_000, 80, 250), BrakeDecision::Pass);
        assert!(!brake.is_held());
        assert_eq!(step(&mut brake, 61_000, 80, 250), BrakeDecision::Pass);
        // Quiet for a window: the next incident is a new one.
        assert_eq!(step(&mut brake, 70_000, 0, 250), BrakeDecision::Pass);
        assert!(matches!(step(&mut brake, 70_100, 80, 250), BrakeDecision::Raise { .. }));
    }

    #[test]
    fn when_the_silent_ones_came_back_in_time_it_is_armed_again() {
        let mut brake = Brake::new();
        assert!(matches!(step(&mut brake, 0, 80, 250), BrakeDecision::Raise { .. }));
        assert_eq!(step(&mut brake, 60_000, 3, 250), BrakeDecision::Pass);
        assert!(matches!(step(&mut brake, 60_100, 90, 250), BrakeDecision::Raise { .. }));
    }
}
