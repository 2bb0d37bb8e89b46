//! A clock that counts only the time in which a server was running. Election timeouts use it.
//!
//! A server that was stopped, swapped out or starved could not have heard the others meanwhile. If
//! that time counted, three servers on one stalled host would each wake up to find their leader
//! overdue.
//!
//! Running time never passes faster than real time. So a promise to wait is kept in real time too,
//! but a lease that the server holds must be measured in real time: see [`leader_lease_remaining`].

use std::time::Duration;

/// How late a server may be before its clock stops. Timers on an idle machine are late by a
/// millisecond or two.
pub const LATENESS_MAX: Duration = Duration::from_millis(20);

/// Time after a heartbeat for which every follower refuses to vote for another leader, whatever its
/// release and its election timeout.
pub const PROMISE_MIN: Duration = Duration::from_millis(350);

/// A clock that runs only up to the moment at which its owner has promised to check in again.
///
/// Real times are the time since an arbitrary origin, and must not decrease from one call to the
/// next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunningClock {
    /// Real time at which the clock stops; `None` before the first check-in.
    stops_at: Option<Duration>,
    /// Length of all stalls that have ended.
    stalled: Duration,
}

impl RunningClock {
    /// A clock that runs freely until its first check-in.
    pub const START: Self = Self { stops_at: None, stalled: Duration::ZERO };

    /// Return the running time at a real time.
    pub fn now(&self, real: Duration) -> Duration {
        self.stops_at.map_or(real, |stop| real.min(stop)).saturating_sub(self.stalled)
    }

    /// Record that the owner is running, and will check in again after `next`. Returns how long the
    /// clock was stopped.
    pub fn check_in(&mut self, real: Duration, next: Duration) -> Duration {
        let stall = self.stops_at.map_or(Duration::ZERO, |stop| real.saturating_sub(stop));
        self.stalled += stall;
        self.stops_at = self.stops_at.max(Some(real + next + LATENESS_MAX));
        stall
    }
}

/// Return the remaining time during which no other leader can be elected. `real_age` is the age of
/// a heartbeat that a quorum has acknowledged.
///
/// `promise` is how long this server itself would refuse to vote for other candidates after a
/// heartbeat. The other servers may be configured for less, so at most `PROMISE_MIN` counts.
pub fn leader_lease_remaining(real_age: Duration, promise: Duration) -> Option<Duration> {
    promise.min(PROMISE_MIN).checked_sub(real_age)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn the_clock_of_a_punctual_server_shows_real_time() {
        let mut clock = RunningClock::START;
        assert_eq!(clock.now(ms(5_000)), ms(5_000));
        for real_ms in (5_000..9_000).step_by(60) {
            assert_eq!(clock.check_in(ms(real_ms), ms(50)), Duration::ZERO);
            assert_eq!(clock.now(ms(real_ms + 55)), ms(real_ms + 55));
        }
    }

    #[test]
    fn a_stall_does_not_count_whether_the_clock_is_read_before_or_after_the_check_in() {
        let mut clock = RunningClock::START;
        clock.check_in(ms(1_000), ms(50));
        assert_eq!(clock.now(ms(6_000)), ms(1_070));
        assert_eq!(clock.check_in(ms(6_000), ms(50)), ms(4_930));
        assert_eq!(clock.now(ms(6_000)), ms(1_070));
        assert_eq!(clock.now(ms(6_030)), ms(1_100));
    }

    #[test]
    fn an_early_check_in_does_not_shorten_an_earlier_promise() {
        let mut clock = RunningClock::START;
        clock.check_in(ms(0), ms(500));
        clock.check_in(ms(10), ms(50));
        assert_eq!(clock.now(ms(500)), ms(500));
    }

    #[test]
    fn a_leader_relies_only_on_what_every_server_promises() {
        assert_eq!(leader_lease_remaining(ms(100), ms(5_000)), Some(ms(250)));
        assert_eq!(leader_lease_remaining(ms(100), ms(175)), Some(ms(75)));
        assert_eq!(leader_lease_remaining(ms(351), ms(5_000)), None);
    }
}
