//! openraft's clock, which stops while the engine is stalled: see
//! [`zlayer_core::servers::running_time`].
//!
//! openraft reads the time through a function without arguments, so all engines of a process share one clock.

use std::cell::Cell;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use zlayer_core::servers::running_time::RunningClock;

static CLOCK: Mutex<RunningClock> = Mutex::new(RunningClock::START);

thread_local! {
    /// The moment that this thread reads instead of the clock, within [`RunningInstant::as_of`].
    static AS_OF: Cell<Option<RunningInstant>> = const { Cell::new(None) };
}

/// Lock the clock, and then read the real time, so that the clock sees real times in order.
fn clock() -> (MutexGuard<'static, RunningClock>, Instant, Duration) {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    let clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let origin = *ORIGIN.get_or_init(Instant::now);
    (clock, origin, origin.elapsed())
}

/// Keep the clock running until the next call, which is due after `next`. Returns for how long it had stopped.
pub(crate) fn check_in(next: Duration) -> Duration {
    let (mut clock, _, real) = clock();
    clock.check_in(real, next)
}

/// A moment in running time. Differences and `elapsed` exclude stalls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RunningInstant {
    running: Instant,
    /// The same moment in real time. It also orders the moments within one stall.
    real: Instant,
}

impl RunningInstant {
    /// Return the time since this moment, stalls included.
    pub(crate) fn real_elapsed(&self) -> Duration {
        self.real.elapsed()
    }

    /// Call `work` with `moment` as this thread's current time. With `None`, the clock is used.
    pub(crate) fn as_of<T>(moment: Option<Self>, work: impl FnOnce() -> T) -> T {
        /// Restores the previous value even after a panic, since the thread continues with other tasks.
        struct Restore(Option<RunningInstant>);
        impl Drop for Restore {
            fn drop(&mut self) {
                AS_OF.set(self.0);
            }
        }
        let _restore = Restore(AS_OF.replace(moment));
        work()
    }
}

impl openraft::Instant for RunningInstant {
    fn now() -> Self {
        if let Some(moment) = AS_OF.get() {
            return moment;
        }
        let (clock, origin, real) = clock();
        Self { running: origin + clock.now(real), real: origin + real }
    }

    fn checked_add(&self, time: Duration) -> Option<Self> {
        Some(Self { running: self.running.checked_add(time)?, real: self.real.checked_add(time)? })
    }

    fn checked_sub(&self, time: Duration) -> Option<Self> {
        Some(Self { running: self.running.checked_sub(time)?, real: self.real.checked_sub(time)? })
    }
}

impl Add<Duration> for RunningInstant {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self { running: self.running + time, real: self.real + time }
    }
}

impl Sub<Duration> for RunningInstant {
    type Output = Self;

    #[allow(clippy::unchecked_time_subtraction)] // As for the standard instants, which can be negative on Linux.
    fn sub(self, time: Duration) -> Self {
        Self { running: self.running - time, real: self.real - time }
    }
}

impl Sub for RunningInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.running.saturating_duration_since(earlier.running)
    }
}

impl AddAssign<Duration> for RunningInstant {
    fn add_assign(&mut self, time: Duration) {
        *self = *self + time;
    }
}

impl SubAssign<Duration> for RunningInstant {
    fn sub_assign(&mut self, time: Duration) {
        *self = *self - time;
    }
}
