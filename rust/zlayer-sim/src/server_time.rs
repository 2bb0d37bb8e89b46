//! The two clocks by which the invariants measure the server.
//!
//! A lease is measured in *awake time*, which leaves out the server's sleeps. The server's
//! promptness is measured in *working time*, which leaves out the delays that the design excuses,
//! such as pauses and slow commits. The expiry holds are summed separately.

use crate::Ms;
use crate::fact::Fact;

/// Shortest stop that the server must detect as a sleep: the tick interval plus the limit for a
/// late tick.
pub(crate) const SLEEP_MIN_MS: u64 = 600;
/// Excused time after a sleep: the gap before it, draining the sockets, the second check.
const AFTER_SLEEP_MS: u64 = 1_000;
/// Excused time after slow commits: two commits and a tick.
const AFTER_BUSY_MS: u64 = 400;

/// Totals of the time that each clock leaves out, computed from the facts.
#[derive(Debug, Default, Clone)]
pub(crate) struct ServerTime {
    now: Ms,
    /// Time at which the server was stopped; `None` while it runs.
    stopped_at: Option<Ms>,
    slept: u64,
    excused: u64,
    /// Time asleep that the engine may not have detected yet, because it has not ticked since.
    unticked: u64,
    busy: Interval,
    expiry_hold: Interval,
    /// End of the last sleep.
    slept_at: Ms,
    /// End of the last stop of any length.
    resumed_at: Ms,
    booted_at: Ms,
}

/// Total length of intervals: those that have ended, and the current one.
#[derive(Debug, Default, Clone)]
struct Interval {
    past: u64,
    from: Ms,
    until: Ms,
}

impl Interval {
    fn extend(&mut self, now: Ms, until: Ms) {
        if now >= self.until {
            self.past += self.until - self.from;
            self.from = now;
            self.until = now;
        }
        self.until = self.until.max(until);
    }

    fn sum(&self, now: Ms) -> u64 {
        self.past + (now.min(self.until) - self.from)
    }
}

impl ServerTime {
    /// Update the clocks from a fact, before any invariant sees it.
    pub(crate) fn observe(&mut self, now: Ms, fact: &Fact) {
        self.now = now;
        match *fact {
            Fact::Stopped => self.stopped_at = Some(now),
            Fact::Slept { ms } => {
                self.stopped_at = None;
                self.slept += if ms > SLEEP_MIN_MS { ms } else { 0 };
                self.unticked += ms + if ms > SLEEP_MIN_MS / 4 { AFTER_SLEEP_MS } else { 0 };
                self.resumed_at = now;
                if ms > SLEEP_MIN_MS {
                    self.slept_at = now;
                }
            }
            // A late tick together with a stutter may be mistaken for a sleep.
            Fact::TickLate { ms } => self.unticked += ms + 200,
            Fact::Ticked { .. } => self.excused += std::mem::take(&mut self.unticked),
            Fact::Busy { until } => self.busy.extend(now, until + AFTER_BUSY_MS),
            Fact::Alarm { until, .. } => self.expiry_hold.extend(now, until),
            Fact::Died => self.stopped_at = None,
            Fact::Booted => self.booted_at = now,
            _ => {}
        }
    }

    /// Return the simulated time minus the pauses of the server's process. Time in which no server
    /// process exists is not subtracted, because a worker's lease keeps running then.
    pub(crate) fn awake(&self) -> u64 {
        self.stopped_at.unwrap_or(self.now) - self.slept
    }

    /// Return the working time, in which the server could make and commit decisions.
    pub(crate) fn working(&self) -> i64 {
        self.working_at_renewal() - self.unticked as i64
    }

    /// Return [`Self::working`] for a lease that is renewed now, which a sleep extends if the
    /// engine has not detected it yet.
    pub(crate) fn working_at_renewal(&self) -> i64 {
        let lost = self.excused + self.busy.sum(self.now);
        self.stopped_at.unwrap_or(self.now) as i64 - lost as i64
    }

    /// Return the total time for which expiry was held.
    pub(crate) fn expiry_held(&self) -> i64 {
        self.expiry_hold.sum(self.now) as i64
    }

    /// Return how long the server has been up and awake without interruption.
    pub(crate) fn uninterrupted_ms(&self) -> u64 {
        self.now - self.resumed_at.max(self.booted_at)
    }

    /// Return the time since the server's last sleep, or since the beginning.
    pub(crate) fn since_sleep_ms(&self) -> u64 {
        self.now - self.slept_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(times: &mut ServerTime, now: Ms, fact: Fact) -> (u64, i64) {
        times.observe(now, &fact);
        (times.awake(), times.working())
    }

    #[test]
    fn awake_time_excludes_a_sleep_but_includes_a_stutter() {
        let mut times = ServerTime::default();
        assert_eq!(at(&mut times, 10_000, Fact::Audit), (10_000, 10_000));
        at(&mut times, 10_000, Fact::Stopped);
        assert_eq!(at(&mut times, 13_000, Fact::Audit), (10_000, 10_000));
        assert_eq!(at(&mut times, 15_000, Fact::Slept { ms: 5_000 }), (10_000, 9_000));
        assert_eq!(at(&mut times, 15_050, Fact::Ticked { decisions: 0 }), (10_050, 9_050));
        assert_eq!(at(&mut times, 16_000, Fact::Slept { ms: 100 }), (11_000, 9_900));
    }

    #[test]
    fn slow_commits_and_the_expiry_hold_are_excused_for_their_duration() {
        let mut times = ServerTime::default();
        at(&mut times, 1_000, Fact::Busy { until: 3_000 });
        assert_eq!(at(&mut times, 2_000, Fact::Audit), (2_000, 1_000));
        at(&mut times, 2_500, Fact::Busy { until: 2_600 });
        assert_eq!(at(&mut times, 9_000, Fact::Audit), (9_000, 9_000 - 2_400));
        at(&mut times, 10_000, Fact::Busy { until: 10_600 });
        assert_eq!(at(&mut times, 12_000, Fact::Audit).1, 12_000 - 2_400 - 1_000);
        at(&mut times, 20_000, Fact::Alarm { due: 11, until: 80_000 });
        at(&mut times, 90_000, Fact::Audit);
        assert_eq!(times.expiry_held(), 60_000);
    }
}
