//! The response stream that all watches share, and its rate limit.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_core::Stream;
use futures_util::stream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::caller::Caller;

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

/// The watches of a server, which share one rate limit.
#[derive(Default)]
pub(super) struct Watches(Arc<Mutex<PollLimiter>>);

impl Watches {
    /// Return a stream with a response for each update. `changes` fires whenever there may be one.
    pub(super) fn begin<C: Cursor>(
        &self,
        caller: Caller,
        cursor: C,
        changes: watch::Receiver<u64>,
    ) -> Responses<C::Response> {
        let pacer = Pacer { server: Arc::clone(&self.0), own: PollLimiter::default() };
        let start = Some((Watcher::new(caller), cursor, changes, pacer));
        Box::pin(stream::unfold(start, |state| async {
            let (watcher, mut cursor, mut changes, mut pacer) = state?;
            let mut is_idle = cursor.is_caught_up();
            loop {
                let waiting = async {
                    if is_idle {
                        // An error means that the server has stopped.
                        changes.changed().await.ok()?;
                    }
                    // A poll that finds nothing counts too: it costs as much as a response.
                    if let Some(turn) = pacer.next_turn(Instant::now(), watcher.open_watches()) {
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
                        return Some((Ok(response), Some((watcher, cursor, changes, pacer))));
                    }
                    Ok(None) => is_idle = true,
                    Err(status) => return Some((Err(status), None)),
                }
            }
        }))
    }
}

/// Paces one watch. It waits only while the server is over its rate, and the watch is over its
/// equal share of that rate. So neither idle watches nor busy ones delay a moderate one.
struct Pacer {
    server: Arc<Mutex<PollLimiter>>,
    own: PollLimiter,
}

impl Pacer {
    /// Count a poll. Returns the time to wait for, if the poll is not allowed now.
    fn next_turn(&mut self, now: Instant, open_watches: u32) -> Option<Instant> {
        let cost = Duration::from_secs(1) / RESPONSES_PER_SECOND;
        let round = cost * open_watches;
        let mut server = self.server.lock().unwrap_or_else(PoisonError::into_inner);
        let server_turn = server.next_turn(now, cost, round);
        let own_turn = self.own.next_turn(now, round, round);
        Some(server_turn?.min(own_turn?))
    }
}

/// Limits the average rate of polls.
#[derive(Default)]
struct PollLimiter {
    /// When the polls so far would have ended, if each had taken its full cost.
    busy_until: Option<Instant>,
}

impl PollLimiter {
    /// Count a poll, and return its turn if that is not now. `round` is the cost of polling every
    /// watch once, and the longest wait.
    fn next_turn(&mut self, now: Instant, cost: Duration, round: Duration) -> Option<Instant> {
        let burst = round * BURST_POLLS;
        let start = self.busy_until.map_or(now, |until| until.clamp(now, now + burst + round));
        self.busy_until = Some(start + cost);
        start.checked_sub(burst).filter(|turn| *turn > now)
    }
}

/// Counts a caller among the server's open watches until dropped.
struct Watcher(Caller);

impl Watcher {
    fn new(caller: Caller) -> Self {
        caller.sessions.watches.fetch_add(1, Ordering::Relaxed);
        Self(caller)
    }

    fn open_watches(&self) -> u32 {
        self.0.sessions.watches.load(Ordering::Relaxed)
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

    const MILLISECOND: Duration = Duration::from_millis(1);

    fn pacers(watches: &Watches, count: usize) -> Vec<Pacer> {
        let pacer = || Pacer { server: Arc::clone(&watches.0), own: PollLimiter::default() };
        std::iter::repeat_with(pacer).take(count).collect()
    }

    /// Let each watch poll as often as it may, at most once a millisecond. Returns the number of polls.
    fn poll_eagerly(busy: &mut [Pacer], open_watches: u32, start: Instant, millis: u32) -> u32 {
        let mut turns = vec![start; busy.len()];
        let mut polls = 0;
        for now in (0..millis).map(|step| start + MILLISECOND * step) {
            for (pacer, turn) in busy.iter_mut().zip(&mut turns).filter(|(_, turn)| **turn <= now) {
                *turn = pacer.next_turn(now, open_watches).unwrap_or(now);
                polls += 1;
            }
        }
        polls
    }

    #[test]
    fn idle_watches_do_not_delay_a_busy_one() {
        let mut busy = pacers(&Watches::default(), 1);
        assert_eq!(poll_eagerly(&mut busy, 2_000, Instant::now(), 5_000), 5_000);
    }

    #[test]
    fn busy_watches_share_the_rate_of_the_server() {
        for (busy, open_watches) in [(100, 100), (100, 1_000), (1_000, 1_000)] {
            let mut busy = pacers(&Watches::default(), busy);
            let polls = poll_eagerly(&mut busy, open_watches, Instant::now(), 5_000);
            assert!((45_000..=56_000).contains(&polls), "{polls}");
        }
    }

    #[test]
    fn a_burst_of_a_quiet_watch_does_not_wait_for_busy_ones() {
        let watches = Watches::default();
        let start = Instant::now();
        poll_eagerly(&mut pacers(&watches, 100), 101, start, 1_000);
        let now = start + MILLISECOND * 1_000;
        let mut quiet = pacers(&watches, 1);
        assert!((0..=BURST_POLLS).all(|_| quiet[0].next_turn(now, 101).is_none()));
    }
}
