//! The back-off of failed tasks.

/// How often and when a failed task is tried again.
#[derive(Debug, Clone, Copy)]
pub struct RetryPolicy {
    /// Maximum number of retries.
    pub retries: u32,
    /// Whether an interrupted task starts again without using a retry.
    pub requeues: bool,
    /// Delay before the first retry, in milliseconds.
    pub delay_ms: u64,
    /// Factor of the delay after each further failure, thousandths.
    pub factor_thousandths: u32,
    /// Longest delay, milliseconds.
    pub max_delay_ms: u64,
}

impl RetryPolicy {
    /// Return the time to wait after this number of failures, milliseconds; none if no retry is
    /// left.
    pub(super) fn delay_after(&self, failures: u32) -> Option<u64> {
        let grow = |delay: u64, _| delay.saturating_mul(self.factor_thousandths.into()) / 1_000;
        (failures <= self.retries)
            .then(|| (1..failures).fold(self.delay_ms, grow).min(self.max_delay_ms))
    }
}
