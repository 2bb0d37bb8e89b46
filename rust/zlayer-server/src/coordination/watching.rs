//! The response stream that all watches share, and its rate limit.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_core::Stream;
use futures_util::stream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::caller::Caller;
use super::thread_wakeups::mirror_on_this_thread;

/// Maximum responses per second that one server sends to all watches together, which takes about a
/// tenth of a core. Faster changes are merged into one response.
const RESPONSES_PER_SECOND: u32 = 10_000;

/// Polls that an idle watch may save up, so that a short burst of changes is not delayed.
const BURST_POLLS: u32 = 3;

/// The responses of a watch.
pub(super) type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// A position in the changes that a server retains.
pub(super) trait Cursor: Send + 'static {
    type Response: Send + 'static;

    /// Return the next response, if anything has changed.
    ///
    /// # Errors
    /// The caller is no longer allowed to watch.
    fn next(&mut self, caller: &Caller) -> Result<Option<Self::Response>, Status>;

    /// Whether the last response is known to contain all changes so far. That saves a poll, and its
    /// timer.
    fn is_caught_up(&self) -> bool {
        false
    }
}

/// Return a stream with a response for each update. `changes` fires whenever there may be one.
pub(super) fn watch<C: Cursor>(
    caller: Caller,
    cursor: C,
    changes: watch::Receiver<u64>,
) -> Responses<C::Response> {
    let start = Some((
        Watcher::new(caller),
        cursor,
        mirror_on_this_thread(changes),
        PollLimiter::default(),
    ));
    Box::pin(stream::unfold(start, |state| async {
        let (watcher, mut cursor, mut changes, mut limiter) = state?;
        let mut is_idle = cursor.is_caught_up();
        loop {
            let waiting = async {
                if is_idle {
                    // An error means that the server has stopped.
                    changes.changed().await.ok()?;
                }
                // A poll that finds nothing counts too: it costs as much as a response.
                if let Some(turn) = limiter.next_turn(Instant::now(), watcher.min_interval()) {
                    sleep_until(turn).await;
                }
                changes.borrow_and_update();
                Some(())
            };
            match watcher.0.until_end(waiting).await {
                Ok(woken) => woken?,
                Err(end) => return Some((Err(end), None)),
            }
            match cursor.next(&watcher.0) {
                Ok(Some(response)) => {
                    return Some((Ok(response), Some((watcher, cursor, changes, limiter))));
                }
                Ok(None) => is_idle = true,
                Err(status) => return Some((Err(status), None)),
            }
        }
    }))
}

/// Limits how often a watch polls for changes, on average.
#[derive(Default)]
struct PollLimiter {
    /// When the polls so far would have ended, if each had taken a full interval.
    busy_until: Option<Instant>,
}

impl PollLimiter {
    /// Count a poll. Returns the time to wait for, if the poll is not allowed now.
    fn next_turn(&mut self, now: Instant, interval: Duration) -> Option<Instant> {
        let start = self.busy_until.map_or(now, |until| until.max(now));
        self.busy_until = Some(start + interval);
        start.checked_sub(interval * BURST_POLLS).filter(|turn| *turn > now)
    }
}

/// Counts a caller among the server's open watches until dropped.
struct Watcher(Caller);

impl Watcher {
    fn new(caller: Caller) -> Self {
        caller.sessions.watches.fetch_add(1, Ordering::Relaxed);
        Self(caller)
    }

    /// Return the minimum average interval between two responses. It grows with the number of
    /// watches.
    fn min_interval(&self) -> Duration {
        let watches = self.0.sessions.watches.load(Ordering::Relaxed);
        Duration::from_secs(1) * watches / RESPONSES_PER_SECOND
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.0.sessions.watches.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(60);

    #[test]
    fn changes_below_the_rate_never_wait() {
        let mut limiter = PollLimiter::default();
        let start = Instant::now();
        assert!(
            (0..100).all(|change| limiter.next_turn(start + INTERVAL * change, INTERVAL).is_none())
        );
    }

    #[test]
    fn polls_after_a_burst_are_one_interval_apart() {
        let mut limiter = PollLimiter::default();
        let mut now = Instant::now();
        for _ in 0..2 {
            assert!((0..=BURST_POLLS).all(|_| limiter.next_turn(now, INTERVAL).is_none()));
            for _ in 0..10 {
                assert_eq!(limiter.next_turn(now, INTERVAL), Some(now + INTERVAL));
                now += INTERVAL;
            }
            // A long pause earns no larger burst than a short pause.
            now += INTERVAL * 1_000;
        }
    }
}
