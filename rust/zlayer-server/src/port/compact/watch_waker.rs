//! Records which watches of a connection were woken, so that the idle ones need not be polled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

/// The waker of one watch. It also wakes the watch's connection.
pub(super) struct WatchWaker {
    is_due: AtomicBool,
    connection: Waker,
}

impl WatchWaker {
    /// Make the waker of a new watch, which is due.
    pub(super) fn new(connection: Waker) -> Arc<Self> {
        Arc::new(Self { is_due: AtomicBool::new(true), connection })
    }

    /// Have the watch polled in the connection's next round.
    pub(super) fn mark_due(&self) {
        self.is_due.store(true, Ordering::Release);
    }

    /// Whether the watch has become due since the last call.
    pub(super) fn take_due(&self) -> bool {
        self.is_due.load(Ordering::Acquire) && self.is_due.swap(false, Ordering::AcqRel)
    }
}

impl Wake for WatchWaker {
    fn wake(self: Arc<Self>) {
        self.mark_due();
        self.connection.wake_by_ref();
    }
}
