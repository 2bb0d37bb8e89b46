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
    /// Records that wait for the writer.
    pub waiting: u64,
    /// Bytes of all segments on disk, without the zeros that the newest has written ahead.
    pub log_bytes: u64,
    /// Attempts to remove a segment that failed. Each is repeated with the next purge.
    pub purges_failed: u64,
    /// Times of all syncs of record data.
    pub fsync: Histogram,
    /// Median time of a sync, microseconds.
    pub fsync_p50_us: u64,
    /// 99th percentile of the time of a sync, microseconds.
    pub fsync_p99_us: u64,
}

/// The counters that the writer updates.
#[derive(Debug, Default)]
pub(crate) struct Meters {
    pub(crate) appended: AtomicU64,
    pub(crate) log_bytes: AtomicU64,
    pub(crate) purges_failed: AtomicU64,
    pub(crate) fsync: Latency,
    /// When the writer began what it does now.
    pub(crate) working_since: Mutex<Option<Instant>>,
}

impl Meters {
    /// Notes that the writer begins to work, or has ended that.
    pub(crate) fn set_working_since(&self, since: Option<Instant>) {
        *self.working_since.lock().unwrap_or_else(PoisonError::into_inner) = since;
    }

    /// Returns how long the writer has been at what it does now; zero if it waits for work.
    pub(crate) fn working_for(&self) -> Duration {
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
