//! Timers for periodic checks. They are aligned to the server's tick, so that an idle thread wakes
//! once for all checks.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The time from which the periods of all checks are counted. Clones share it.
#[derive(Debug, Clone)]
pub struct CheckClock(Arc<Mutex<Instant>>);

/// A periodic timer whose first tick is immediate.
#[derive(Debug)]
pub struct CheckTimer {
    clock: CheckClock,
    period: Duration,
    due: Instant,
}

impl CheckClock {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// Count periods from this tick on. Call this regularly, because a late tick delays all later
    /// ticks.
    pub fn align(&self, tick: Instant) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = tick;
    }

    /// Return the end of the present period: later than now, and at most `period` away.
    pub fn next(&self, period: Duration) -> Instant {
        let origin = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let passed = now.saturating_duration_since(origin).as_nanos() % period.as_nanos().max(1);
        now + period.saturating_sub(Duration::from_nanos(passed as u64))
    }

    /// Make a timer with this period.
    pub fn every(&self, period: Duration) -> CheckTimer {
        CheckTimer { clock: self.clone(), period, due: Instant::now() }
    }
}

impl CheckTimer {
    /// Wait for the next tick. Missed ticks are merged into one.
    pub async fn tick(&mut self) {
        sleep_until(self.due).await;
        self.due = self.clock.next(self.period);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timers_started_at_different_times_align_to_the_same_ticks() {
        let clock = CheckClock::new();
        let start = Instant::now();
        let ms = Duration::from_millis;
        advance(ms(130)).await;
        let mut timer = clock.every(ms(500));
        for elapsed_ms in [130, 500, 1_000] {
            timer.tick().await;
            assert_eq!(start.elapsed(), ms(elapsed_ms));
        }
        advance(ms(70)).await;
        assert_eq!(clock.next(ms(1_000)), start + ms(2_000));
        clock.align(start + ms(1_040));
        assert_eq!(clock.next(ms(500)), start + ms(1_540));
    }
}
