//! Tasks that are cancelled while the rest of their run continues.

use super::failures::{self, FailedAttempt};
use super::outcome::TaskEnd;
use super::run::RunRecord;

impl RunRecord {
    /// Whether a cancelled task is among the pending tasks. A cancelled task that was assigned to a
    /// replica becomes pending again before it ends, unless it finishes before it is stopped.
    pub(crate) fn has_cancelled_pending(&self) -> bool {
        !self.cancelled.is_empty()
            && self.pending.all().any(|tasks| self.cancelled.overlaps(tasks.first, tasks.last()))
    }

    /// Record the pending cancelled tasks as ended.
    pub(crate) fn end_cancelled(&mut self) {
        for tasks in self.pending.remove(&self.cancelled) {
            let end = TaskEnd::Cancelled;
            let task = tasks.first;
            let attempt = tasks.attempt;
            let failure = FailedAttempt { end, task, attempt, node: 0 };
            failures::add(&mut self.failures, tasks, &failure);
            if let Some(history) = &mut self.history {
                history.pasts.set(tasks, None);
            }
        }
    }
}
