//! The response to one request, for a thread that waits for it instead of draining a queue.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use crate::completions::Completion;

/// Receives the completion of one request. The waiting thread is woken directly, without an event
/// loop in between.
#[derive(Debug, Default)]
pub struct ResponseSlot {
    completion: Mutex<Option<Completion>>,
    filled: Condvar,
}

impl ResponseSlot {
    pub(crate) fn fill(&self, completion: Completion) {
        *self.completion.lock().unwrap_or_else(PoisonError::into_inner) = Some(completion);
        self.filled.notify_one();
    }

    /// Wait for the completion and take it; `None` if it has not arrived within `limit`.
    pub fn wait(&self, limit: Duration) -> Option<Completion> {
        let slot = self.completion.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.filled.wait_timeout_while(slot, limit, |slot| slot.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.take()
    }
}
