//! Deliveries of changes to many watches: how long each took, which came twice, which never.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::clock::monotonic_ns;
use crate::histogram::Histogram;

/// Deliveries of one kind of change to all watches.
#[derive(Debug)]
pub struct Deliveries {
    /// Changes that were sent before are none of the run.
    since_ns: u64,
    repeated: AtomicU64,
    latencies: Mutex<Histogram>,
}

/// A change as a watch tells of it.
#[derive(Debug, Clone, Copy)]
pub struct Delivered {
    /// Revision of the change.
    pub revision: u64,
    /// When it was sent to a server, `CLOCK_MONOTONIC`.
    pub sent_ns: u64,
}

/// Position of one watch.
#[derive(Debug, Clone)]
pub struct Position {
    deliveries: Arc<Deliveries>,
    /// Revision up to which all changes are known.
    pub revision: u64,
}

impl Default for Deliveries {
    fn default() -> Self {
        let (repeated, latencies) = Default::default();
        Self { since_ns: monotonic_ns(), repeated, latencies }
    }
}

impl Deliveries {
    fn latencies(&self) -> MutexGuard<'_, Histogram> {
        self.latencies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the number of deliveries; one that was repeated counts once.
    pub(crate) fn count(&self) -> u64 {
        self.latencies().total()
    }

    pub(crate) fn repeated(&self) -> u64 {
        self.repeated.load(Ordering::Relaxed)
    }

    /// Return the times from the sending of each change to each of its deliveries.
    pub(crate) fn times(&self) -> Histogram {
        self.latencies().clone()
    }
}

impl Position {
    /// Start after `revision`, and count into `deliveries`.
    pub fn new(deliveries: &Arc<Deliveries>, revision: u64) -> Self {
        Self { deliveries: Arc::clone(deliveries), revision }
    }

    /// Take the changes of one response, in its order. `is_anew`: the server tells again of all that there is.
    pub fn take(&mut self, changes: impl Iterator<Item = Delivered>, is_anew: bool) {
        let now_ns = monotonic_ns();
        let mut latencies = self.deliveries.latencies();
        for Delivered { revision, sent_ns } in changes {
            let is_known = revision <= self.revision;
            self.revision = self.revision.max(revision);
            if sent_ns < self.deliveries.since_ns {
                continue;
            }
            if !is_known {
                latencies.record(Duration::from_nanos(now_ns.saturating_sub(sent_ns)));
            } else if !is_anew {
                self.deliveries.repeated.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// Make a value that says when it was sent: now.
pub fn value(bytes: usize) -> Vec<u8> {
    format!("{:<bytes$}", monotonic_ns()).into_bytes()
}

/// Read when a value was sent; 0 if it does not say.
pub fn sent_ns(value: &[u8]) -> u64 {
    let digits = value.iter().take_while(|byte| byte.is_ascii_digit());
    digits.fold(0, |number, digit| number * 10 + u64::from(digit - b'0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_counts_once_for_each_watch() {
        let before_ns = monotonic_ns() - 1;
        let deliveries = Arc::<Deliveries>::default();
        let now_ns = monotonic_ns();
        let changes = |revisions: &[u64]| {
            let changes = revisions.iter().map(|&revision| Delivered { revision, sent_ns: now_ns });
            changes.collect::<Vec<_>>().into_iter()
        };
        let (mut first, mut second) =
            (Position::new(&deliveries, 5), Position::new(&deliveries, 5));
        first.take(changes(&[6, 8]), false);
        second.take(changes(&[6]), false);
        assert_eq!((deliveries.count(), deliveries.repeated()), (3, 0));
        first.take(changes(&[8, 9]), false);
        assert_eq!((deliveries.count(), deliveries.repeated()), (4, 1));
        second.take(changes(&[6, 8, 9]), true);
        assert_eq!(
            (deliveries.count(), deliveries.repeated()),
            (6, 1),
            "a list of all is no repeat"
        );
        second.take([Delivered { revision: 10, sent_ns: before_ns }].into_iter(), false);
        assert_eq!((deliveries.count(), second.revision), (6, 10), "it is none of the run");
    }
}
