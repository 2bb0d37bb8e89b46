//! Counts the tasks that acquire, hold or release a lock, so that a closing program can wait for
//! them.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The unfinished tasks.
#[derive(Default)]
pub(super) struct LockTasks {
    state: Mutex<State>,
    finished: Condvar,
}

#[derive(Default)]
struct State {
    unfinished: usize,
    /// When closing began, or a server last responded since then; `None` before closing.
    progressed: Option<Instant>,
}

/// Counts a task as unfinished until it is dropped.
pub(super) struct LockTask(Arc<LockTasks>);

impl LockTasks {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Count a new task.
    pub(super) fn begin(self: &Arc<Self>) -> LockTask {
        self.state().unfinished += 1;
        LockTask(Arc::clone(self))
    }

    /// Start the time limit of [`LockTasks::wait`], unless it has started.
    pub(super) fn begin_closing(&self) {
        self.state().progressed.get_or_insert_with(Instant::now);
    }

    /// Restart that time limit, because a server has responded.
    pub(super) fn record_response(&self) {
        if let Some(progressed) = &mut self.state().progressed {
            *progressed = Instant::now();
        }
    }

    /// Block until all tasks have finished; false if no server has responded for `patience`.
    pub(super) fn wait(&self, patience: Duration) -> bool {
        let mut state = self.state();
        while state.unfinished > 0 {
            let left = state.progressed.and_then(|since| patience.checked_sub(since.elapsed()));
            let Some(left) = left else { return false };
            let waited = self.finished.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        true
    }
}

impl Drop for LockTask {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.unfinished -= 1;
        if state.unfinished == 0 && state.progressed.is_some() {
            self.0.finished.notify_all();
        }
    }
}
