//! Seeded random numbers: one seed for a world, one independent stream for each consumer.

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use crate::Ms;

/// Consumer of random numbers. Each has its own stream, so that an extra draw by one consumer does
/// not change the draws of the others.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stream {
    Scenario,
    Faults,
    Network,
    Server,
    Workers,
}

/// Random number generator of one stream. Integers only, so that it gives the same numbers on every
/// machine.
#[derive(Debug, Clone)]
pub(crate) struct SimRng(ChaCha8Rng);

impl SimRng {
    pub(crate) fn new(seed: u64, stream: Stream) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(stream as u64);
        Self(rng)
    }

    /// Draw uniformly from `0..end`; 0 for an `end` of 0.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        ((u128::from(self.0.next_u64()) * u128::from(end)) >> 64) as u64
    }

    /// Draw uniformly from `low..=high`.
    pub(crate) fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// Return true with probability 1/`n`; never for 0.
    pub(crate) fn once_in(&mut self, n: u64) -> bool {
        n > 0 && self.below(n) == 0
    }

    /// Return true with probability `n`/1,000,000.
    pub(crate) fn per_million(&mut self, n: u32) -> bool {
        n > 0 && self.below(1_000_000) < u64::from(n)
    }

    /// Draw the time until the next event, for events that are `mean` apart on average.
    pub(crate) fn gap(&mut self, mean: Ms) -> Ms {
        1 + self.below(mean * 2)
    }

    /// Draw from `low..=high`, roughly log-uniformly, so that short times are far more likely.
    pub(crate) fn skewed(&mut self, low: Ms, high: Ms) -> Ms {
        let doublings = (high / low.max(1)).max(1).ilog2();
        let start = low << self.below(u64::from(doublings) + 1);
        self.between(start, (start * 2).min(high).max(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_and_the_stream_determine_all_draws() {
        let draw = |seed, stream| {
            let mut rng = SimRng::new(seed, stream);
            [(); 8].map(|()| rng.below(u64::MAX))
        };
        assert_eq!(draw(1, Stream::Network), draw(1, Stream::Network));
        assert_ne!(draw(1, Stream::Network), draw(2, Stream::Network));
        assert_ne!(draw(1, Stream::Network), draw(1, Stream::Faults));
    }

    #[test]
    fn draws_cover_their_ranges_and_stay_within_them() {
        let mut rng = SimRng::new(7, Stream::Faults);
        let mut low = u64::MAX;
        let mut high = 0;
        let mut sum = 0;
        for _ in 0..10_000 {
            let ms = rng.skewed(1_000, 60_000);
            assert!((1_000..=60_000).contains(&ms), "{ms}");
            low = low.min(ms);
            high = high.max(ms);
            sum += rng.gap(500);
        }
        assert!(low < 1_100 && high > 55_000, "{low} to {high}");
        assert!((4_900_000..5_100_000).contains(&sum), "{sum}");
        assert!(!rng.once_in(0) && rng.once_in(1));
        assert_eq!(rng.below(0), 0);
    }
}
