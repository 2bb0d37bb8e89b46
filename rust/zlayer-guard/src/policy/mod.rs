//! Decisions of the guard without I/O: time, randomness and events are passed in as arguments.

pub(crate) mod address;
pub(crate) mod backoff;
pub(crate) mod container;
pub(crate) mod environment;
pub(crate) mod exit;
pub(crate) mod health;
pub(crate) mod lane;
pub(crate) mod lease;
pub(crate) mod listening;
pub(crate) mod phase;
pub(crate) mod replica;
pub(crate) mod rotation;
pub(crate) mod spec;
pub(crate) mod start;
pub(crate) mod task;
#[cfg(test)]
#[allow(clippy::expect_used)] // A test fails by panicking.
mod tests;

use serde::{Deserialize, Serialize};

/// A timestamp on two clocks: one for deadlines, and one for display.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Now {
    /// Milliseconds of `CLOCK_BOOTTIME`, which also runs while the machine is suspended. Every
    /// deadline is on it.
    pub(crate) boot: u64,
    /// Milliseconds of the wall clock since 1970. For display; no deadline uses it.
    pub(crate) unix: u64,
}

/// A seeded random number generator (`xorshift64*`), used only for jitter.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Chance(u64);

impl Chance {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed | 1)
    }

    /// A random number from 0 (inclusive) to 1 (exclusive).
    pub(crate) fn unit(&mut self) -> f64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 11) as f64 / (1_u64 << 53) as f64
    }
}
