//! Histograms that count nothing, in place of those that openraft keeps about itself.
//!
//! openraft records batch sizes and times of its stages for each of its steps. Only its feature `runtime-stats` reads them,
//! which is off here. The crate that it uses holds tables of 27 MB in every server's memory for them; `Cargo.toml` at the top
//! puts this one in its place. It has the items that openraft names.

use std::fmt;
use std::marker::PhantomData;

/// A histogram without values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

/// Quantiles of no values: all are 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the quantiles")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

/// An empty chart.
#[derive(Debug, Clone, Default)]
pub struct AsciiChart;

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T> Histogram<T> {
    /// Return a histogram.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Leave a value out.
    pub const fn record(&mut self, _value: u64) {}

    /// Leave equal values out.
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Return the quantiles.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not counted")
    }
}

impl AsciiChart {
    /// Return a chart.
    #[must_use]
    pub const fn new() -> Self {
        Self
    }

    /// Leave a histogram out.
    #[must_use]
    pub fn add<T>(self, _name: impl Into<String>, _histogram: Histogram<T>) -> Self {
        self
    }

    /// Return the chart as it is.
    #[must_use]
    pub const fn detailed(&self) -> &Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ok(())
    }
}
