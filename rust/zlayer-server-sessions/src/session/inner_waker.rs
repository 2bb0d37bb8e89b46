//! Wake-ups for futures that are polled inside another task. A wake-up during the poll makes the
//! task poll them again; a later one wakes the task.
//!
//! A beat passes from the connection to its stream and back. If each step woke the task through the
//! runtime, it would be scheduled three times a beat; this way it only polls once more.

use std::sync::atomic::{AtomicU8, Ordering};
use std::task::Waker;

use futures_util::task::AtomicWaker;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const DIRTY: u8 = 2;

/// State shared by the task and the wakers of the futures inside it.
#[derive(Debug, Default)]
pub struct InnerWaker {
    state: AtomicU8,
    task: AtomicWaker,
}

impl InnerWaker {
    /// Start a polling round. Until it ends, a wake-up only sets a flag.
    pub fn begin(&self, task: &Waker) {
        self.task.register(task);
        // Use a swap and not a store, to acquire the writes that preceded any wake-up that is
        // cleared here.
        self.state.swap(POLLING, Ordering::AcqRel);
    }

    /// End a round. Returns true if nothing was woken meanwhile, so that the task may sleep;
    /// otherwise another round has begun.
    pub fn try_sleep(&self) -> bool {
        let may_sleep =
            self.state.compare_exchange(POLLING, IDLE, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if !may_sleep {
            self.state.swap(POLLING, Ordering::AcqRel);
        }
        may_sleep
    }

    /// Ask for another round, and wake the task if it sleeps.
    pub(crate) fn wake(&self) {
        if self.state.swap(DIRTY, Ordering::AcqRel) == IDLE {
            self.task.wake();
        }
    }

    /// Drop the waker of a task that has ended: the task's memory is freed only with its last
    /// waker.
    pub fn release(&self) {
        drop(self.task.take());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_task_is_woken_only_while_it_sleeps() {
        let woken = Arc::new(Count::default());
        let task = Waker::from(Arc::clone(&woken));
        let inner_waker = InnerWaker::default();
        inner_waker.begin(&task);
        inner_waker.wake();
        assert!(!inner_waker.try_sleep(), "woken from inside: one more round");
        assert!(inner_waker.try_sleep());
        assert_eq!(woken.0.load(Ordering::Relaxed), 0);
        inner_waker.wake();
        inner_waker.wake();
        assert_eq!(woken.0.load(Ordering::Relaxed), 1, "woken from outside: once");
    }

    #[test]
    fn release_drops_the_tasks_waker() {
        let task = Arc::new(Count::default());
        let inner_waker = InnerWaker::default();
        inner_waker.begin(&Waker::from(Arc::clone(&task)));
        assert_eq!(Arc::strong_count(&task), 2);
        inner_waker.release();
        assert_eq!(Arc::strong_count(&task), 1);
    }
}
