//! The clock of lock holders. It keeps running while the machine is suspended, as the leader's
//! clock does.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use zlayer_net::clock::since_boot;

/// Interval for detecting a suspend while a lock is held. It is a fraction of the shortest TTL's
/// safety margin.
const SUSPEND_CHECK: Duration = Duration::from_millis(50);

/// A smaller difference between the two clocks does not count as a suspend.
const SUSPEND_MIN: Duration = Duration::from_millis(20);

/// A clock that counts suspended time, and wakes its waiters after a suspend.
pub struct HoldClock {
    read: Box<dyn Fn() -> Duration + Send + Sync>,
    /// Notified when the clock has made a jump that timers do not see.
    jumped: Notify,
    /// Number of registered lock holders.
    holders: AtomicUsize,
    /// Notified when the first holder registers.
    held: Notify,
}

/// A registered lock holder. The clock checks for suspends while there is one.
pub(crate) struct Holder<'a>(&'a HoldClock);

impl Drop for Holder<'_> {
    fn drop(&mut self) {
        self.0.holders.fetch_sub(1, Ordering::AcqRel);
    }
}

impl HoldClock {
    /// Make a clock that reads the machine's time since it was booted, suspended or not.
    pub fn new() -> Arc<Self> {
        Self::reading(since_boot)
    }

    /// Make a clock that reads `read`.
    pub fn reading(read: impl Fn() -> Duration + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            read: Box::new(read),
            jumped: Notify::new(),
            holders: AtomicUsize::new(0),
            held: Notify::new(),
        })
    }

    /// Return the time.
    pub(crate) fn now(&self) -> Duration {
        (self.read)()
    }

    /// Register a holder.
    pub(crate) fn hold(&self) -> Holder<'_> {
        if self.holders.fetch_add(1, Ordering::AcqRel) == 0 {
            self.held.notify_one();
        }
        Holder(self)
    }

    /// Wait until the clock reads `at`.
    pub(crate) async fn wait_until(&self, at: Duration) {
        loop {
            let jumped = self.jumped.notified();
            let now = self.now();
            if now >= at {
                return;
            }
            tokio::select! {
                () = sleep(at.saturating_sub(now)) => {}
                () = jumped => {}
            }
        }
    }

    /// Wake the waiters after each suspend; runs for ever.
    pub(crate) async fn watch(self: Arc<Self>) {
        loop {
            while self.holders.load(Ordering::Acquire) == 0 {
                self.held.notified().await;
            }
            let timers = Instant::now();
            let clock = self.now();
            sleep(SUSPEND_CHECK).await;
            let timers = timers.elapsed();
            let clock = self.now().saturating_sub(clock);
            if clock > timers + SUSPEND_MIN {
                self.jumped.notify_waiters();
            }
        }
    }
}
