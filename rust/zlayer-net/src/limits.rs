//! Limits on the number and the rate of connections and requests, in total and per source address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use zlayer_core::time::MonoMs;

use crate::admission::source_address;

/// Counts open connections, and limits them in total and per source address.
#[derive(Debug)]
pub struct ConnectionLimit {
    total_max: usize,
    source_max: usize,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    total: usize,
    by_source: HashMap<IpAddr, usize>,
}

/// One admitted connection; dropping it frees its place.
#[derive(Debug)]
pub struct Permit {
    limit: Arc<ConnectionLimit>,
    source: IpAddr,
}

impl ConnectionLimit {
    /// A limit of `total_max` connections in total, and `source_max` per source address.
    pub fn new(total_max: usize, source_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, source_max, used: Mutex::default() })
    }

    /// Admit a connection from `address`. Returns `None` if the total limit or the limit of its
    /// source is reached.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Permit> {
        let source = source_address(address);
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        if used.total >= self.total_max {
            return None;
        }
        let source_count = used.by_source.entry(source).or_default();
        if *source_count >= self.source_max {
            return None;
        }
        *source_count += 1;
        used.total += 1;
        Some(Permit { limit: Arc::clone(self), source })
    }

    /// Return the number of admitted connections from the source of `address`.
    pub fn used_by(&self, address: IpAddr) -> usize {
        let used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        used.by_source.get(&source_address(address)).copied().unwrap_or(0)
    }

    /// Return the number of admitted connections.
    pub fn used(&self) -> usize {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).total
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut used = self.limit.used.lock().unwrap_or_else(PoisonError::into_inner);
        used.total -= 1;
        if let Some(source_count) = used.by_source.get_mut(&self.source) {
            *source_count -= 1;
            if *source_count == 0 {
                used.by_source.remove(&self.source);
            }
        }
    }
}

/// A token bucket in thousandths of a token. A rate of 0 sets no limit.
#[derive(Debug, Clone, Copy)]
pub struct TokenBucket {
    milli_tokens: u64,
    filled: MonoMs,
}

impl TokenBucket {
    /// A bucket with `burst` tokens.
    pub fn full(now: MonoMs, burst: u32) -> Self {
        Self { milli_tokens: u64::from(burst) * 1000, filled: now }
    }

    /// Take `count` tokens; false when there are fewer, and none is taken then.
    pub fn take_many(&mut self, now: MonoMs, count: u32, per_second: u32, burst: u32) -> bool {
        if per_second == 0 {
            return true;
        }
        // Tokens per second equal milli-tokens per millisecond.
        let gained = now.since(self.filled).saturating_mul(u64::from(per_second));
        self.filled = self.filled.max(now);
        self.milli_tokens = self.milli_tokens.saturating_add(gained).min(u64::from(burst) * 1000);
        let cost = u64::from(count) * 1000;
        let enough = self.milli_tokens >= cost;
        if enough {
            self.milli_tokens -= cost;
        }
        enough
    }
}

/// A rate that threads share without a lock: the virtual scheduling algorithm (ITU-T I.371). A rate
/// of 0 sets no limit.
#[derive(Debug, Default)]
pub struct SharedRate {
    /// The theoretical arrival time, in microseconds: when the tokens taken so far would have been
    /// earned at an even rate.
    due_us: AtomicU64,
}

impl SharedRate {
    /// Take one token; false when the burst of `burst` is used up.
    pub fn take(&self, now: MonoMs, per_second: u32, burst: u32) -> bool {
        let Some(step_us) = 1_000_000_u64.checked_div(u64::from(per_second)) else { return true };
        let now_us = now.0.saturating_mul(1_000);
        let latest_us = now_us.saturating_add(step_us.saturating_mul(u64::from(burst)));
        // No other memory depends on it, so any ordering will do.
        self.due_us
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |due_us| {
                Some(due_us.max(now_us).saturating_add(step_us))
                    .filter(|due_us| *due_us <= latest_us)
            })
            .is_ok()
    }

    /// Refund `count` tokens. This does not enlarge the burst.
    pub fn refund(&self, count: usize, per_second: u32) {
        let Some(step_us) = 1_000_000_u64.checked_div(u64::from(per_second)) else { return };
        let earlier = |due_us: u64| Some(due_us.saturating_sub(step_us * count as u64));
        let _ = self.due_us.try_update(Ordering::Relaxed, Ordering::Relaxed, earlier);
    }

    /// Return the milliseconds until no more than `used` of the burst are in use.
    pub fn wait_ms(&self, now: MonoMs, per_second: u32, used: u32) -> u64 {
        let Some(step_us) = 1_000_000_u64.checked_div(u64::from(per_second)) else { return 0 };
        let due_us = self.due_us.load(Ordering::Relaxed);
        MonoMs(due_us.saturating_sub(step_us * u64::from(used)) / 1_000).since(now)
    }
}

/// Limits the rate of new connections, in total and per source address. The burst is one second's
/// worth.
#[derive(Debug)]
pub struct RateLimits {
    per_second: u32,
    per_second_per_source: u32,
    buckets: Mutex<Buckets>,
}

#[derive(Debug)]
struct Buckets {
    all: TokenBucket,
    by_source: HashMap<IpAddr, TokenBucket>,
}

/// Maximum number of tracked sources, at 64 bytes each. Beyond it, sources whose bucket is full
/// again are dropped.
const SOURCES_MAX: usize = 4096;

impl RateLimits {
    /// Create the limits, with full buckets.
    pub fn new(now: MonoMs, per_second: u32, per_second_per_source: u32) -> Self {
        let buckets =
            Buckets { all: TokenBucket::full(now, per_second), by_source: HashMap::new() };
        Self { per_second, per_second_per_source, buckets: Mutex::new(buckets) }
    }

    /// Admit a connection from `address`. Returns false if it exceeds the total rate or the rate of
    /// its source.
    pub fn admit(&self, now: MonoMs, address: IpAddr) -> bool {
        let source = source_address(address);
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        let rate = self.per_second_per_source;
        if buckets.by_source.len() >= SOURCES_MAX && !buckets.by_source.contains_key(&source) {
            // A bucket is full again one second after its last use.
            buckets.by_source.retain(|_, bucket| now.since(bucket.filled) < 1000);
            if buckets.by_source.len() >= SOURCES_MAX {
                return false;
            }
        }
        let source_bucket =
            buckets.by_source.entry(source).or_insert_with(|| TokenBucket::full(now, rate));
        source_bucket.take_many(now, 1, rate, rate)
            && buckets.all.take_many(now, 1, self.per_second, self.per_second)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::net::Ipv4Addr;

    use super::*;

    fn source(last: u8) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, 0, last))
    }

    #[test]
    fn connections_are_limited_in_total_and_per_source() {
        let limit = ConnectionLimit::new(3, 2);
        let first = limit.admit(source(1)).unwrap();
        let _second = limit.admit(source(1)).unwrap();
        assert!(limit.admit(source(1)).is_none(), "two from one source");
        let _third = limit.admit(source(2)).unwrap();
        assert!(limit.admit(source(3)).is_none(), "three in all");
        assert!(limit.used_by(source(2)) > 0 && limit.used_by(source(3)) == 0);
        drop(first);
        assert_eq!(limit.used(), 2);
        assert!(limit.admit(source(3)).is_some());
    }

    #[test]
    fn a_bucket_fills_with_time_up_to_its_burst() {
        let mut bucket = TokenBucket::full(MonoMs(0), 4);
        let mut take = |at, rate, burst| bucket.take_many(MonoMs(at), 1, rate, burst);
        assert_eq!((0..10).filter(|_| take(0, 2, 4)).count(), 4);
        assert!(!take(499, 2, 4));
        assert!(take(500, 2, 4));
        assert_eq!((0..10).filter(|_| take(60_000, 2, 4)).count(), 4);
        assert!((0..10).all(|_| take(60_000, 0, 0)), "0 sets no limit");
        assert!(!bucket.take_many(MonoMs(61_000), 3, 2, 4), "all or nothing");
        assert!(bucket.take_many(MonoMs(61_000), 2, 2, 4));
    }

    #[test]
    fn a_shared_rate_fills_with_time_up_to_its_burst() {
        let rate = SharedRate::default();
        let take = |at, per_second, burst| rate.take(MonoMs(at), per_second, burst);
        assert_eq!((0..10).filter(|_| take(7_000, 2, 4)).count(), 4);
        assert!(!take(7_499, 2, 4));
        assert!(take(7_500, 2, 4));
        assert!(!take(7_500, 2, 4), "a refusal counts nothing, and a success one");
        assert_eq!((0..10).filter(|_| take(60_000, 2, 4)).count(), 4);
        assert!((0..10).all(|_| take(60_000, 0, 0)), "0 sets no limit");
        assert!(!take(60_000, 2, 0), "no burst, no token");
    }

    #[test]
    fn refunded_tokens_are_reusable_but_do_not_enlarge_the_burst() {
        let rate = SharedRate::default();
        let taken = || (0..10).filter(|_| rate.take(MonoMs(7_000), 2, 4)).count();
        assert_eq!(taken(), 4);
        rate.refund(3, 2);
        assert_eq!(taken(), 3);
        rate.refund(1_000, 2);
        assert_eq!(taken(), 4);
    }

    #[test]
    fn a_shared_rate_limits_all_threads_together() {
        let rate = SharedRate::default();
        let taken = AtomicU64::new(0);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    let count = (0..1_000).filter(|_| rate.take(MonoMs(5), 10, 100)).count();
                    taken.fetch_add(count as u64, Ordering::Relaxed);
                });
            }
        });
        assert_eq!(taken.into_inner(), 100);
    }

    #[test]
    fn rates_are_limited_per_source_and_in_total() {
        let rates = RateLimits::new(MonoMs(0), 3, 2);
        assert_eq!((0..5).filter(|_| rates.admit(MonoMs(0), source(1))).count(), 2);
        assert_eq!((0..5).filter(|_| rates.admit(MonoMs(0), source(2))).count(), 1);
        assert!(rates.admit(MonoMs(1000), source(3)));
    }
}
