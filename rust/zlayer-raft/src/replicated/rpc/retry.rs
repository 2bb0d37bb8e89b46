//! Delays between attempts to reach a server that does not answer.

use std::time::Duration;

/// Upper bound of the first delay; the bound doubles with each attempt.
const FIRST: Duration = Duration::from_millis(20);

/// Return the delays for one series of failures. Each delay is random, between half of its bound
/// and the full bound.
///
/// A new series begins after a success.
pub(crate) fn retry_delays(max: Duration) -> impl Iterator<Item = Duration> + Send + 'static {
    (0_u32..).map(move |attempt| {
        let bound = (FIRST * (1 << attempt.min(16))).min(max);
        // If the system provides no random number, the delay has no jitter.
        let spread = getrandom::u32().unwrap_or(u32::MAX);
        bound / 2 + (bound / 2).mul_f64(f64::from(spread) / f64::from(u32::MAX))
    })
}
