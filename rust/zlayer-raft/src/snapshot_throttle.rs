//! Throttles saving and sending snapshots, so that the running log is not starved.

use std::time::Duration;

/// The pause after a snapshot chunk, as a multiple of the time that the chunk took, and its maximum. The log gets the
/// CPU and the disk most of the time, and a snapshot of 512 MiB takes tens of seconds.
const PAUSE_SHARE: u64 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Returns the pause after a chunk that took `took`. `unsaved` bytes were applied since the snapshot began, and the
/// next snapshot is due at `threshold`. The pause shrinks as the log grows, and is zero from half of the threshold on,
/// so that pauses don't drive a busy log to its limit.
pub(crate) fn pause(took: Duration, unsaved: u64, threshold: u64) -> Duration {
    let half = (threshold / 2).max(1);
    let left = half.saturating_sub(unsaved);
    let pause = took.as_secs_f64() * (PAUSE_SHARE * left) as f64 / half as f64;
    PAUSE_MAX.min(Duration::from_secs_f64(pause))
}

/// Maximum pause after sending a chunk. A slower chunk has waited for the network, and has already left the processor
/// and the disk to the log.
const SENDING_PAUSE_MAX: Duration = Duration::from_millis(5);

/// Returns the pause after a chunk that took `took` to be read, sent and acknowledged.
pub(crate) fn pause_after_sending(took: Duration) -> Duration {
    SENDING_PAUSE_MAX.min(took * PAUSE_SHARE as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_shrinks_to_zero_as_the_log_grows() {
        let took = Duration::from_millis(4);
        assert_eq!(pause(took, 0, 100), Duration::from_millis(12));
        assert_eq!(pause(took, 25, 100), Duration::from_millis(6));
        assert_eq!(pause(took, 50, 100), Duration::ZERO);
        assert_eq!(pause(took, 500, 100), Duration::ZERO);
        assert_eq!(pause(Duration::from_secs(1), 0, 100), PAUSE_MAX);
        assert_eq!(pause(took, 1, 0), Duration::ZERO);
    }
}
