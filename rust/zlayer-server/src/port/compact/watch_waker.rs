//! Records which watches of a connection were woken, so that the idle ones need not be polled.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Wake, Waker};

/// The call numbers of the watches of one connection that have become due.
#[derive(Clone, Default)]
pub(super) struct DueWatches(Arc<Mutex<Vec<u32>>>);

impl DueWatches {
    fn numbers(&self) -> MutexGuard<'_, Vec<u32>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Return the watches that have become due since the last call, in that order.
    pub(super) fn take(&self) -> Vec<u32> {
        std::mem::take(&mut *self.numbers())
    }
}

/// The waker of one watch. It also wakes the watch's connection.
pub(super) struct WatchWaker {
    number: u32,
    is_due: AtomicBool,
    due_watches: DueWatches,
    connection: Waker,
}

impl WatchWaker {
    /// Make the waker of a new watch, which is due.
    pub(super) fn new(number: u32, due_watches: DueWatches, connection: Waker) -> Arc<Self> {
        Arc::new(Self { number, is_due: AtomicBool::new(true), due_watches, connection })
    }

    /// Have the watch polled in the connection's next round.
    pub(super) fn mark_due(&self) {
        if !self.is_due.swap(true, Ordering::AcqRel) {
            self.due_watches.numbers().push(self.number);
        }
    }

    /// Whether the watch waits to be polled.
    pub(super) fn is_due(&self) -> bool {
        self.is_due.load(Ordering::Acquire)
    }

    /// Whether the watch has become due since the last call.
    pub(super) fn take_due(&self) -> bool {
        self.is_due.swap(false, Ordering::AcqRel)
    }
}

impl Wake for WatchWaker {
    fn wake(self: Arc<Self>) {
        self.mark_due();
        self.connection.wake_by_ref();
    }
}
