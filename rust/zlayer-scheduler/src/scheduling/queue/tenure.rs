//! How long a job's task can keep its resources from other work.

use zlayer_core::service::Spec;

use crate::reconcile::QueuePosition;

/// The bounds on how long a task keeps its resources: its time limit, and which runs may preempt
/// it. Tasks that can backfill more easily sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tenure {
    /// The job's priority if the job is preemptible; otherwise `i32::MAX`, which no run exceeds.
    preempted_above: i32,
    /// The time limit plus the stop timeout, in milliseconds; `u64::MAX` without a time limit.
    pub(super) longest_ms: u64,
}

impl Tenure {
    /// The tenure of a replica that has no time limit and can't be preempted.
    pub(super) const UNLIMITED: Self = Self { preempted_above: i32::MAX, longest_ms: u64::MAX };

    pub(super) fn of(spec: &Spec) -> Self {
        let Some(job) = &spec.job else { return Self::UNLIMITED };
        let limit_ms = job.timeout_ms.unwrap_or(u64::MAX);
        Self {
            preempted_above: if job.preemptible { job.priority } else { i32::MAX },
            longest_ms: limit_ms.saturating_add(spec.update.stop_within_ms),
        }
    }

    pub(super) fn is_preemptible(self) -> bool {
        self.preempted_above < i32::MAX
    }

    /// Whether the run at this position may preempt the task. A service never does.
    pub(super) fn is_preempted_by(self, position: QueuePosition) -> bool {
        position.priority().is_some_and(|priority| priority > self.preempted_above)
    }

    /// Whether this task may backfill wherever `other` may.
    pub(super) fn is_within(self, other: Self) -> bool {
        self.preempted_above <= other.preempted_above && self.longest_ms <= other.longest_ms
    }
}
