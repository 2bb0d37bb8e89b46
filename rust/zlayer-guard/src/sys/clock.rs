//! The two clocks, and the one timer of the event loop.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};

use crate::policy::Now;

/// Reads both clocks.
pub(crate) fn now() -> Now {
    let boot = clock_gettime(ClockId::Boottime);
    let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Now {
        boot: boot.tv_sec as u64 * 1_000 + boot.tv_nsec as u64 / 1_000_000,
        unix: unix.as_millis() as u64,
    }
}

/// A timer on `CLOCK_BOOTTIME`, so that time spent in a suspend counts towards its deadline.
pub(crate) struct Timer {
    fd: OwnedFd,
    armed: Option<u64>,
}

impl Timer {
    pub(crate) fn new() -> std::io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Self { fd: timerfd_create(TimerfdClockId::Boottime, flags)?, armed: None })
    }

    /// Arms the timer for `at`, or disarms it.
    pub(crate) fn arm(&mut self, at: Option<u64>) -> std::io::Result<()> {
        if self.armed == at {
            return Ok(());
        }
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        // An all-zero value disarms the timer, so a deadline of 0 becomes 1.
        let value = at.map_or(zero, |at| {
            let at = at.max(1);
            Timespec { tv_sec: (at / 1_000) as i64, tv_nsec: (at % 1_000) as i64 * 1_000_000 }
        });
        let spec = Itimerspec { it_interval: zero, it_value: value };
        timerfd_settime(&self.fd, TimerfdTimerFlags::ABSTIME, &spec)?;
        self.armed = at;
        Ok(())
    }

    /// Acknowledges that the timer has fired.
    pub(crate) fn fired(&mut self) {
        let mut ticks = [0_u8; 8];
        // Nothing to read means that it was armed anew meanwhile.
        let _ = rustix::io::read(&self.fd, &mut ticks);
        self.armed = None;
    }
}

impl AsFd for Timer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
