//! The one place of this crate that reads a clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use zlayer_core::time::{MonoMs, UnixMs};

/// A monotonic clock that starts at 0 when it is made. Copies show the same time.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    read: fn() -> Duration,
    origin: Duration,
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock {
    /// Make a clock that stands still while the machine is suspended: a server judges nobody by time in which it heard nothing.
    pub fn new() -> Self {
        Self::reading(|| read(ClockId::Monotonic))
    }

    /// Make a clock that goes on while the machine is suspended, as a worker's lease does on the servers.
    pub fn counting_suspends() -> Self {
        Self::reading(since_boot)
    }

    /// Make a clock that advances as `read` does, which must never go back.
    pub fn reading(read: fn() -> Duration) -> Self {
        Self { read, origin: read() }
    }

    fn elapsed(&self) -> Duration {
        (self.read)().saturating_sub(self.origin)
    }

    /// Return the milliseconds since the clock was made. Decisions are based on it.
    pub fn now(&self) -> MonoMs {
        MonoMs(self.elapsed().as_millis() as u64)
    }

    /// Return the time until this clock reads `at`, for timers.
    pub fn until(&self, at: MonoMs) -> Duration {
        Duration::from_millis(at.0).saturating_sub(self.elapsed())
    }

    /// Return the wall clock's time. Only for people and for the validity of certificates.
    pub fn unix() -> UnixMs {
        // A clock before 1970 reads as 0: every certificate is then "not yet valid", which is safe.
        UnixMs(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64))
    }
}

/// Return the machine's time since it was booted, suspended or not.
pub(crate) fn since_boot() -> Duration {
    read(ClockId::Boottime)
}

fn read(clock: ClockId) -> Duration {
    // Neither clock is ever negative.
    clock_gettime(clock).try_into().unwrap_or_default()
}
