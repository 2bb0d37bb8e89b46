//! A lock-free histogram of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Buckets per power of two. With 8, a quantile is overestimated by at most an eighth.
const STEPS: usize = 8;
const STEP_BITS: u32 = STEPS.trailing_zeros();

/// Number of buckets: enough for any u64 of microseconds.
const BUCKETS: usize = (64 - STEP_BITS as usize + 1) * STEPS;

/// Upper bounds of a [`Histogram`], in microseconds. They range from a fast disk's sync to a commit that times out.
const BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000,
];

/// Cumulative counts of durations at a few bounds, as Prometheus expects them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Histogram {
    /// Number of durations at or below each bound.
    up_to: [u64; BOUNDS_US.len()],
    /// Total number of durations.
    pub count: u64,
    /// Sum of all durations, in microseconds.
    pub sum_us: u64,
}

impl Histogram {
    /// Returns each bound in microseconds, with the number of durations at or below it.
    pub fn cumulative_buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        BOUNDS_US.into_iter().zip(self.up_to)
    }
}

/// A histogram of durations in microseconds. Any thread may add to it, without a lock.
#[derive(Debug)]
pub struct Latency {
    buckets: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
}

impl Default for Latency {
    fn default() -> Self {
        Self { buckets: [const { AtomicU64::new(0) }; BUCKETS], sum_us: AtomicU64::new(0) }
    }
}

/// Returns the bucket of a value. Each small value has its own bucket; above those, each power of two has [`STEPS`].
fn bucket(us: u64) -> usize {
    let shift = us.bit_width().saturating_sub(STEP_BITS + 1);
    (us >> shift) as usize + shift as usize * STEPS
}

/// Returns the largest value of a bucket.
fn bucket_max(bucket: usize) -> u64 {
    let shift = (bucket / STEPS).saturating_sub(1);
    let step = (bucket - shift * STEPS) as u64;
    (step << shift).saturating_add((1 << shift) - 1)
}

impl Latency {
    /// Adds a duration.
    pub fn add(&self, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.buckets[bucket(us)].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Returns the cumulative counts. A duration up to an eighth below a bound may be counted as above it.
    pub fn histogram(&self) -> Histogram {
        let sum_us = self.sum_us.load(Ordering::Relaxed);
        let mut histogram = Histogram { sum_us, ..Histogram::default() };
        for (index, count) in self.buckets.iter().enumerate() {
            let count = count.load(Ordering::Relaxed);
            histogram.count += count;
            for (bound, up_to) in BOUNDS_US.iter().zip(&mut histogram.up_to) {
                if bucket_max(index) <= *bound {
                    *up_to += count;
                }
            }
        }
        histogram
    }

    /// Returns a percentile in microseconds; 0 if the histogram is empty.
    pub fn quantile_us(&self, percent: u64) -> u64 {
        let counts: Vec<u64> =
            self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).collect();
        let total: u64 = counts.iter().sum();
        let rank = (total * percent).div_ceil(100);
        let mut seen = 0;
        for (index, count) in counts.iter().enumerate() {
            seen += count;
            if seen >= rank && seen > 0 {
                return bucket_max(index);
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{BUCKETS, Latency, bucket, bucket_max};
    use std::time::Duration;

    #[test]
    fn buckets_cover_all_values_without_gaps() {
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
        for index in 0..BUCKETS - 1 {
            assert_eq!(bucket(bucket_max(index)), index);
            assert_eq!(bucket(bucket_max(index) + 1), index + 1);
        }
    }

    #[test]
    fn quantiles_are_overestimated_by_at_most_an_eighth() {
        let latency = Latency::default();
        assert_eq!(latency.quantile_us(50), 0);
        for us in 1..=1_000 {
            latency.add(Duration::from_micros(us));
        }
        let p50 = latency.quantile_us(50);
        let p99 = latency.quantile_us(99);
        assert!((500..=563).contains(&p50), "{p50}");
        assert!((990..=1_115).contains(&p99), "{p99}");
    }

    #[test]
    fn a_histogram_counts_up_to_each_bound() {
        let latency = Latency::default();
        for us in [90, 2_000, 2_000, 9_000_000] {
            latency.add(Duration::from_micros(us));
        }
        let histogram = latency.histogram();
        let up_to: BTreeMap<_, _> = histogram.cumulative_buckets().collect();
        assert_eq!((up_to[&100], up_to[&1_000], up_to[&2_500], up_to[&2_500_000]), (1, 1, 3, 3));
        assert_eq!((histogram.count, histogram.sum_us), (4, 9_004_090));
    }
}
