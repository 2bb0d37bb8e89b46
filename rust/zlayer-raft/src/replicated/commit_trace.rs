//! Commit latency by stage: the leader's timestamps along a commit's path, and their sums.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::log_health::CommitStages;

/// Maximum number of marks kept per kind. One mark covers a whole group of entries, and few groups are in flight.
const MARKS_MAX: usize = 256;

/// A stage that all entries up to an index have reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The entries were passed to the log's thread.
    Written,
    /// The entries are durable on this server.
    Durable,
    /// The entries are durable on a quorum.
    Committed,
}

#[derive(Debug, Default)]
struct Marks {
    /// The newest marks of each kind: the index of the last entry, and when it happened. Indexes only grow.
    by_kind: [VecDeque<(u64, Instant)>; 3],
    stages: CommitStages,
}

/// Timings of the commits that this server proposed as the leader.
#[derive(Debug, Default)]
pub(crate) struct CommitTrace(Mutex<Marks>);

impl Marks {
    /// Returns when the entry at this index reached a stage; `None` if the mark was dropped or
    /// never recorded.
    fn time(&self, mark: Mark, index: u64) -> Option<Instant> {
        let marks = &self.by_kind[mark as usize];
        let position = marks.partition_point(|(upto, _)| *upto < index);
        if position == 0 && marks.len() == MARKS_MAX {
            // An older mark, which was dropped, may have been the entry's.
            return None;
        }
        marks.get(position).map(|(_, time)| *time)
    }
}

impl CommitTrace {
    fn marks(&self) -> MutexGuard<'_, Marks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that all entries up to `upto` have now reached a stage.
    pub(crate) fn mark(&self, mark: Mark, upto: u64) {
        let now = Instant::now();
        let mut marks = self.marks();
        let marks = &mut marks.by_kind[mark as usize];
        // Another leader's entries may have replaced some.
        while marks.back().is_some_and(|(newest, _)| *newest >= upto) {
            marks.pop_back();
        }
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back((upto, now));
    }

    /// Records a commit that has just been applied. `began` is when it was proposed.
    pub(crate) fn applied(&self, index: u64, began: Instant) {
        let now = Instant::now();
        let mut marks = self.marks();
        let times =
            [Mark::Written, Mark::Durable, Mark::Committed].map(|mark| marks.time(mark, index));
        let [Some(written), durable, Some(committed)] = times else { return };
        // A quorum of the other servers may persist the entry before this server does.
        let durable = durable.unwrap_or(committed).min(committed);
        let stages = &mut marks.stages;
        stages.commits += 1;
        stages.engine += written.saturating_duration_since(began);
        stages.log += durable.saturating_duration_since(written);
        stages.others += committed.saturating_duration_since(durable);
        stages.apply += now.saturating_duration_since(committed);
    }

    /// Records the delay between a result being ready and the caller receiving it.
    pub(crate) fn record_hand_over(&self, waited: Duration) {
        self.marks().stages.hand_over += waited;
    }

    /// Returns the sums since opening.
    pub(crate) fn stages(&self) -> CommitStages {
        self.marks().stages
    }
}

#[cfg(test)]
mod tests {
    use std::thread::sleep;

    use super::*;

    const STEP: Duration = Duration::from_millis(2);

    #[test]
    fn the_stages_of_a_commit_follow_each_other() {
        let trace = CommitTrace::default();
        let began = Instant::now();
        sleep(STEP);
        trace.mark(Mark::Written, 3);
        sleep(2 * STEP);
        trace.mark(Mark::Durable, 3);
        sleep(3 * STEP);
        trace.mark(Mark::Committed, 3);
        let all = began.elapsed();
        trace.applied(2, began);
        let stages = trace.stages();
        assert_eq!(stages.commits, 1);
        assert!(stages.engine >= STEP && stages.log >= 2 * STEP && stages.others >= 3 * STEP);
        assert!(stages.engine + stages.log + stages.others <= all);
    }

    #[test]
    fn a_commit_does_not_wait_for_the_local_disk_if_a_quorum_was_faster() {
        let trace = CommitTrace::default();
        let began = Instant::now();
        trace.mark(Mark::Written, 1);
        trace.mark(Mark::Committed, 1);
        sleep(STEP);
        trace.mark(Mark::Durable, 1);
        trace.applied(1, began);
        assert_eq!(trace.stages().others, Duration::ZERO);
        assert!(trace.stages().apply >= STEP);
    }

    #[test]
    fn a_commit_without_marks_is_not_counted() {
        let trace = CommitTrace::default();
        trace.mark(Mark::Written, 1);
        trace.mark(Mark::Committed, 1);
        trace.applied(2, Instant::now());
        assert_eq!(trace.stages(), CommitStages::default());
    }
}
