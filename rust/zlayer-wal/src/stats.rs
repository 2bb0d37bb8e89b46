//! Counters of a running log.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::latency::{Histogram, Latency};

/// Counters of a log since it was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WalStats {
    /// Records made durable.
    pub appended: u64,
    /// Number of queued records.
    pub waiting: u64,
    /// Bytes of all segments on disk, without preallocated zeros.
    pub log_bytes: u64,
    /// Failed attempts to remove a segment. The next purge retries.
    pub purges_failed: u64,
    /// Durations of all syncs of records.
    pub fsync: Histogram,
    /// Median duration of a sync, in microseconds.
    pub fsync_p50_us: u64,
    /// 99th percentile of a sync's duration, in microseconds.
    pub fsync_p99_us: u64,
}

/// The counters that the writer updates.
#[derive(Debug, Default)]
pub(crate) struct Meters {
    pub(crate) appended: AtomicU64,
    pub(crate) log_bytes: AtomicU64,
    pub(crate) purges_failed: AtomicU64,
    pub(crate) fsync: Latency,
    /// When the writer's current operation started; `None` while it is idle.
    pub(crate) working_since: Mutex<Option<Instant>>,
}

impl Meters {
    pub(crate) fn set_working_since(&self, since: Option<Instant>) {
        *self.working_since.lock().unwrap_or_else(PoisonError::into_inner) = since;
    }

    /// Returns how long the writer's current operation has been running; zero while it is idle.
    pub(crate) fn current_operation_duration(&self) -> Duration {
        let since = *self.working_since.lock().unwrap_or_else(PoisonError::into_inner);
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(crate) fn read(&self) -> WalStats {
        WalStats {
            waiting: 0,
            appended: self.appended.load(Ordering::Relaxed),
            log_bytes: self.log_bytes.load(Ordering::Relaxed),
            purges_failed: self.purges_failed.load(Ordering::Relaxed),
            fsync: self.fsync.histogram(),
            fsync_p50_us: self.fsync.quantile_us(50),
            fsync_p99_us: self.fsync.quantile_us(99),
        }
    }
}
