//! The pace at which a snapshot is saved and sent beside a log that goes on.

use std::time::Duration;

/// Pause after a piece of a snapshot, in times that the piece took, and the longest. Chosen: the CPU and the disk are the
/// log's most of the time, and a snapshot of 512 MiB takes tens of seconds.
const PAUSE_SHARE: u64 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Returns the pause after a piece that took so long, when `unsaved` bytes were applied since the snapshot was begun, and
/// the next one is due at `threshold`. The further the log has gone on, the shorter: from half of that on there is none,
/// so that a fast log does not reach its limit for the sake of the pauses.
pub(crate) fn pause(took: Duration, unsaved: u64, threshold: u64) -> Duration {
    let half = (threshold / 2).max(1);
    let left = half.saturating_sub(unsaved);
    let pause = took.as_secs_f64() * (PAUSE_SHARE * left) as f64 / half as f64;
    PAUSE_MAX.min(Duration::from_secs_f64(pause))
}

/// Longest pause after a piece that was sent. Chosen: a piece that takes longer has waited for the network, and has left the
/// processor and the disk to the log meanwhile.
const SENDING_PAUSE_MAX: Duration = Duration::from_millis(5);

/// Returns the pause after a piece that took so long to be read, sent and answered.
pub(crate) fn pause_of_sending(took: Duration) -> Duration {
    SENDING_PAUSE_MAX.min(took * PAUSE_SHARE as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_ends_as_the_log_grows() {
        let took = Duration::from_millis(4);
        assert_eq!(pause(took, 0, 100), Duration::from_millis(12));
        assert_eq!(pause(took, 25, 100), Duration::from_millis(6));
        assert_eq!(pause(took, 50, 100), Duration::ZERO);
        assert_eq!(pause(took, 500, 100), Duration::ZERO);
        assert_eq!(pause(Duration::from_secs(1), 0, 100), PAUSE_MAX);
        assert_eq!(pause(took, 1, 0), Duration::ZERO);
    }
}
