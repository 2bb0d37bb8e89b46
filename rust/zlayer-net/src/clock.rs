//! Clocks. This clock, `tokio::time::Instant` and all timers use tokio's time, so a test can pause
//! time and expire a long lease instantly. This module also has the exceptions: the wall clock, a
//! clock that counts suspends, and a manual clock for tests whose servers run on their own threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;
use zlayer_core::time::{MonoMs, UnixMs};

/// A monotonic clock that starts at 0 when it is made. Copies show the same time.
#[derive(Debug, Clone, Copy)]
pub struct Clock(Source);

/// What a clock reads, and its reading when the clock was made.
#[derive(Debug, Clone, Copy)]
enum Source {
    Runtime(Instant),
    Other(fn() -> Duration, Duration),
    Manual(&'static AtomicU64, u64),
}

impl Default for Clock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock {
    /// Make a clock that pauses while the machine is suspended, so that a server expires no lease
    /// for time in which it could not listen.
    pub fn new() -> Self {
        Self(Source::Runtime(Instant::now()))
    }

    /// Make a clock that keeps running while the machine is suspended, as a worker's lease does on
    /// the servers.
    pub fn counting_suspends() -> Self {
        Self::reading(since_boot)
    }

    /// Make a clock that advances as `read` does, which must never go back.
    pub fn reading(read: fn() -> Duration) -> Self {
        Self(Source::Other(read, read()))
    }

    /// Make a clock that stands still until `now_ms` is increased. Timers do not follow it.
    pub fn manual(now_ms: &'static AtomicU64) -> Self {
        Self(Source::Manual(now_ms, now_ms.load(Ordering::SeqCst)))
    }

    /// Time since the clock's origin.
    pub fn elapsed(&self) -> Duration {
        match self.0 {
            Source::Runtime(origin) => origin.elapsed(),
            Source::Other(read, origin) => read().saturating_sub(origin),
            Source::Manual(now_ms, origin) => {
                Duration::from_millis(now_ms.load(Ordering::SeqCst).saturating_sub(origin))
            }
        }
    }

    /// Return the milliseconds since the clock was made. Decisions are based on it.
    pub fn now(&self) -> MonoMs {
        MonoMs(self.elapsed().as_millis() as u64)
    }

    /// Return the time until this clock reads `at`, for timers.
    pub fn until(&self, at: MonoMs) -> Duration {
        Duration::from_millis(at.0).saturating_sub(self.elapsed())
    }

    /// Return the wall clock's time. Only for display and for the validity of certificates.
    pub fn unix() -> UnixMs {
        // A clock before 1970 reads as 0: every certificate is then "not yet valid", which is safe.
        UnixMs(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64))
    }
}

/// Return the machine's time since it was booted, suspended or not.
pub fn since_boot() -> Duration {
    // It is never negative.
    clock_gettime(ClockId::Boottime).try_into().unwrap_or_default()
}
